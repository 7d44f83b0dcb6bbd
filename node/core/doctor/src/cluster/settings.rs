//! The checklist's items for hosts, access and alerts.

use super::state::{Checked, State, advise, note_if};
use crate::Status::{Error, Note, Skipped, Warning};
use shoal_api_types::labels::{ENCRYPT, WORKER_FORWARDING};
use shoal_api_types::problems::{Problem, Severity};
use shoal_api_types::swarm::ClusterInfo;
use shoal_node_core_network::underlay::is_private;
use std::net::IpAddr;

pub fn is_encrypted(cluster: &ClusterInfo) -> bool {
    cluster
        .spec
        .annotations
        .labels
        .get(ENCRYPT)
        .is_some_and(|value| value == "true")
}

pub(super) fn problems(state: &State) -> Checked {
    let list = match &state.problems {
        Ok(list) => list,
        Err(error) => {
            return Ok(vec![Error.finding(
                format!("could not list the problems: {error}"),
                "see `shoal status`",
            )]);
        }
    };
    let found = list.problems.iter().map(|problem: &Problem| {
        let status = if problem.severity == Severity::Error {
            Error
        } else {
            Warning
        };
        let fix = if problem.hint.is_empty() {
            "see `shoal status`"
        } else {
            &problem.hint
        };
        status.finding(
            format!("{}: {}: {}", problem.subject(), problem.title, problem.reason),
            fix,
        )
    });
    let unchecked = list
        .unchecked
        .iter()
        .map(|one| Skipped.finding(&one.reason, "see `shoal status`"));
    Ok(found.chain(unchecked).chain(advice(state, "problems")?).collect())
}

/// The advice of `shoal status` that belongs under this check.
fn advice(state: &State, check: &str) -> Checked {
    let check_of = |code: &str| match code {
        "data-unprotected" => "data",
        // That check has its own note, also without a backup target.
        "no-webhook" => "webhook",
        _ if code.contains("-manager") => "managers",
        _ => "problems",
    };
    let all = state.problems.as_ref()?.advice.iter();
    let own = all.filter(|risk| check_of(&risk.code) == check);
    Ok(own.map(|risk| Note.finding(&risk.reason, &risk.hint)).collect())
}

pub(super) fn data(state: &State) -> Checked {
    advice(state, "data")
}

pub(super) fn managers(state: &State) -> Checked {
    let advice = advice(state, "managers")?;
    // `shoal status` has no advice for the smallest clusters, or from an older leader.
    let count = state
        .nodes
        .as_ref()?
        .iter()
        .filter(|node| node.manager_status.is_some())
        .count();
    let few = note_if(
        count < 3 && advice.is_empty(),
        "the cluster has fewer than three managers",
        "run `shoal swarm up --managers 3` with three hosts, a member first",
    );
    Ok([advice, few].concat())
}

pub(super) fn encryption(state: &State) -> Checked {
    let (nodes, encrypts) = (state.nodes.as_ref()?, is_encrypted(state.swarm.as_ref()?));
    let is_public = |address| match address {
        IpAddr::V4(address) => !is_private(address),
        IpAddr::V6(address) => !address.is_unique_local(),
    };
    let exposed = nodes
        .iter()
        .filter(|node| !encrypts && nodes.len() > 1 && node.status.addr.parse().is_ok_and(is_public));
    Ok(advise(
        "the cluster does not encrypt overlay traffic, and these nodes use public addresses",
        exposed.map(|node| &node.description.hostname),
        "run `shoal swarm update --encrypt`",
    ))
}

pub(super) fn forwarding(state: &State) -> Checked {
    let is_on = state
        .swarm
        .as_ref()?
        .spec
        .annotations
        .labels
        .get(WORKER_FORWARDING)
        .is_none_or(|value| value != "false");
    let has_workers = state
        .nodes
        .as_ref()?
        .iter()
        .any(|node| node.spec.role == "worker");
    Ok(note_if(
        is_on && has_workers,
        "root on a worker can control the whole cluster",
        "if you trust workers less than managers, run `shoal swarm update --worker-forwarding=false`",
    ))
}

pub(super) fn images(state: &State) -> Checked {
    let keeping = state.infos.iter().filter(|info| {
        !info
            .driver_status
            .iter()
            .any(|[key, _]| key == "Unused Images Removed")
    });
    Ok(advise(
        "images that you pull or build by hand can fill the disks of these nodes",
        keeping.map(|info| &info.name),
        r#"set "image-gc-high": 85 in the daemon.json there, and run `systemctl restart shoald`; see docs/build/images.md"#,
    ))
}

pub(super) fn backups(state: &State) -> Checked {
    let targets = state.targets.as_ref()?;
    let paused = targets.iter().filter(|target| target.paused.is_some());
    let sources = state.backups.as_ref()?.iter().map(|status| &status.source);
    let waiting = sources.filter(|source| source.active && source.last.is_none());
    let warnings = targets.iter().flat_map(|target| &target.warnings);
    Ok([
        note_if(
            targets.is_empty(),
            "there is no backup target",
            "run `shoal backup target add --default --key-file ~/recovery.key offsite s3://BUCKET/PATH`, and keep the key outside the cluster",
        ),
        advise("these targets are paused", paused.map(|target| &target.name), "run `shoal backup resume TARGET`"),
        advise("these sources have no backup yet", waiting.map(|source| &source.name), "run `shoal backup run NAME`"),
        warnings.map(|text| Warning.finding(text, "see `shoal backup target ls`")).collect(),
    ]
    .concat())
}

pub(super) fn webhook(state: &State) -> Checked {
    Ok(note_if(
        state.webhooks.as_ref()?.is_empty(),
        "there is no webhook, so problems send no notification",
        "run `shoal notify add team URL`, and then `shoal notify test team`",
    ))
}

pub(super) fn users(state: &State) -> Checked {
    Ok(note_if(
        state.users.as_ref()?.is_empty(),
        "there are no users, so everyone with access is root",
        "for each person and CI job, run `shoal user add NAME --role deployer --stack STACK -o NAME.tar`",
    ))
}
