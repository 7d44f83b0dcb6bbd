//! `service standby`, and the description of a copy that `status`, `explain` and `promote` share.

use crate::commands::shared_args;
use crate::format::{Column, Listing, ago, binary_size, created_at};
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::confirm_if_interactive;
use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgMatches};
use serde_json::{Value as Json, json};
use shoal_api_client::query;
use shoal_api_types::durations;
use shoal_api_types::labels::STANDBY;
use shoal_api_types::swarm::{ServiceExplanation, StandbyProblemKind, StandbyStatus};
use std::time::Duration;

pub const STANDBYS: &str = "/shoal/standbys";

const HELP: &str = "\
A service with the label shoal.volumes.standby=INTERVAL has a copy of its volumes on a second node. AGE is the
period of writes that would be lost if the owner failed now. SENT and FROZEN describe the last round.

Copying stops if a volume was recreated or is older than its copy. `shoal service promote` continues with the copy.
--reset continues with the volume, and keeps the copy as NAME.untilTIME. For a removed service, it deletes the copy.

Examples:
  shoal service update --label-add shoal.volumes.standby=1m db
  shoal service standby
  shoal service standby --reset db";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["service", "standby"],
        also: &[],
        about: "List the standby copies of services, and their age",
        args: |c| {
            Listing::untruncated(Listing::unfiltered_args(c))
                .mut_arg("quiet", |arg| arg.help("Print replicas' names only"))
                .arg(Arg::new("name").value_name("SERVICE[.SLOT]"))
                .arg(switch("reset", "Copy recreated or reverted volumes again").requires("name"))
                .arg(shared_args::yes())
                .after_help(HELP)
        },
        run: |s, m| match on(m, "reset") {
            true => Box::pin(reset(s, m)),
            false => Box::pin(ls(s, m)),
        },
    }
}

/// Splits `SERVICE[.SLOT]`.
pub(super) fn replica(name: &str) -> Result<(&str, Option<u64>)> {
    let parts = match name.split_once('.') {
        Some((service, slot)) => slot.parse().ok().map(|slot| (service, Some(slot))),
        None => Some((name, None)),
    };
    parts
        .filter(|(service, _)| !service.is_empty())
        .with_context(|| format!("invalid replica {name:?}: expected SERVICE or SERVICE.SLOT, such as db.1"))
}

fn nanoseconds(nanos: i64) -> Duration {
    Duration::from_nanos(nanos.max(0).unsigned_abs())
}

/// In whole seconds, since "About a minute" is too vague for a loss.
pub fn age(status: &StandbyStatus) -> Option<String> {
    let seconds = nanoseconds(status.point.as_ref()?.age).as_secs();
    Some(durations::short(Duration::from_secs(seconds)))
}

pub fn last_good(status: &StandbyStatus) -> String {
    age(status).map_or("never".into(), |age| format!("{age} ago"))
}

pub fn state(status: &StandbyStatus) -> String {
    match &status.problem {
        // Without automatic failover, nothing was attempted that could have been refused.
        Some(problem) if problem.kind == StandbyProblemKind::PromotionRefused && !status.automatic => {
            format!("{} (owner-down)", status.state.name())
        }
        Some(problem) => format!("{} ({})", status.state.name(), problem.kind.name()),
        None if !status.uncovered.is_empty() => format!("{} (partial)", status.state.name()),
        None => status.state.name().into(),
    }
}

pub(super) fn failover(status: &StandbyStatus) -> String {
    match status.automatic {
        true => format!(
            "auto (max loss {})",
            durations::short(nanoseconds(status.max_loss))
        ),
        false => "manual".into(),
    }
}

pub(super) fn notes(status: &StandbyStatus) -> Vec<String> {
    let mut notes = vec![status.message.clone()];
    notes.extend(status.problem.as_ref().map(|problem| problem.message.clone()));
    notes.extend(status.uncovered.iter().map(|what| format!("not copied: {what}")));
    notes.extend(status.last_promotion.as_ref().map(|past| {
        format!(
            "failed over from {} {}, to the data of {}",
            past.from,
            ago(past.at.seconds).to_lowercase(),
            created_at(past.point_at.seconds)
        )
    }));
    let kept = status.kept.iter();
    notes.extend(kept.map(|kept| format!("earlier data is kept in the volume {}/{}", kept.node, kept.name)));
    notes.retain(|note| !note.is_empty());
    notes.dedup();
    notes
}

async fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    let columns = &[
        Column("REPLICA", "Replica"),
        Column("OWNER", "Owner"),
        Column("STANDBY", "Standby"),
        Column("STATE", "State"),
        Column("AGE", "Age"),
        Column("INTERVAL", "Interval"),
        Column("SENT", "Sent"),
        Column("FROZEN", "Frozen"),
        Column("FAILOVER", "Failover"),
    ];
    let all: Vec<StandbyStatus> = match text(m, "name") {
        Some(name) => {
            let (service, slot) = replica(name)?;
            let path = format!("/services/{service}/explain");
            let mut found = s.client.get::<ServiceExplanation>(&path).await?.standbys;
            found.retain(|status| slot.is_none_or(|slot| slot == status.slot));
            ensure!(
                !found.is_empty(),
                "{name} has no standby copy: that needs a replica with a volume, and a label such as {STANDBY}=1m"
            );
            found
        }
        None => s.client.get(STANDBYS).await?,
    };
    Listing::show(m, columns, "Replica", all.iter().map(row).collect())?;
    if !on(m, "quiet") && text(m, "format").is_none() {
        for status in &all {
            for note in notes(status) {
                eprintln!("{}: {note}", status.replica);
            }
        }
    }
    Ok(0)
}

fn row(status: &StandbyStatus) -> Json {
    let point = status.point.as_ref();
    let [size, sent, frozen] = point.map_or_else(Default::default, |point| {
        let frozen = format!("{}ms", nanoseconds(point.freeze_time).as_millis());
        [
            binary_size(point.total_bytes as f64),
            binary_size(point.sent_bytes as f64),
            frozen,
        ]
    });
    json!({
        "Replica": status.replica, "Owner": status.owner, "Standby": status.standby, "State": state(status),
        "Age": age(status).unwrap_or_default(), "TakenAt": point.map_or(json!(""), |point| json!(point.taken_at)),
        "Interval": durations::short(nanoseconds(status.interval)), "Size": size, "Sent": sent, "Frozen": frozen,
        "Failover": failover(status), "Epoch": status.epoch, "Volumes": status.volumes.join(","),
        "Notes": notes(status).join("; "),
    })
}

async fn reset(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = required(m, "name")?;
    let (service, slot) = replica(name)?;
    if !on(m, "yes") {
        confirm_if_interactive(&format!(
            "This sets the standby copy of {name} aside. If the service was removed, it deletes the copy.\nContinue?"
        ))?;
    }
    let slot = slot.map(|slot| slot.to_string()).unwrap_or_default();
    let path = query(
        &format!("/shoal/services/{service}/reset-standby"),
        &[("slot", &slot)],
    );
    s.client.post(&path).await?;
    println!("{name}");
    Ok(0)
}
