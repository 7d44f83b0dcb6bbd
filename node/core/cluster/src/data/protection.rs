//! The policy for a service's backups and standby copy. Labels set it, and it ends only on request.
//!
//! A stored spec always has the policy in effect: the labels that a change lacks are added before it is written, and `off` is
//! removed. So nodes and earlier releases need no second source.

use super::{exclusions, members};
use crate::validate;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{
    ALLOW_PARTIAL, BACKUP, BACKUP_DUMP, BACKUP_EXCLUDE, BACKUP_KEEP, BACKUP_SCHEDULE, BACKUP_SCOPE,
    BACKUP_TIMEZONE, COMPOSE, FAILOVER, FAILOVER_MAX_LOSS, MAX_FREEZE, NODE_LOSS, NODE_LOSS_LEASE,
    SHARED_PATHS, STACK_DATA_NODE, STACK_REVISION, STANDBY, STANDBY_RATE, ServiceOptions, VOLUME_AFFINITY,
    VOLUME_FOLLOW, VOLUME_GROUP, VOLUME_SHARED, is_disposable,
};
use shoal_raft_objects::ServiceSpec;
use shoal_raft_objects::service::UpdateState;
use shoal_raft_store::State;
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

/// Service label: the policy's keys that the file of `shoal stack deploy` has, with commas between them, or `none`. It lacks
/// the prefix `shoal.`, because earlier daemons warn of such labels or refuse them.
pub const DECLARED: &str = "stack.protection";
/// Service label: the [`PLACEMENT`] is that of `shoal stack deploy`, although another client has replaced the spec since.
pub(super) const INHERITED: &str = "stack.kept-placement";
pub const OFF: &str = "off";
const KINDS: [(&str, &str); 2] = [(BACKUP, "backups"), (STANDBY, "standby copies")];
/// The labels that form a group.
const PLACEMENT: [&str; 5] = [
    VOLUME_AFFINITY,
    VOLUME_GROUP,
    VOLUME_FOLLOW,
    VOLUME_SHARED,
    SHARED_PATHS,
];
/// Each key comes after those that it depends on.
const KEYS: [&str; 14] = [
    BACKUP,
    BACKUP_SCHEDULE,
    BACKUP_TIMEZONE,
    BACKUP_KEEP,
    BACKUP_DUMP,
    BACKUP_SCOPE,
    BACKUP_EXCLUDE,
    STANDBY,
    STANDBY_RATE,
    FAILOVER,
    FAILOVER_MAX_LOSS,
    NODE_LOSS_LEASE,
    MAX_FREEZE,
    ALLOW_PARTIAL,
];

/// Completes a spec that is about to be created or updated, and returns warnings. With `ends`, the user has removed the labels
/// that it lacks.
pub fn apply(
    state: &State,
    old: Option<&ServiceSpec>,
    spec: &mut ServiceSpec,
    ends: bool,
) -> Result<Vec<String>, String> {
    let is_deploy = is_earlier_deploy(spec, old);
    let mut before = match old {
        Some(old) => stored_policy(state, old),
        None => members::former(state, spec)
            .map(|member| member.policy.clone())
            .unwrap_or_default(),
    };
    if is_deploy {
        declare_all(&mut spec.labels);
    } else if revision(spec).is_some() {
        copy(&before, &mut spec.labels, DECLARED);
    }
    if let Some(newer) = members::successor(state, spec).filter(|_| !ends) {
        catch_up(&mut before, &newer.policy, &mut spec.labels);
    }
    let mut kept = Vec::new();
    if !ends && old.is_none_or(|old| old.labels.contains_key(STACK)) {
        kept = keep_undeclared(&before, &mut spec.labels);
        kept.extend(old.into_iter().flat_map(|old| keep_ties(state, old, spec)));
    }
    let is_off = turns_backups_off(state, spec);
    remove_off(&mut spec.labels, state.backup_target(&OFF.into()).is_some());
    let declared = keys_in_file(&spec.labels);
    set_declared(&mut spec.labels, declared);
    // That client would see the label as a change in each deploy.
    if is_deploy && kept.is_empty() {
        spec.labels.remove(DECLARED);
    }
    let ended = KINDS
        .iter()
        .filter(|(key, _)| before.contains_key(*key) && !spec.labels.contains_key(*key));
    let default = state.backup_targets().iter().find(|target| target.default);
    let former = members::former(state, spec).map(|member| &member.policy);
    let given_up = old
        .map(|old| &old.labels)
        .or(former)
        .map_or_else(Vec::new, |labels| {
            exclusions::warnings(labels, &spec.labels, default.map(|target| target.name.as_str()))
        });
    let default = default.filter(|_| !is_disposable(&spec.labels));
    let ended = ended.filter(|(key, _)| *key != BACKUP || default.is_none());
    let ended =
        ended.map(|(key, what)| format!("its {what} end, because the label {key} was removed or set to off"));
    let loses_label = is_off || (before.contains_key(BACKUP) && !spec.labels.contains_key(BACKUP));
    let ended = ended.chain(default.filter(|_| loses_label).map(|target| {
        format!(
            "the default target {} backs up its data: to end that, set shoal.data=disposable",
            target.name
        )
    }));
    Ok(check_kept(old, spec, kept)?
        .into_iter()
        .chain(ended)
        .chain(given_up)
        .collect())
}

/// Gives a stopped service that is started the labels that it has got under another name since. A conflict prevents no start.
pub(crate) fn resume(state: &State, spec: &mut ServiceSpec) {
    let mut next = spec.clone();
    if members::successor(state, spec).is_some() && apply(state, Some(spec), &mut next, false).is_ok() {
        *spec = next;
    }
}

/// Adds the `newer` policy of a service's other name to its policy `before`, and drops the `labels` that this outdates.
fn catch_up(before: &mut Labels, newer: &Labels, labels: &mut Labels) {
    let (in_file, is_compose) = (keys_in_file(labels), ServiceOptions::of(labels).compose);
    let mut declared = keys_in_file(before);
    declared.retain(|key| !newer.contains_key(*key) || keys_in_file(newer).contains(key));
    for key in KEYS {
        let Some(value) = newer.get(key) else { continue };
        let old = before.insert(key.into(), value.clone());
        if is_compose && !in_file.contains(&key) && labels.get(key) == old.as_ref() {
            labels.remove(key);
        }
    }
    set_declared(before, declared);
}

/// Completes a spec of `shoal stack deploy` as [`apply`] will, so that the plan shows no change that does not happen.
pub fn deploy(old: Option<&ServiceSpec>, spec: &mut ServiceSpec) -> Result<Option<String>, String> {
    let given = policy(&as_stored(old, spec).labels);
    set_declared(
        &mut spec.labels,
        KEYS.into_iter().filter(|key| given.contains_key(*key)).collect(),
    );
    let before = old.map(|old| policy(&old.labels)).unwrap_or_default();
    let kept = keep_undeclared(&before, &mut spec.labels);
    let declared = keys_in_file(&spec.labels);
    set_declared(&mut spec.labels, declared);
    check_kept(old, &as_stored(old, spec), kept)
}

/// The stored `spec` with [`DECLARED`], if a deploy by 0.4.0 wrote it: all labels of such a spec come from the file. After a
/// later update or a rollback their origin is unknown, and they count as undeclared.
pub fn with_declared(
    spec: &ServiceSpec,
    previous: Option<&ServiceSpec>,
    was_rolled_back: bool,
) -> ServiceSpec {
    let mut spec = spec.clone();
    if !was_rolled_back && is_earlier_deploy(&spec, previous) {
        declare_all(&mut spec.labels);
    }
    spec
}

fn stored_policy(state: &State, old: &ServiceSpec) -> Labels {
    use UpdateState::*;
    let Some(service) = state.service_named(&old.name) else {
        return policy(&old.labels);
    };
    let update = service.update_status.as_ref();
    let was_rolled_back = update
        .is_some_and(|update| matches!(update.state, RollbackStarted | RollbackPaused | RollbackCompleted));
    policy(&with_declared(old, service.previous_spec.as_ref(), was_rolled_back).labels)
}

fn is_earlier_deploy(spec: &ServiceSpec, previous: Option<&ServiceSpec>) -> bool {
    !spec.labels.contains_key(DECLARED) && revision(spec) > previous.and_then(revision)
}

/// The number of the `shoal stack deploy` that last wrote the spec.
fn revision(spec: &ServiceSpec) -> Option<u64> {
    spec.labels.get(STACK_REVISION)?.split_once('/')?.0.parse().ok()
}

fn declare_all(labels: &mut Labels) {
    let keys = KEYS.into_iter().filter(|key| has_effect(labels, key)).collect();
    set_declared(labels, keys);
}

/// Whether a spec, as the client sent it, has `shoal.backup=off`.
pub fn turns_backups_off(state: &State, spec: &ServiceSpec) -> bool {
    is_set(&spec.labels, BACKUP, OFF) && state.backup_target(&OFF.into()).is_none()
}

/// The spec without the protection that it turns off.
pub fn as_stored(old: Option<&ServiceSpec>, spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    remove_off(
        &mut spec.labels,
        old.is_some_and(|old| is_set(&old.labels, BACKUP, OFF)),
    );
    spec
}

/// Completes the spec that a rollback returns to. A rollback may be what ends an outage, so it is not refused: the settings
/// that would contradict the policy stay too.
pub fn roll_back(current: &ServiceSpec, previous: &mut ServiceSpec) -> Option<String> {
    let undone = exclusions::is_unscheduled(&current.labels).then_some(BACKUP_SCHEDULE);
    let kept = keep(&policy(&current.labels), &mut previous.labels, undone.as_slice());
    if !kept.is_empty() && validate::protection(previous, Some(current)).is_err() {
        for key in [VOLUME_AFFINITY, NODE_LOSS, SHARED_PATHS].into_iter().chain(KEYS) {
            previous.labels.remove(key);
            copy(&current.labels, &mut previous.labels, key);
        }
        previous.update_config.clone_from(&current.update_config);
        previous.rollback_config.clone_from(&current.rollback_config);
    }
    let excluded = exclusions::roll_back(&current.labels, &mut previous.labels);
    warning(previous, kept)
        .into_iter()
        .chain(excluded)
        .reduce(|a, b| format!("{a}; {b}"))
}

/// Gives the spec that a stack's rollback returns to the labels that tie `current` to its data. The group stays if it is the
/// service's first, or with `keeps_group`.
pub fn keep_placement(current: &ServiceSpec, previous: &mut ServiceSpec, keeps_group: bool) {
    let is_takeover = !ServiceOptions::of(&previous.labels).compose;
    for key in [COMPOSE, STACK_DATA_NODE].into_iter().chain(PLACEMENT) {
        let is_kept = match key {
            VOLUME_AFFINITY => is_set(&current.labels, key, "strict"),
            VOLUME_SHARED | SHARED_PATHS => is_takeover,
            VOLUME_GROUP | VOLUME_FOLLOW => is_takeover || keeps_group,
            _ => true,
        };
        if let Some(value) = current.labels.get(key).filter(|_| is_kept) {
            previous.labels.insert(key.into(), value.clone());
        }
    }
}

/// The labels that make up the policy.
pub(super) fn policy(labels: &Labels) -> Labels {
    let mut policy = Labels::new();
    for key in KEYS
        .into_iter()
        .filter(|key| has_effect(labels, key))
        .chain([DECLARED])
    {
        copy(labels, &mut policy, key);
    }
    policy
}

fn has_effect(labels: &Labels, key: &str) -> bool {
    match key {
        BACKUP | STANDBY => true,
        STANDBY_RATE | FAILOVER => labels.contains_key(STANDBY),
        FAILOVER_MAX_LOSS | NODE_LOSS_LEASE => is_set(labels, FAILOVER, "auto"),
        MAX_FREEZE | ALLOW_PARTIAL => is_protected(labels),
        _ => labels.contains_key(BACKUP),
    }
}

pub(super) fn is_protected(labels: &Labels) -> bool {
    KINDS.iter().any(|(key, _)| labels.contains_key(*key))
}

/// Keeps all labels but those that were removed from the file of `shoal stack deploy`.
fn keep_undeclared(before: &Labels, labels: &mut Labels) -> Vec<&'static str> {
    let (mut removed, still) = (keys_in_file(before), keys_in_file(labels));
    removed.retain(|key| ServiceOptions::of(labels).compose && !still.contains(key));
    keep(before, labels, &removed)
}

/// Returns the keys that were added.
fn keep(before: &Labels, labels: &mut Labels, except: &[&str]) -> Vec<&'static str> {
    let keys = KEYS.into_iter().filter(|key| !except.contains(key));
    keys.filter(|key| has_effect(labels, key) && copy(before, labels, key))
        .collect()
}

/// `docker stack deploy` lacks the labels that tie a service to its data and its group.
fn keep_ties(state: &State, old: &ServiceSpec, spec: &mut ServiceSpec) -> Vec<&'static str> {
    if loses_derived_affinity(old, spec) {
        spec.labels.insert(INHERITED.into(), "true".into());
    } else if !leaves_protected_group(state, old, spec) {
        return Vec::new();
    }
    PLACEMENT
        .into_iter()
        .filter(|key| copy(&old.labels, &mut spec.labels, key))
        .collect()
}

/// An update that edits the stored spec still has the mark of its origin, so a label that it lacks was removed on purpose.
fn loses_derived_affinity(old: &ServiceSpec, spec: &ServiceSpec) -> bool {
    let is_derived = |labels: &Labels| ServiceOptions::of(labels).compose || labels.contains_key(INHERITED);
    let has_data = old.labels.contains_key(VOLUME_GROUP) || spec.task_template.mounts().next().is_some();
    has_data
        && is_derived(&old.labels)
        && !is_derived(&spec.labels)
        && is_set(&old.labels, VOLUME_AFFINITY, "strict")
        && !spec.labels.contains_key(VOLUME_AFFINITY)
}

/// A group is protected as a whole.
fn leaves_protected_group(state: &State, old: &ServiceSpec, spec: &ServiceSpec) -> bool {
    let (group, new) = (old.labels.get(VOLUME_GROUP), ServiceOptions::of(&spec.labels));
    let mut all = state.services().iter().map(|service| &service.spec.labels);
    let is_dropped = group.is_some() && new.group.is_none() && !new.compose;
    is_dropped && all.any(|labels| labels.get(VOLUME_GROUP) == group && is_protected(labels))
}

/// Removes each label with the value `off`, and its options. A backup target may have that name.
fn remove_off(labels: &mut Labels, is_target: bool) {
    let before = policy(labels);
    for key in KEYS {
        let is_off = is_set(labels, key, OFF) && (key == STANDBY || (key == BACKUP && !is_target));
        let has_other_use =
            key == BACKUP_EXCLUDE || (key == NODE_LOSS_LEASE && is_set(labels, NODE_LOSS, "at-most-once"));
        if is_off || (before.contains_key(key) && !has_effect(labels, key) && !has_other_use) {
            labels.remove(key);
        }
    }
}

fn keys_in_file(labels: &Labels) -> Vec<&'static str> {
    let listed = labels.get(DECLARED).map_or("", String::as_str);
    KEYS.into_iter()
        .filter(|key| listed.split(',').any(|own| own == *key))
        .collect()
}

fn set_declared(labels: &mut Labels, mut keys: Vec<&str>) {
    keys.retain(|key| labels.contains_key(*key));
    match keys.is_empty() {
        true if is_protected(labels) && ServiceOptions::of(labels).compose => {
            labels.insert(DECLARED.into(), "none".into())
        }
        true => labels.remove(DECLARED),
        false => labels.insert(DECLARED.into(), keys.join(",")),
    };
}

/// An error about a label that the user did not send has to say where it comes from.
fn check_kept(
    old: Option<&ServiceSpec>,
    spec: &ServiceSpec,
    kept: Vec<&str>,
) -> Result<Option<String>, String> {
    let check = |warning: String| match validate::protection(spec, old) {
        Ok(()) => Ok(warning),
        Err(why) => Err(format!("{why}; {warning}")),
    };
    warning(spec, kept).map(check).transpose()
}

/// It has no values: a dump command may hold a password.
fn warning(spec: &ServiceSpec, mut kept: Vec<&str>) -> Option<String> {
    kept.retain(|key| spec.labels.contains_key(*key));
    let kinds = KINDS.iter().filter(|(key, _)| kept.contains(key));
    let off: Vec<String> = kinds.map(|(key, _)| format!("{key}={OFF}")).collect();
    let remedy = match off.is_empty() {
        true => format!(
            "to remove one, use `shoal service update --label-rm {} {}`",
            kept.first()?,
            spec.name
        ),
        false => format!("to end the protection, set {}", off.join(" and ")),
    };
    Some(format!(
        "the labels that protect its data are kept, although this version lacks them ({}): {remedy}",
        kept.join(", ")
    ))
}

/// Returns whether the label was added. One that `to` has stays as it is.
fn copy(from: &Labels, to: &mut Labels, key: &str) -> bool {
    let value = from.get(key).filter(|_| !to.contains_key(key));
    to.extend(value.map(|value| (key.to_owned(), value.clone())));
    value.is_some()
}

fn is_set(labels: &Labels, key: &str, value: &str) -> bool {
    labels.get(key).is_some_and(|own| own == value)
}
