//! What a revision changed: the lines of `stack diff`, without the values that it or the viewer's role hides.
//!
//! They are stored with the revision, because a failed one keeps no specs. So they hold no secret, and are the same for every role.

use crate::diff::{self, Change, NONE};
use crate::{Cluster, Step};
use shoal_api_types::swarm::{Difference, Differences, ServiceSpec};
use shoal_node_core_access::as_viewers_see;
use shoal_raft_objects::image_of;

/// With the request and the services, they must fit in one entry of the log.
const LISTED_MAX: usize = 200;
/// In bytes, of a field's name and of a value.
const TEXT_MAX: usize = 200;

pub fn add_step(all: &mut Differences, step: &Step<'_>, cluster: &Cluster) {
    match step.deployed {
        Some(old) => add_changes(all, &step.changes, [&old.spec, &step.spec], cluster),
        None => add(all, None, Some(&step.spec)),
    }
}

/// For stored specs, of which a created or a removed service has one. Networks keep their ids until [`name_networks`].
pub fn add(all: &mut Differences, old: Option<&ServiceSpec>, new: Option<&ServiceSpec>) {
    if let Some((old, new)) = old.zip(new) {
        let cluster = Cluster::default();
        add_changes(all, &diff::changes(old, new, &cluster), [old, new], &cluster);
    } else if let Some(spec) = old.or(new) {
        let values = [old, new].map(|spec| match spec {
            Some(spec) => diff::plain(image_of(&spec.task_template)),
            None => NONE.into(),
        });
        push(all, &spec.name, "Service", values);
    }
}

pub fn name_networks(all: &mut Differences, name_of: impl Fn(&str) -> Option<String>) {
    for Difference { field, .. } in &mut all.listed {
        if let Some(name) = field.strip_prefix("Networks.").and_then(&name_of) {
            *field = format!("Networks.{name}");
        }
    }
}

fn add_changes(all: &mut Differences, changes: &[Change], specs: [&ServiceSpec; 2], cluster: &Cluster) {
    if all.listed.len() >= LISTED_MAX {
        all.omitted += changes.len() as u64;
        return;
    }
    let visible = specs.map(|spec| diff::fields(&as_viewers_see(spec), cluster));
    for change in changes {
        push(all, &specs[1].name, &change.name(), change.values_in(&visible));
    }
}

fn push(all: &mut Differences, service: &str, field: &str, [old, new]: [String; 2]) {
    match all.listed.len() < LISTED_MAX {
        true => all.listed.push(Difference {
            service: service.into(),
            field: printable(field),
            old: printable(&old),
            new: printable(&new),
        }),
        false => all.omitted += 1,
    }
}

/// One user's text reaches another's terminal.
fn printable(text: &str) -> String {
    let mut text = text.replace(char::is_control, " ");
    if let Some((end, _)) = text.char_indices().find(|(at, c)| at + c.len_utf8() > TEXT_MAX) {
        text.replace_range(end.., "…");
    }
    text
}
