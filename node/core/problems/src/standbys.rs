//! The problems of standby copies and failovers.

use crate::backups::PARTIAL_HINT;
use crate::codes::*;
use shoal_api_types::durations::human;
use shoal_api_types::labels::allows_partial;
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem, ProblemKind};
use shoal_api_types::swarm::{StandbyProblemKind as Kind, StandbyStatus};
use shoal_node_core_cluster::standby::{diverged_on, layout};
use shoal_raft_objects::{ConditionKind, Time};
use shoal_raft_store::State;

const SECOND: i64 = 1_000_000_000;
const FAILOVER_NOTICE_SECONDS: i64 = 3600;

pub(crate) fn advice(state: &State) -> impl Iterator<Item = Problem> {
    state.standbys().iter().filter_map(|record| {
        let risk = FAILOVER_LAYOUT.because(layout::risk(state, record)?);
        Some(Problem {
            id: format!("standby/{}/layout", record.name),
            kind: ProblemKind::Service,
            name: record.members.first()?.0.clone(),
            stack: record.stack.clone(),
            source: CLUSTER_SOURCE.into(),
            hint: layout::remedy(),
            ..risk
        })
    })
}

/// The replica may have a new standby copy by now.
pub(crate) fn of_ended(status: &StandbyStatus) -> Option<Problem> {
    Some(of_object(
        &object(status),
        &format!("kept-{}", status.id),
        kept(status)?,
    ))
}

fn object(status: &StandbyStatus) -> Problem {
    Problem {
        id: format!("standby/{}", status.replica),
        kind: ProblemKind::Service,
        name: status.service.clone(),
        object_id: status.service_id.clone(),
        node: status.owner.clone(),
        stack: status.stack.clone(),
        ..Problem::default()
    }
}

pub(crate) fn problems(state: &State, status: &StandbyStatus, wall: Time) -> Vec<Problem> {
    let object = object(status);
    // A refusal has its own topic, so that it is sent even if the copy had an error before.
    let is_refusal = status.problem.as_ref().is_some_and(|problem| {
        matches!(
            problem.kind,
            Kind::PromotionRefused | Kind::SourceFailed | Kind::SourceBehind
        )
    });
    let topics = [
        (
            if is_refusal { "refusal" } else { "copy" }.to_owned(),
            copy(state, status),
        ),
        (
            format!(
                "failover-{}",
                status.last_promotion.as_ref().map_or(0, |past| past.at.seconds)
            ),
            failover(status, wall),
        ),
        ("diverged".to_owned(), diverged(state, status)),
        ("kept".to_owned(), kept(status)),
        ("partial".to_owned(), partial(state, status)),
    ];
    topics
        .into_iter()
        .filter_map(|(topic, found)| Some(of_object(&object, &topic, found?)))
        .collect()
}

fn copy(state: &State, status: &StandbyStatus) -> Option<Problem> {
    // The copy of a removed service is kept, but nothing depends on it.
    if status.service_id.is_empty() {
        return None;
    }
    let (replica, age) = (&status.replica, status.point.as_ref().map(|point| point.age));
    let is_stale = status.is_stale();
    let (code, cause) = match status.problem.as_ref().map(|problem| problem.kind) {
        None if is_stale => (STANDBY_STALE, "copying does not keep up with the interval"),
        None => return None,
        Some(Kind::PromotionRefused) if status.automatic => (
            FAILOVER_REFUSED,
            "its node is down, and a safety rule prevents the failover",
        ),
        Some(Kind::PromotionRefused) => (FAILOVER_NEEDED, "its node is down, and failover is manual"),
        Some(Kind::SourceFailed) if status.automatic => (
            FAILOVER_REFUSED,
            "its disk has failed, and a safety rule prevents the failover",
        ),
        Some(Kind::SourceFailed) => (FAILOVER_NEEDED, "its disk has failed, and failover is manual"),
        Some(Kind::SourceBehind) => (
            FAILOVER_NEEDED,
            "it waits, because its node has older data than its standby",
        ),
        Some(Kind::DaemonStopped) => (STANDBY_FAILED, "it runs, but its node's daemon does not"),
        Some(Kind::NoNode) => (NO_STANDBY, "no other node could take over"),
        Some(Kind::NoVolumes) => (NO_STANDBY, "it has no named local volume"),
        Some(Kind::SourceMissing | Kind::SourceRecreated) => (
            STANDBY_FAILED.error_if(true),
            "a volume is missing or was recreated",
        ),
        Some(Kind::Unreachable) => (STANDBY_FAILED, "the standby's node is unreachable"),
        Some(Kind::StandbyFull) => (STANDBY_FAILED, "the standby's disk is full"),
        Some(Kind::SourceFull) => (STANDBY_FAILED, "its node has no room to capture the changes"),
        Some(Kind::FreezeTimeout) => (
            STANDBY_FAILED,
            "the capture takes longer than shoal.volumes.max-freeze",
        ),
        Some(Kind::RestartNeeded) => (
            STANDBY_FAILED,
            "a container runs under an older shim or without a lease",
        ),
        Some(Kind::ImageMissing) => (STANDBY_FAILED, "the standby's node could not fetch an image"),
        Some(Kind::Failed) => (STANDBY_FAILED, "an error occurred"),
    };
    let last = age.map_or("there is no complete copy".into(), |age| {
        format!(
            "the copy on {} is {} old",
            status.standby,
            human(age / SECOND).to_lowercase()
        )
    });
    let hint = hint(
        state,
        status,
        [FAILOVER_REFUSED.0, FAILOVER_NEEDED.0].contains(&code.0),
    );
    let code = if is_stale { code.error_if(true) } else { code };
    Some(Problem {
        detail: status
            .problem
            .as_ref()
            .map(|problem| problem.message.clone())
            .unwrap_or_default(),
        hint,
        ..code.because(format!("{replica}: {cause}; {last}"))
    })
}

fn hint(state: &State, status: &StandbyStatus, needs_failover: bool) -> String {
    let promote = format!("shoal service promote {}", status.replica);
    let mut nodes = state.nodes().iter();
    let is_standby_full = nodes
        .any(|node| node.display_name() == status.standby && node.has_condition(ConditionKind::DiskFull));
    let promote = match is_standby_full {
        true => format!("free some space on {} first, then {promote}", status.standby),
        false => promote,
    };
    match &status.problem {
        // The message names the command only if a promotion is possible.
        Some(problem) if needs_failover && problem.message.contains("shoal service promote") => promote,
        _ if needs_failover => format!("shoal service explain {}", status.service),
        Some(problem) if problem.kind == Kind::SourceFull => {
            format!(
                "free some space on {}, or move the replica: {promote}",
                status.owner
            )
        }
        _ => format!("shoal service standby {}", status.replica),
    }
}

fn failover(status: &StandbyStatus, wall: Time) -> Option<Problem> {
    let past = status.last_promotion.as_ref()?;
    let how = if past.automatic {
        "automatically"
    } else {
        "by command"
    };
    let age = human(past.at.seconds - past.point_at.seconds).to_lowercase();
    (wall.0 / SECOND - past.at.seconds < FAILOVER_NOTICE_SECONDS).then(|| Problem {
        since: Some(past.at),
        hint: format!("shoal service standby {}", status.replica),
        ..FAILED_OVER.because(format!(
            "{} left {} {how}, for a copy that was {age} old; it lacks any later writes",
            status.replica, past.from
        ))
    })
}

fn diverged(state: &State, status: &StandbyStatus) -> Option<Problem> {
    let (replica, node) = (&status.replica, diverged_on(state, &status.id.as_str().into())?);
    Some(Problem {
        detail: format!(
            "the managers had lost a failover to {node}, as after a forced new cluster. Each version may have writes that the other lacks"
        ),
        hint: format!(
            "shoal data ls {replica} lists the kept version once {node} is up. Copy it with shoal data restore {replica} --version ID --as old, \
             or switch to it without --as. Then: shoal data rm {replica} --version ID"
        ),
        ..DATA_DIVERGED.because(format!(
            "{replica} continues on {}, without the writes that it took on {node}; those are kept",
            status.owner
        ))
    })
}

fn partial(state: &State, status: &StandbyStatus) -> Option<Problem> {
    let labels = &state.service_named(&status.service)?.spec.labels;
    (!allows_partial(labels) && !status.uncovered.is_empty()).then(|| Problem {
        detail: status.uncovered.join("; "),
        hint: PARTIAL_HINT.into(),
        ..STANDBY_PARTIAL.because("its standby copy leaves out a writable mount")
    })
}

fn kept(status: &StandbyStatus) -> Option<Problem> {
    let names: Vec<_> = status
        .kept
        .iter()
        .map(|kept| format!("{}/{}", kept.node, kept.name))
        .collect();
    (!names.is_empty()).then(|| Problem {
        hint: format!("shoal data ls {0}; save what you need with shoal data restore --as, then: shoal data rm {0} --version ID", status.replica),
        ..OLD_DATA_KEPT.because(format!(
            "the data from before a failover, restore, reset or mass deletion is kept in {}",
            names.join(", ")
        ))
    })
}
