//! Tells sessions, and the engine's event stream, what has changed.

use super::sessions::{News, Sessions};
use super::tally::Tally;
use crate::convert::event::{describe, describe_promotion};
use crate::host::Events;
use shoal_node_core_cluster::concern::{self, Concern};
use shoal_node_core_cluster::mesh;
use shoal_node_core_cluster::moves;
use shoal_raft_consensus::{Change, Watcher};
use shoal_raft_objects::Object;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Follows `watcher` until this manager stops.
pub(crate) async fn run(
    mut watcher: Watcher,
    sessions: Arc<Sessions>,
    events: Arc<dyn Events>,
    tally: Arc<Tally>,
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
                tally.prune(&view);
                continue;
            };
            for event in happened.iter() {
                tally.observe(&view, event);
                news.concerns.push(concern::of(&view, event));
                news.awaited |= concern::is_awaited(event);
                news.overview |= matches!(event.object(), Object::Node(_));
                everything |= matches!(event.object(), Object::Cluster(_)) && !moves::is_progress(event);
                if let Some((id, (kind, action, attributes))) = describe_promotion(&view, event) {
                    events.emit(kind, action, &id, attributes);
                }
                if let Some((kind, action, attributes)) = describe(event) {
                    events.emit(kind, action, event.object().id(), attributes);
                }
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
