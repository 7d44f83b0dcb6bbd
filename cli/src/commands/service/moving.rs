//! `service move`. The leader conducts the move; this requests it and shows its progress.

use crate::format::binary_size;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Context, Result, bail};
use clap::{Arg, ArgMatches, Command};
use http::Method;
use shoal_api_client::{Body, query};
use shoal_api_types::swarm::{MovePhase, MoveRequest, MoveStatus, ServiceExplanation};
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

pub const VOLUME_MOVES: &str = "/shoal/volume-records/moves";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For a daemon that restarts, an election, and a step that keeps failing after the replica was stopped.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two lines about the same copy, where the output is no terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
const BAR_WIDTH: u64 = 20;

const HELP: &str = "\
Copies the replica's named local volumes while it runs, stops it, copies what has changed and starts it on NODE.
The services of its group, such as those of a stack that share a volume with it, move too.
The original volumes are deleted once the new tasks are healthy. If a step before the start fails, the replica
stays on its node. Interrupting this command does not interrupt the move; repeat it to follow the move again.

Examples:
  shoal service move db.1 node2
  shoal service move --cancel db.1";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["service", "move"],
        also: &[],
        about: "Move a replica with its volumes to another node",
        args: |c| args(name(c, "SERVICE.SLOT"), "NODE").after_help(HELP),
        run: |s, m| Box::pin(run(s, m)),
    }
}

/// The target, as `node`, and the options that [`report`] reads.
pub fn args(c: Command, target: &'static str) -> Command {
    c.arg(
        Arg::new("node")
            .value_name(target)
            .required_unless_present("cancel"),
    )
    .arg(
        switch(
            "cancel",
            "Undo a move whose new task has not started yet, or with --force one whose target is down",
        )
        .conflicts_with("node"),
    )
    .arg(switch("detach", "Do not wait for the end of the move").short('d'))
    .arg(force())
}

pub fn force() -> Arg {
    switch(
        "force",
        "Leave host folders and anonymous volumes behind, and move even if another service's next task would get an empty volume",
    )
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let replica = required(m, "name")?;
    let parts = replica
        .split_once('.')
        .and_then(|(service, slot)| Some((service, slot.parse::<u64>().ok()?)));
    let (service, slot) = parts.filter(|(service, _)| !service.is_empty()).with_context(|| {
        format!("invalid replica {replica:?}: expected SERVICE.SLOT as `shoal service ps` shows it, such as db.1")
    })?;
    let path = format!("/shoal/services/{service}/move");
    let status: MoveStatus = match text(m, "node") {
        Some(node) => {
            let request = MoveRequest {
                slot,
                node: crate::commands::node::api::resolve_self(s, node).await?,
                force: m.get_flag("force"),
            };
            s.client.submit(&path, &request).await?
        }
        None => {
            s.client
                .json(
                    Method::DELETE,
                    &query(&path, &[("slot", &slot.to_string()), ("force", flag(m, "force"))]),
                    Body::Empty,
                )
                .await?
        }
    };
    report(s, m, status).await
}

/// Shows a move that was just requested or cancelled.
pub async fn report(s: &Session, m: &ArgMatches, status: MoveStatus) -> Result<u8> {
    if m.get_flag("detach") {
        println!("{}: {}", status.replica, describe(&status));
    } else if m.get_flag("cancel") {
        let has_moved = status.phase == MovePhase::Cleaning;
        let ended = follow(s, status, awaits_lost_node).await?;
        if has_moved && ended.phase.is_over() {
            println!("{}: stays on {}", ended.replica, ended.target);
            return Ok(0);
        }
        if (MovePhase::Starting..=MovePhase::Done).contains(&ended.phase) {
            bail!(
                "could not cancel the move of {}: {} had already taken over, and may have newer data",
                ended.replica,
                ended.target
            );
        }
        if ended.phase == MovePhase::Resuming {
            bail!(
                "the move of {} is cancelled, but it is still stopped: {}",
                ended.replica,
                describe(&ended)
            );
        }
        println!("{}: stays on {}", ended.replica, ended.source);
    } else {
        finish(s, status).await?;
    }
    Ok(0)
}

/// Follows a move to its end, and fails unless the replica runs on the target.
pub async fn finish(s: &Session, status: MoveStatus) -> Result<()> {
    if !status.companions.is_empty() {
        println!("{}: moves with {}", status.replica, status.companions.join(", "));
    }
    let ended = follow(s, status, |_| false).await?;
    let MoveStatus {
        replica,
        source,
        target,
        error,
        ..
    } = &ended;
    match ended.phase {
        MovePhase::Done => println!("{replica}: {}", describe(&ended)),
        MovePhase::Cleaning if !awaits_only_source(&ended) => bail!(
            "{replica} was moved to {target}, but may no longer run there: {error}. The original volumes on {source} are kept; see `shoal status`"
        ),
        MovePhase::Cleaning => {
            eprintln!("WARNING: {replica} has moved; its volumes on {source} will be deleted later: {error}")
        }
        MovePhase::Activating | MovePhase::Starting => bail!(
            "{replica} has moved to {target} but is not running: {error}. The cluster keeps trying, and keeps the original volumes on {source}"
        ),
        MovePhase::Resuming => bail!(
            "could not move {replica} from {source} to {target}, and it is still stopped: {}",
            describe(&ended)
        ),
        _ => bail!("could not move {replica} from {source} to {target}: {error}"),
    }
    Ok(())
}

/// Each attempt to clean up asks the source only after the target has confirmed that it has the live data.
fn awaits_only_source(status: &MoveStatus) -> bool {
    status.error.starts_with(&format!("node {}:", status.source))
}

/// Whether the undo needs a node that is down. The message then names the way out.
fn awaits_lost_node(status: &MoveStatus) -> bool {
    status.message.contains("the move ends once ")
}

/// Returns the last status: the move is over, or `ends_wait`, or it is stalled in a phase that has no timeout.
async fn follow(
    s: &Session,
    mut status: MoveStatus,
    ends_wait: fn(&MoveStatus) -> bool,
) -> Result<MoveStatus> {
    let (mut screen, mut contact, mut failing) = (Screen::default(), Instant::now(), None);
    while !status.phase.is_over() {
        screen.show(&status)?;
        failing = failing.filter(|(phase, _)| *phase == status.phase);
        if ends_wait(&status) {
            break;
        }
        if status.phase >= MovePhase::Activating
            && (!status.error.is_empty() || awaits_lost_node(&status))
            && failing.get_or_insert((status.phase, Instant::now())).1.elapsed() > STALL_TIMEOUT
        {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        match related_moves(s, &status).await {
            Ok(found) => {
                let same = found.into_iter().find(|other| other.id == status.id);
                status = same.context("the move has ended, and another one has begun")?;
                contact = Instant::now();
            }
            Err(error) if error.status().is_some_and(|code| code < 500) => return Err(error.into()),
            Err(_) if contact.elapsed() < STALL_TIMEOUT => {}
            Err(error) => {
                return Err(error).context("could not follow the move, which continues; repeat the command");
            }
        }
    }
    Ok(status)
}

/// Managers before feature level 5 list moves only by service.
async fn related_moves(s: &Session, status: &MoveStatus) -> shoal_api_client::Result<Vec<MoveStatus>> {
    if status.service_id.is_empty() || !status.companions.is_empty() {
        return s.client.get(VOLUME_MOVES).await;
    }
    let path = format!("/services/{}/explain", status.service_id);
    Ok(s.client.get::<ServiceExplanation>(&path).await?.moves)
}

pub fn describe(status: &MoveStatus) -> String {
    let size = |bytes: u64| binary_size(bytes as f64);
    let (message, copied, total) = (&status.message, status.copied_bytes, status.total_bytes);
    match status.phase {
        _ if !status.error.is_empty() => format!("{message} ({})", status.error),
        MovePhase::Copying if copied > total => format!(
            "{message}: {} and {} of changes",
            size(total),
            size(copied - total)
        ),
        MovePhase::Copying => format!("{message}: {} of {}", size(copied), size(total)),
        MovePhase::Done if !status.id.is_empty() => format!(
            "{message}: {} copied, down for {:.1}s",
            size(copied),
            status.downtime as f64 / 1e9
        ),
        _ => message.clone(),
    }
}

/// One line for each step. On a terminal the copy's line is redrawn, with a bar.
#[derive(Default)]
struct Screen {
    /// The message and error of the last line, and when it was written.
    last: Option<((String, String), Instant)>,
    is_line_open: bool,
}

impl Screen {
    fn show(&mut self, status: &MoveStatus) -> std::io::Result<()> {
        let mut out = std::io::stdout().lock();
        let step = (status.message.clone(), status.error.clone());
        let age = self
            .last
            .as_ref()
            .filter(|(last, _)| *last == step)
            .map(|(_, at)| at.elapsed());
        let copies = status.phase == MovePhase::Copying && status.error.is_empty();
        let line = format!("{}: {}", status.replica, describe(status));
        if copies && out.is_terminal() {
            let filled =
                (status.copied_bytes.saturating_mul(BAR_WIDTH) / status.total_bytes.max(1)).min(BAR_WIDTH);
            let bar = "=".repeat(filled as usize) + &" ".repeat((BAR_WIDTH - filled) as usize);
            // Without wrapping, so that a narrow terminal redraws the same row.
            write!(out, "\r\x1b[K\x1b[?7l{line} [{bar}]\x1b[?7h")?;
            self.is_line_open = true;
        } else if age.is_none_or(|age| copies && age > LOG_INTERVAL) {
            self.close_line();
            writeln!(out, "{line}")?;
        } else {
            return Ok(());
        }
        self.last = Some((step, Instant::now()));
        out.flush()
    }

    fn close_line(&mut self) {
        if std::mem::take(&mut self.is_line_open) {
            let _ = writeln!(std::io::stdout());
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.close_line();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_cleanup_succeeds_only_if_the_source_is_at_fault() {
        for (error, expected) in [("node n1: it is down", true), ("node n10: it is down", false)] {
            let status = MoveStatus {
                source: "n1".into(),
                target: "n10".into(),
                error: error.into(),
                ..MoveStatus::default()
            };
            assert_eq!(awaits_only_source(&status), expected, "{error}");
        }
    }
}
