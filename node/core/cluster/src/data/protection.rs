//! The policy for a service's backups and standby copy. Labels set it, and it ends only on request.
//!
//! A stored spec always has the policy in effect: the labels that a change lacks are added before it is written, and `off` is
//! removed. So nodes and earlier releases need no second source.

use super::members;
use crate::validate;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{
    ALLOW_PARTIAL, BACKUP, BACKUP_DUMP, BACKUP_KEEP, BACKUP_SCHEDULE, BACKUP_TIMEZONE, FAILOVER,
    FAILOVER_MAX_LOSS, MAX_FREEZE, NODE_LOSS, NODE_LOSS_LEASE, SHARED_PATHS, STANDBY, STANDBY_RATE,
    ServiceOptions, VOLUME_AFFINITY, VOLUME_FOLLOW, VOLUME_GROUP, VOLUME_SHARED,
};
use shoal_raft_objects::ServiceSpec;
use shoal_raft_store::State;
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

/// Service label: the policy's keys that the file of `shoal stack deploy` has, with commas between them. It lacks the prefix
/// `shoal.`, because earlier daemons warn of such labels or refuse them.
pub const DECLARED: &str = "stack.protection";
const OFF: &str = "off";
const KINDS: [(&str, &str); 2] = [(BACKUP, "backups"), (STANDBY, "standby copies")];
/// Each key comes after those that it depends on.
const KEYS: [&str; 12] = [
    BACKUP,
    BACKUP_SCHEDULE,
    BACKUP_TIMEZONE,
    BACKUP_KEEP,
    BACKUP_DUMP,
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
    let before = match old {
        Some(old) => policy(&old.labels),
        None => members::former(state, spec)
            .map(|member| member.policy.clone())
            .unwrap_or_default(),
    };
    let mut kept = Vec::new();
    if !ends && old.is_none_or(|old| old.labels.contains_key(STACK)) {
        kept = keep_undeclared(&before, &mut spec.labels);
        kept.extend(old.into_iter().flat_map(|old| keep_group(state, old, spec)));
    }
    remove_off(&mut spec.labels, state.backup_target(&OFF.into()).is_some());
    let declared = keys_in_file(&spec.labels);
    set_declared(&mut spec.labels, declared);
    let ended = KINDS
        .iter()
        .filter(|(key, _)| before.contains_key(*key) && !spec.labels.contains_key(*key));
    let ended =
        ended.map(|(key, what)| format!("its {what} end, because the label {key} was removed or set to off"));
    Ok(check_kept(old, spec, kept)?.into_iter().chain(ended).collect())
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
    check_kept(old, &as_stored(old, spec), kept)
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
    let kept = keep(&policy(&current.labels), &mut previous.labels, &[]);
    if !kept.is_empty() && validate::protection(previous, Some(current)).is_err() {
        for key in [VOLUME_AFFINITY, NODE_LOSS, SHARED_PATHS].into_iter().chain(KEYS) {
            previous.labels.remove(key);
            copy(&current.labels, &mut previous.labels, key);
        }
        previous.update_config.clone_from(&current.update_config);
        previous.rollback_config.clone_from(&current.rollback_config);
    }
    warning(previous, kept)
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

fn is_protected(labels: &Labels) -> bool {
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

/// A group is protected as a whole, and `docker stack deploy` lacks the labels that form it.
fn keep_group(state: &State, old: &ServiceSpec, spec: &mut ServiceSpec) -> Vec<&'static str> {
    let (group, new) = (old.labels.get(VOLUME_GROUP), ServiceOptions::of(&spec.labels));
    let mut all = state.services().iter().map(|service| &service.spec.labels);
    let is_dropped = group.is_some() && new.group.is_none() && !new.compose;
    if !is_dropped || !all.any(|labels| labels.get(VOLUME_GROUP) == group && is_protected(labels)) {
        return Vec::new();
    }
    let keys = [
        VOLUME_AFFINITY,
        VOLUME_GROUP,
        VOLUME_FOLLOW,
        VOLUME_SHARED,
        SHARED_PATHS,
    ];
    keys.into_iter()
        .filter(|key| copy(&old.labels, &mut spec.labels, key))
        .collect()
}

/// Removes each label with the value `off`, and its options. A backup target may have that name.
fn remove_off(labels: &mut Labels, is_target: bool) {
    let before = policy(labels);
    for key in KEYS {
        let is_off = is_set(labels, key, OFF) && (key == STANDBY || (key == BACKUP && !is_target));
        let has_other_use = key == NODE_LOSS_LEASE && is_set(labels, NODE_LOSS, "at-most-once");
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
