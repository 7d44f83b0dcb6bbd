//! The revisions that the leader stores: `stack history`, and sending and following a new one.

use super::console::{Console, painted};
use super::lock::Lock;
use super::{api, args, project};
use crate::format::{Column, Listing, ago};
use crate::leaf::Session;
use crate::parse::on;
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::ArgMatches;
use serde_json::json;
use shoal_api_client::{Error, query};
use shoal_api_types::go::percent_encode;
use shoal_api_types::swarm::{
    RevisionKind, RevisionOutcome, STACK_CHANGE_BYTES_MAX, StackChange, StackChangeResponse, StackHistory,
    StackOutput, StackProgress, StackRevision, Tone,
};
use shoal_node_core_compose::listed;
use shoal_node_stacks::Host;

pub const NEEDS_UPGRADE: &str =
    "the cluster stores no revisions: upgrade the managers and the connected node";

fn path(stack: &str, route: &str) -> String {
    format!("/shoal/stacks/{}/{route}", percent_encode(stack))
}

/// None if the cluster stores no revisions. The command then applies its change itself, and reports a wrong name or role.
pub async fn fetch(s: &Session, stack: &str) -> Result<Option<StackHistory>> {
    api::retry(async || match s.client.get(&path(stack, "revisions")).await {
        Err(error) if api::is_unavailable(&error) => Ok(None),
        history => Ok(Some(history?)),
    })
    .await
}

/// Also ends a deploy that the leader is applying, which would create services again.
pub async fn remove(s: &Session, stack: &str) -> Result<()> {
    let removed = api::retry(async || match s.client.delete(&path(stack, "revisions")).await {
        Err(error) if api::is_unavailable(&error) => Ok(()),
        removed => Ok(removed?),
    });
    let removed = removed.await;
    removed.with_context(|| format!("could not remove stack {stack}"))
}

/// Has the leader apply the change, and prints its output. Returns the last line, unless `--detach` ends the wait before it.
pub async fn apply(
    console: &Console<'_>,
    m: &ArgMatches,
    lock: &Lock,
    mut change: StackChange,
) -> Result<Option<String>> {
    let (client, stack) = (&console.session.client, console.stack);
    change.token = format!("{:x}", rand::random::<u128>());
    change.timeout_ms = args::timeout(m).map_or(0, |timeout| timeout.as_millis().max(1) as u64);
    let bytes = serde_json::to_vec(&change)?.len();
    ensure!(
        bytes <= STACK_CHANGE_BYTES_MAX,
        "the stack cannot be deployed, and nothing was changed: {}",
        shoal_node_stacks::api::too_large(bytes)
    );
    let verb = if change.deploy.is_some() {
        "deploy"
    } else {
        "rollback"
    };
    let history = format!("`shoal stack history {stack}`");
    lock.confirm().await?;
    let unknown = format!("the leader may have accepted the {verb}, and then finishes it: see {history}");
    lock.on_interruption(&unknown);
    let sent = api::retry(async || Ok(client.submit(&path(stack, verb), &change).await?)).await;
    let StackChangeResponse { number, .. } = match sent {
        Ok(accepted) => accepted,
        Err(error) => match error.downcast_ref() {
            Some(Error::Daemon { status: 403, message }) => {
                bail!("the {verb} was refused, and nothing was changed: {message}")
            }
            Some(Error::Daemon {
                status: 400 | 404,
                message,
            }) => bail!("{message}"),
            _ => return Err(error.context(unknown)),
        },
    };
    let continues = format!("the cluster continues with revision {number}: {history} shows its outcome");
    lock.on_interruption(&continues);
    let mut cursor = String::new();
    loop {
        let path = query(
            &path(stack, "progress"),
            &[("token", &change.token), ("cursor", &cursor)],
        );
        let progress: StackProgress = match api::retry(async || Ok(client.get(&path).await?)).await {
            Err(error) if error.downcast_ref().and_then(Error::status) != Some(404) => {
                return Err(error.context(format!("could not follow the {verb}; {continues}")));
            }
            progress => progress?,
        };
        for output in progress.output {
            match output {
                StackOutput::Line(line) => console.print(line),
                StackOutput::Rows(_) if on(m, "detach") => {}
                StackOutput::Rows(rows) => [rows, Vec::new()].into_iter().for_each(|rows| console.show(rows)),
            }
        }
        match progress.result {
            _ if progress.written && on(m, "detach") => return Ok(None),
            Some(result) => return result.map(Some).map_err(|error| anyhow!(error)),
            None => console.show(progress.rows),
        }
        cursor = progress.cursor;
        tokio::time::sleep(api::POLL_INTERVAL / 2).await;
    }
}

pub async fn history(s: &Session, m: &ArgMatches) -> Result<u8> {
    let stack = project::stack_name(m)?;
    let StackHistory { revisions, .. } = match s.client.get(&path(&stack, "revisions")).await {
        Err(error) if matches!(error.status(), Some(404 | 501)) => bail!(NEEDS_UPGRADE),
        history => history?,
    };
    if revisions.is_empty() {
        api::services(s, &stack).await?;
        eprintln!("note: stack {stack} has no revisions yet: the next `shoal stack deploy` stores the first");
    }
    if on(m, "diff") {
        let blocks: Vec<String> = revisions.iter().map(with_differences).collect();
        print!("{}", blocks.join("\n"));
        return Ok(0);
    }
    let row = |revision: &StackRevision| {
        let names = revision.changed.iter().map(String::as_str);
        json!({
            "Revision": revision.number.to_string(),
            "CreatedAt": revision.created_at,
            "CreatedSince": ago((revision.created_at.unix_nanos() / 1_000_000_000) as i64),
            "Author": revision.author,
            "Commit": revision.commit,
            "Kind": revision.kind,
            "Outcome": revision.outcome,
            "Description": describe(revision),
            "Changed": if on(m, "no-trunc") { revision.changed.join(", ") } else { listed(names) },
        })
    };
    let columns = [
        Column("REVISION", "Revision"),
        Column("CREATED", "CreatedSince"),
        Column("AUTHOR", "Author"),
        Column("COMMIT", "Commit"),
        Column("OUTCOME", "Outcome"),
        Column("DESCRIPTION", "Description"),
        Column("CHANGED", "Changed"),
    ];
    Listing::show(m, &columns, "Revision", revisions.iter().map(row).collect())
}

fn with_differences(revision: &StackRevision) -> String {
    let (all, outcome) = (&revision.differences, json!(revision.outcome));
    let (number, outcome) = (revision.number, outcome.as_str().unwrap_or_default());
    let mut text = format!("Revision {number} ({outcome}): {}\n", describe(revision));
    for lines in all.listed.chunk_by(|a, b| a.service == b.service) {
        text += &painted(&Tone::Changed.line(format!("  {}", lines[0].service)));
        text.push('\n');
        for line in lines {
            text += &format!("    {}: {} -> {}\n", line.field, line.old, line.new);
        }
    }
    if all.omitted > 0 {
        text += &format!("  and {} more differences\n", all.omitted);
    }
    text
}

fn describe(revision: &StackRevision) -> String {
    let mut text = match (revision.kind, revision.restored) {
        (RevisionKind::Deploy, _) => "deploy".into(),
        (RevisionKind::Rollback, Some(number)) => format!("rollback to {number}"),
        (RevisionKind::Rollback, None) => "rollback".into(),
        (RevisionKind::Found, _) if revision.changed.is_empty() => "the failed revision has recovered".into(),
        (RevisionKind::Found, _) => "changes by other commands".into(),
    };
    if !revision.failed.is_empty() {
        text += &format!("; {} failed", listed(revision.failed.iter().map(String::as_str)));
    }
    if let (RevisionOutcome::Returned, Some(number)) = (revision.outcome, revision.restored) {
        text += &format!("; returned to {number}");
    }
    text
}
