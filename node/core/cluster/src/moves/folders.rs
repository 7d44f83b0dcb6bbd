//! Which host folders and files a move copies. Each keeps its path, so no spec changes, and its original stays as an outdated copy.

use crate::data::Member;
use crate::volumes::{pins, records};
use shoal_api_types::labels::{SHARED_PATHS, VOLUME_GROUP};
use shoal_raft_objects::{CopyState, FeatureLevel, MovedVolume, Node, ReplicaMove};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::path::Path;

pub(super) fn is_path(volume: &MovedVolume) -> bool {
    volume.source.starts_with('/')
}

/// The outermost other folder of the move that contains this one, and whose passes therefore copy it.
pub fn enclosing<'a>(moving: &'a ReplicaMove, volume: &MovedVolume) -> Option<&'a MovedVolume> {
    let mut others = moving
        .volumes
        .iter()
        .filter(|other| is_path(other) && *other != volume);
    others.find(|other| Path::new(&volume.source).starts_with(&other.source))
}

/// Adds the host paths with data to what the move copies. A folder precedes those inside it.
pub(super) fn include(
    state: &State,
    group: &[&Member],
    source: &Node,
    [copied, uncopied]: [&mut Vec<MovedVolume>; 2],
) {
    let paths: Vec<String> = group
        .iter()
        .flat_map(|member| member.host_paths(state, source))
        .collect();
    copied.extend(uncopied.extract_if(.., |volume| paths.contains(&volume.source)));
}

/// The recorded data inside a folder, which moves with it.
pub(super) fn inside(state: &State, folder: &str, source: &Node) -> Vec<MovedVolume> {
    let prefix = format!("{folder}/");
    let all = state.volumes().with_prefix(&prefix);
    let own = all.filter(|copy| copy.node == source.id && copy.state == CopyState::Current);
    own.map(|copy| MovedVolume {
        source: copy.name.clone(),
        target: copy.name.clone(),
    })
    .collect()
}

/// Refuses a member with a host path that cannot be copied.
pub(super) fn check_source(state: &State, member: &Member, source: &Node) -> Result<(), String> {
    for path in member.host_paths(state, source) {
        // Only a group follows the record. Any other service could return to the original.
        if !member.uses(&path, source) {
            let name = &member.service.spec.name;
            return Err(format!(
                "the bind mount of {path} is not copied, because nothing ties the service to it: run `shoal service update \
                 --label-add {VOLUME_GROUP}={name} {name}` first, list it in {SHARED_PATHS} if all nodes see its files, or use \
                 --force to move without its data"
            ));
        }
    }
    Ok(())
}

/// Refuses a group with a constraint for a path that is used in place. Only the user knows whether it has another purpose.
pub(super) fn check_unpinned(group: &[&Member], source: &Node) -> Result<(), String> {
    let commands: BTreeSet<String> = group
        .iter()
        .filter_map(|member| pins::release_command(&member.service, &source.id))
        .collect();
    match commands.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "a constraint ties it to {}, as a deploy adds for a path that is used in place: run {}, and repeat this command. \
             A move copies the writable paths; copy any read-only ones to the target yourself",
            source.display_name(),
            Vec::from_iter(commands).join(" and ")
        )),
    }
}

/// A move overwrites no files. The target checks that too, and sets aside only what an earlier move has left.
pub(super) fn check_nodes(state: &State, path: &str, source: &Node, target: &Node) -> Result<(), String> {
    let (here, there) = (source.display_name(), target.display_name());
    if let Some(old) = [source, target]
        .iter()
        .find(|node| node.description.feature_level() < FeatureLevel::V8)
    {
        return Err(format!(
            "the bind mount of {path} is not copied by the release on {}: upgrade it, or use --force to move without its data",
            old.display_name()
        ));
    }
    if records::get(state, path, &source.id).is_some_and(|copy| copy.missing) {
        return Err(format!(
            "host path {path} is missing on {here}: see `shoal status`"
        ));
    }
    match records::get(state, path, &target.id).map(|copy| copy.state) {
        Some(CopyState::Current | CopyState::Found | CopyState::External) => Err(format!(
            "host path {path} has other files, and a move overwrites none: rename it on {there} first, or use --force to run \
             with those files in place of the ones on {here}"
        )),
        _ => Ok(()),
    }
}
