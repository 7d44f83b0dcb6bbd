//! The commands that make a dump the live data. Only the user knows the database's client and its credentials.

use crate::restoring::command;
use crate::sets::Mount;
use shoal_api_types::backup::{EMPTY_VERSION, RestoreData, Source, SourceKind, Subject};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::ServiceOptions;
use shoal_node_core_cluster::orchestrator::depends;
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// `mounts` are those of the source's data set.
pub fn how_to_load(
    state: &State,
    request: &RestoreData,
    source: &Source,
    snapshot: &str,
    mounts: &[Mount],
) -> String {
    let Source { name, subject, .. } = source;
    let is_service = subject.kind == SourceKind::Service;
    let mut lines = vec![format!(
        "shoal data restore {name} --version {snapshot:.8} -o dump"
    )];
    let advice = if !(request.as_name.is_empty() && request.path.is_empty()) {
        "Fetch it, and load it into another database"
    } else if !is_service && !source.active {
        "Start its container with the backup labels and repeat this command, or only fetch the dump"
    } else {
        let (container, clients) = match is_service {
            true => (name, clients(state, subject).join(" ")),
            false => (&subject.owner, String::new()),
        };
        let for_clients =
            |verb: &str| (!clients.is_empty()).then(|| format!("shoal service {verb} {clients}"));
        let releases = releases(state, subject);
        let is_new = source.awaits_restore || !releases.is_empty();
        lines.extend(for_clients("stop"));
        lines.extend(releases);
        lines.push(emptying(source, mounts));
        lines.push(format!(
            "shoal exec -i {container} CLIENT <dump    # once it accepts connections. CLIENT: psql -h 127.0.0.1 -U postgres, mysql, ..."
        ));
        lines.extend(for_clients("start"));
        lines.extend(
            is_new.then(|| format!("shoal backup run --reset {name}    # once the target is not paused")),
        );
        "Run these commands, and let nothing else write to the database meanwhile"
    };
    format!(
        "{name} is not restored: its backup is a dump, which only the database's own client can load. {advice}:\n  {}",
        lines.join("\n  ")
    )
}

/// A dump adds its rows to those that a database has. No other mount may be emptied, because the dump does not bring it back.
fn emptying(source: &Source, mounts: &[Mount]) -> String {
    let writable = mounts.iter().filter(|mount| mount.writes);
    let paths = Vec::from_iter(BTreeSet::from_iter(writable.map(|mount| mount.path.as_str())));
    let (path, choice) = match paths[..] {
        [] => return "# It has no named volume or host folder: save the present data and drop it with the client".into(),
        [only] if source.subject.skipped.is_empty() => (only, String::new()),
        _ => ("PATH", format!(". PATH: the database's directory, among {}", paths.join(", "))),
    };
    let request = RestoreData {
        name: source.name.clone(),
        path: path.into(),
        version: EMPTY_VERSION.into(),
        ..RestoreData::default()
    };
    format!(
        "{}    # starts a new database, and keeps the present one{choice}",
        command(&request)
    )
}

/// The commands that let the replica start without the data that it waits for.
fn releases(state: &State, subject: &Subject) -> Vec<String> {
    let own = state.volumes().iter().filter(|copy| {
        copy.missing
            && copy.node.as_str() == subject.node_id
            && copy.members.iter().any(|member| member.service == subject.owner)
    });
    own.map(|copy| {
        format!(
            "shoal volume release {}/{}    # it is missing: start without it",
            subject.node, copy.name
        )
    })
    .collect()
}

/// The stack's running services that could fill a new database, and that it does not need in order to start.
fn clients<'a>(state: &'a State, subject: &Subject) -> Vec<&'a str> {
    let (mut needed, mut open) = (BTreeSet::new(), vec![subject.owner.clone()]);
    while let Some(name) = open.pop() {
        if let Some(service) = state.service_named(&name).filter(|_| needed.insert(name.clone())) {
            open.extend(
                depends::statuses(state, service)
                    .into_iter()
                    .map(|status| status.service),
            );
        }
    }
    let running = state.services().iter().filter(|service| !service.stopped);
    let others = running.map(|service| &service.spec).filter(|spec| {
        spec.labels.get(STACK) == Some(&subject.stack)
            // Without this option, a stop would leave anonymous volumes behind.
            && ServiceOptions::of(&spec.labels).compose
            && !spec.mode.is_job()
            && !needed.contains(&spec.name)
    });
    others.map(|spec| spec.name.as_str()).collect()
}
