//! Changes of stored objects as events.

use super::node::{availability, role, state};
use shoal_api_types::event::STACK;
use shoal_raft_consensus::State;
use shoal_raft_objects::{Event, Network, Node, Object, Service};
use std::collections::BTreeMap;

/// The type, the action and the attributes of an event.
type Description = (&'static str, &'static str, BTreeMap<String, String>);

/// Describes a change as Docker does, but for the attribute [`STACK`] and a node's health. None if Docker has no event for it.
pub(crate) fn describe(event: &Event) -> Option<Description> {
    let mut action = action(event);
    let (kind, mut attributes) = match (event, event.object()) {
        (
            Event::Updated {
                old: Object::Node(old),
                ..
            },
            Object::Node(new),
        ) => ("node", node_change(old, new)?),
        (_, Object::Node(node)) => ("node", named(node.display_name())),
        (
            Event::Updated {
                old: Object::Service(old),
                ..
            },
            Object::Service(new),
        ) => ("service", service_change(old, new)?),
        (_, Object::Service(service)) => ("service", named(&service.spec.name)),
        (_, Object::Secret(secret)) => ("secret", named(&secret.spec.annotations.name)),
        (_, Object::Config(config)) => ("config", named(&config.spec.annotations.name)),
        // Told of when the user deleted it.
        (Event::Deleted(_), Object::Network(network)) if network.is_deleted() => return None,
        (
            Event::Updated {
                old: Object::Network(old),
                ..
            },
            Object::Network(network),
        ) if network.is_deleted() => {
            action = "remove";
            ("network", network_attributes(old))
        }
        (_, Object::Network(network)) => ("network", network_attributes(network)),
        (_, Object::Task(_) | Object::Cluster(_) | Object::Volume(_) | Object::Webhook(_)) => return None,
        (
            _,
            Object::Standby(_)
            | Object::BackupTarget(_)
            | Object::BackupSource(_)
            | Object::Ingress(_)
            | Object::Certificate(_)
            | Object::Proxy(_)
            | Object::Revision(_),
        ) => return None,
    };
    add_stack(&mut attributes, event.object());
    Some((kind, action, attributes))
}

/// Describes a change of a service's task. None for other objects, and for the managers' own bookkeeping.
pub(crate) fn describe_task(event: &Event) -> Option<Description> {
    let Object::Task(task) = event.object() else {
        return None;
    };
    let is_unchanged = matches!(event, Event::Updated { old: Object::Task(old), .. }
        if old.status == task.status && old.desired == task.desired && old.node_id == task.node_id);
    if is_unchanged || task.attached.is_some() {
        return None;
    }
    let attributes = [
        ("name", task.name()),
        ("service.id", task.service_id.to_string()),
        ("service.name", task.service.name.clone()),
        ("node.id", task.node_id.to_string()),
        ("slot", super::task::slot(task).to_string()),
        ("state", task.status.state.name().to_owned()),
        ("desiredstate", task.desired.name().to_owned()),
    ];
    let mut attributes = BTreeMap::from(attributes.map(|(key, value)| (key.to_owned(), value)));
    add_stack(&mut attributes, event.object());
    Some(("task", action(event), attributes))
}

/// Describes the promotion of a standby copy as an event of its service. Also returns the service's id.
pub(crate) fn describe_promotion(state: &State, event: &Event) -> Option<(String, Description)> {
    let (
        Event::Updated {
            old: Object::Standby(old),
            ..
        },
        Object::Standby(new),
    ) = (event, event.object())
    else {
        return None;
    };
    let promotion = new
        .last_promotion
        .as_ref()
        .filter(|_| old.last_promotion != new.last_promotion)?;
    let (name, slot) = new.members.first()?;
    let service = state.service_named(name)?;
    let attributes = [
        ("name", name.clone()),
        ("slot", slot.to_string()),
        ("node.old", old.owner.to_string()),
        ("node.new", new.owner.to_string()),
        ("automatic", promotion.automatic.to_string()),
    ];
    let mut attributes = BTreeMap::from(attributes.map(|(key, value)| (key.to_owned(), value)));
    add_stack(&mut attributes, &Object::Service(service.clone()));
    Some((service.id.to_string(), ("service", "promote", attributes)))
}

fn action(event: &Event) -> &'static str {
    match event {
        Event::Created(_) => "create",
        Event::Updated { .. } => "update",
        Event::Deleted(_) => "remove",
    }
}

fn add_stack(attributes: &mut BTreeMap<String, String>, object: &Object) {
    let stack = match object {
        Object::Service(service) => service.spec.labels.get(STACK),
        Object::Task(task) => task.service.labels.get(STACK),
        Object::Secret(secret) => secret.spec.annotations.labels.get(STACK),
        Object::Config(config) => config.spec.annotations.labels.get(STACK),
        Object::Network(network) => network.spec.annotations.labels.get(STACK),
        _ => None,
    };
    attributes.extend(stack.map(|stack| (STACK.to_owned(), stack.clone())));
}

fn network_attributes(network: &Network) -> BTreeMap<String, String> {
    let mut attributes = named(&network.spec.annotations.name);
    attributes.insert("type".to_owned(), network.spec.driver.clone());
    attributes
}

fn named(name: &str) -> BTreeMap<String, String> {
    [("name".to_owned(), name.to_owned())].into()
}

/// What of a node's change a user would call one; nothing for a new certificate or description.
fn node_change(old: &Node, new: &Node) -> Option<BTreeMap<String, String>> {
    let mut attributes = named(new.display_name());
    let mut changed = old.spec != new.spec;
    let hold = |node: &Node| node.hold().map_or("none", |hold| hold.reason.name());
    let in_service = |node: &Node| if node.is_in_service() { "true" } else { "false" };
    let (had, has) = (conditions(old), conditions(new));
    let pairs = [
        (
            "availability",
            availability(old.spec.availability),
            availability(new.spec.availability),
        ),
        ("role", role(old.spec.role), role(new.spec.role)),
        ("state", state(old.status.state), state(new.status.state)),
        ("hold", hold(old), hold(new)),
        ("inservice", in_service(old), in_service(new)),
        ("conditions", had.as_str(), has.as_str()),
    ];
    for (key, old, new) in pairs {
        if old != new {
            attributes.insert(format!("{key}.old"), old.to_owned());
            attributes.insert(format!("{key}.new"), new.to_owned());
            changed = true;
        }
    }
    changed.then_some(attributes)
}

fn conditions(node: &Node) -> String {
    let names: Vec<_> = node
        .description
        .conditions
        .iter()
        .map(|c| c.kind.name())
        .collect();
    if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(",")
    }
}

fn service_change(old: &Service, new: &Service) -> Option<BTreeMap<String, String>> {
    let mut attributes = named(&new.spec.name);
    let mut changed = old.spec != new.spec;
    if let (Some(old), Some(new)) = (replicas(old), replicas(new))
        && old != new
    {
        attributes.insert("replicas.old".into(), old.to_string());
        attributes.insert("replicas.new".into(), new.to_string());
    }
    let progress = |s: &Service| s.update_status.as_ref().map(|u| u.state);
    if progress(old) != progress(new)
        && let Some(now) = super::service::update_state(new)
    {
        if let Some(before) = super::service::update_state(old) {
            attributes.insert("updatestate.old".into(), before.to_owned());
        }
        attributes.insert("updatestate.new".into(), now.to_owned());
        changed = true;
    }
    changed.then_some(attributes)
}

fn replicas(service: &Service) -> Option<u64> {
    service.spec.mode.replicated.as_ref().and_then(|r| r.replicas)
}
