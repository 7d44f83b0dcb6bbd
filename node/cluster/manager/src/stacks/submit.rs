//! Checks a deploy or a rollback, and stores it as the stack's next revision.

use super::host::Leader;
use super::{record, store};
use crate::feature_level::{self, Scope};
use crate::images::lookup;
use crate::manager::Manager;
use futures_util::future::join_all;
use serde::Deserialize;
use shoal_api_backend::{Error, Result};
use shoal_api_types::swarm::{
    PlannedRequest, STACK_CHANGE_BYTES_MAX, STACK_INPUTS_MAX, STACK_NOTES_MAX, StackChange,
    StackChangeResponse,
};
use shoal_node_core_cluster::{images, validate};
use shoal_node_core_compose::history::{self, SERVICES_BYTES_MAX, Target};
use shoal_node_core_compose::{Live, STACK_LABEL};
use shoal_node_stacks::{Deploy, Rollback, api};
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, NetworkId, ServiceVersion};
use std::collections::BTreeSet;
use std::sync::Arc;

/// In bytes, of a token, a commit and a user's name.
const TEXT_MAX: usize = 200;
/// In bytes, of the digest of a note or an input.
const DIGEST_MAX: usize = 16;
/// Silent nodes that one error names.
const LISTED_MAX: usize = 10;

pub(crate) async fn submit(
    manager: &Arc<Manager>,
    stack: &str,
    change: StackChange,
) -> Result<StackChangeResponse> {
    let request = serde_json::to_string(&change).map_err(Error::internal)?;
    let deploy = read(stack, &change, request.len()).map_err(|why| {
        Error::invalid(format!(
            "could not accept the revision of stack {stack}, and nothing was changed: {why}"
        ))
    })?;
    let ledger = &manager.ledger;
    let state = ledger.current().await?;
    let response = |number, requests| Ok(StackChangeResponse { number, requests });
    if let Some(number) = record::number(&state, stack, &change) {
        return response(number, Vec::new());
    }
    if change.rehearse || deploy.is_none() {
        let requests = check(manager, &state, stack, &change, deploy).await?;
        if change.rehearse {
            return response(0, requests);
        }
    }
    feature_level::require(
        ledger,
        Scope::Managers,
        FeatureLevel::V8,
        "storing a stack's revisions",
    )
    .await?;
    let _turn = manager.stack_submissions.lock().await;
    let found = |state: &State| Ok((record::found(state, stack, &change, ledger.now().clock), ()));
    ledger.change(found).await?;
    let begin = |state: &State| record::begin(state, stack, &change, &request, ledger.now().clock);
    let number = ledger.change(begin).await?;
    manager.stack_submitted.notify_one();
    response(number, Vec::new())
}

/// Returns the deploy, if it is one.
fn read(stack: &str, change: &StackChange, bytes: usize) -> Result<Option<Deploy>, String> {
    if bytes > STACK_CHANGE_BYTES_MAX {
        return Err(api::too_large(bytes));
    }
    let is_plain = |text: &str, max| text.len() <= max && !text.contains(char::is_control);
    let texts = [stack, &change.token, &change.commit, &change.author.user];
    if change.token.is_empty() || !texts.iter().all(|text| is_plain(text, TEXT_MAX)) {
        return Err(format!(
            "it needs a Token; that, its Commit and the stack's name may have {TEXT_MAX} printable bytes"
        ));
    }
    for (field, digests, max) in [
        ("Notes", &change.notes, STACK_NOTES_MAX),
        ("Inputs", &change.inputs, STACK_INPUTS_MAX),
    ] {
        if digests.len() > max || !digests.iter().all(|digest| is_plain(digest, DIGEST_MAX)) {
            return Err(format!(
                "it may have {max} {field} of {DIGEST_MAX} printable bytes"
            ));
        }
    }
    let Some(deploy) = &change.deploy else {
        return Ok(None);
    };
    let deploy = Deploy::deserialize(deploy).map_err(|error| format!("invalid Deploy: {error}"))?;
    let specs: Vec<_> = deploy
        .stack
        .services
        .iter()
        .map(|service| &service.spec)
        .collect();
    let is_own = specs
        .iter()
        .all(|spec| spec.labels.get(STACK_LABEL).is_some_and(|name| name == stack));
    if deploy.stack.name != stack || !is_own {
        return Err("it has services of another stack".into());
    }
    if !history::fits(&specs) {
        let max = SERVICES_BYTES_MAX >> 20;
        return Err(format!(
            "its services' settings exceed {max} MiB: move large values into files, or split the stack"
        ));
    }
    Ok(Some(deploy))
}

/// Returns the requests that the change would make.
async fn check(
    manager: &Arc<Manager>,
    state: &State,
    stack: &str,
    change: &StackChange,
    deploy: Option<Deploy>,
) -> Result<Vec<PlannedRequest>> {
    let (revisions, live) = store::settled(state, stack, manager.ledger.now().clock);
    let target = record::target(stack, &revisions, &live, change)?;
    let mut earlier = Vec::new();
    if deploy.is_none() {
        check_references(state, stack, &target, &live)?;
        earlier.clone_from(&target.services);
    }
    let leader = Leader::new(manager, stack, change, None)?;
    let (leave_data, role) = (change.leave_data.clone(), change.author.grant.role);
    let checked = move || {
        let applier = leader.applier();
        let rollback = Rollback {
            target: &target,
            leave_data: &leave_data,
            role,
        };
        tokio::runtime::Handle::current().block_on(async {
            match &deploy {
                Some(deploy) => applier.rehearse_deploy(deploy).await,
                None => applier.check_rollback(&rollback).await,
            }
        })
    };
    // Planning a large stack would block a thread of the runtime for too long.
    let checked = shoal_node_spawn::spawn_blocking(checked)
        .await
        .map_err(Error::internal)?;
    let requests = checked.map_err(|error| {
        let message = api::message(&error);
        match &error {
            _ if api::is_denied(&error) => Error::forbidden(message),
            _ if api::is_transient(&error) => Error::unavailable(message),
            _ => Error::invalid(message),
        }
    })?;
    earlier.retain(|version| requests.iter().any(|it| it.subject == version.spec.name));
    check_images(manager, state, stack, &earlier, &live).await?;
    Ok(requests)
}

/// A revision's images can be removed by force, or lost with their nodes.
async fn check_images(
    manager: &Manager,
    state: &State,
    stack: &str,
    written: &[ServiceVersion],
    live: &[Live],
) -> Result<()> {
    let mut needed = Vec::new();
    for version in written {
        let name = &version.spec.name;
        let deployed = live.iter().find(|now| now.name() == name).map(Live::version);
        let own = images::revived(version, deployed.as_ref()).into_iter();
        needed.extend(own.map(|image| (name, image)));
    }
    let mut searches = Vec::new();
    for (_, image) in &needed {
        searches.push(lookup::search(&manager.images, &image.ids));
    }
    let results = join_all(searches).await;
    let (mut lines, mut silent) = (String::new(), BTreeSet::new());
    for ((service, image), result) in needed.iter().zip(results) {
        if let Err(nodes) = result {
            lines += &format!("\n  {service}: no node has {}", image.name);
            silent.extend(nodes);
        }
    }
    if lines.is_empty() {
        return Ok(());
    }
    lines += "\nDeploy the earlier version of the project, or choose another revision with --to";
    let silent = silent.iter().filter_map(|id| state.node(id)).take(LISTED_MAX);
    let silent = Vec::from_iter(silent.map(|node| node.display_name())).join(", ");
    if !silent.is_empty() {
        lines += &format!("\nOr try again when these nodes respond, which may have a copy: {silent}");
    }
    Err(Error::invalid(format!(
        "stack {stack} cannot be rolled back, and nothing was changed:{lines}"
    )))
}

/// A revision does not keep a user from removing a network, a secret or a config.
fn check_references(state: &State, stack: &str, target: &Target, live: &[Live]) -> Result<()> {
    for spec in target.services.iter().map(|version| &version.spec) {
        if live.iter().any(|now| now.service.spec == *spec) {
            continue;
        }
        let is_removed = |id: &str| {
            id != "none"
                && state
                    .network(&NetworkId::new(id))
                    .is_none_or(|it| it.is_deleted())
        };
        let why = match validate::references(state, &spec.task_template) {
            Err(why) => why.to_string(),
            Ok(())
                if spec
                    .task_template
                    .networks
                    .iter()
                    .any(|it| is_removed(&it.target)) =>
            {
                "one of its networks was removed".into()
            }
            Ok(()) => continue,
        };
        return Err(Error::invalid(format!(
            "stack {stack} cannot be rolled back, and nothing was changed:\n  {}: {why}: deploy the earlier file",
            spec.name
        )));
    }
    Ok(())
}
