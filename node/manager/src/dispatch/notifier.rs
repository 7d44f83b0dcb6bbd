//! Tells sessions, and the engine's event stream, what has changed.

use super::sessions::{News, Sessions};
use crate::convert::node::{availability, role, state};
use crate::host::Events;
use shoal_node_core_cluster::concern::{self, Concern};
use shoal_node_core_cluster::mesh;
use shoal_raft_consensus::{Change, Watcher};
use shoal_raft_objects::{Event, Network, Node, Object, Service};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Follows `watcher` until this manager stops.
pub(crate) async fn run(
    mut watcher: Watcher,
    sessions: Arc<Sessions>,
    events: Arc<dyn Events>,
    cluster_changed: Arc<Notify>,
    stop: CancellationToken,
) {
    let mut full_mesh = None;
    while stop.run_until_cancelled(watcher.changed()).await == Some(true) {
        let (view, changes) = watcher.drain();
        let mut news = News {
            index: view.applied(),
            ..News::default()
        };
        let is_full = mesh::is_full(&view);
        let mut everything = full_mesh.replace(is_full) != Some(is_full);
        for change in changes {
            let Change::Events { events: happened, .. } = change else {
                everything = true;
                continue;
            };
            for event in happened.iter() {
                news.concerns.push(concern::of(&view, event));
                news.awaited |= concern::is_awaited(event);
                news.overview |= matches!(event.object(), Object::Node(_));
                everything |= matches!(event.object(), Object::Cluster(_));
                emit(events.as_ref(), event);
            }
        }
        if everything {
            news.concerns = vec![Concern::All];
            (news.awaited, news.overview) = (true, true);
            cluster_changed.notify_one();
        }
        sessions.publish(&news);
    }
}

fn emit(events: &dyn Events, event: &Event) {
    let mut action = match event {
        Event::Created(_) => "create",
        Event::Updated { .. } => "update",
        Event::Deleted(_) => "remove",
    };
    let (kind, attributes) = match (event, event.object()) {
        (
            Event::Updated {
                old: Object::Node(old),
                ..
            },
            Object::Node(new),
        ) => match node_change(old, new) {
            Some(attributes) => ("node", attributes),
            None => return,
        },
        (_, Object::Node(node)) => ("node", named(node.display_name())),
        (
            Event::Updated {
                old: Object::Service(old),
                ..
            },
            Object::Service(new),
        ) => match service_change(old, new) {
            Some(attributes) => ("service", attributes),
            None => return,
        },
        (_, Object::Service(service)) => ("service", named(&service.spec.name)),
        (_, Object::Secret(secret)) => ("secret", named(&secret.spec.annotations.name)),
        (_, Object::Config(config)) => ("config", named(&config.spec.annotations.name)),
        // Told of when the user deleted it.
        (Event::Deleted(_), Object::Network(network)) if network.is_deleted() => return,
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
        (_, Object::Task(_) | Object::Cluster(_)) => return,
    };
    events.emit(kind, action, event.object().id(), attributes);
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
    let pairs = [
        (
            "availability",
            availability(old.spec.availability),
            availability(new.spec.availability),
        ),
        ("role", role(old.spec.role), role(new.spec.role)),
        ("state", state(old.status.state), state(new.status.state)),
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
        && let Some(now) = crate::convert::service::update_state(new)
    {
        if let Some(before) = crate::convert::service::update_state(old) {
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
