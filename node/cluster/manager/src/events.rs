//! The swarm's events for one listener, read from the changes that Raft keeps for its watchers.
//!
//! A listener holds only a log index. So nothing is done or stored while there is none, a slow one queues nothing, and
//! it can continue on any other manager without a gap or a repetition.

use crate::convert::event::{describe, describe_promotion, describe_task};
use crate::manager::Manager;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use shoal_api_types::Timestamp;
use shoal_api_types::event::{EventActor, EventMessage};
use shoal_api_wire::engines::{EventBatch, WatchEventsRequest};
use shoal_raft_consensus::{Change, State};
use shoal_raft_objects::Event;
use std::time::SystemTime;
use tonic::Status;

const LAGGED: &str =
    "some of the swarm's events are gone: this client read too slowly, or its node was cut off too long";

/// An empty batch, then one for each change until this manager stops. Batches without events keep the listener's
/// index recent enough to continue from.
pub fn watch_events(
    manager: &Manager,
    request: WatchEventsRequest,
) -> BoxStream<'static, Result<EventBatch, Status>> {
    let WatchEventsRequest { from, tasks } = request;
    let (_, mut watcher) = manager.ledger.consensus().watch();
    if let Some(from) = from {
        watcher.seek(from);
    }
    let ledger = manager.ledger.clone();
    let first = batch(&ledger.state(), watcher.position(), &[], tasks);
    let changes = stream::unfold((watcher, ledger), move |(mut watcher, ledger)| async move {
        let next = match watcher.next().await? {
            Change::Events { index, events } => batch(&ledger.state(), index + 1, &events, tasks),
            Change::Lagged(_) => Err(Status::out_of_range(LAGGED)),
        };
        Some((next, (watcher, ledger)))
    });
    let stopped = manager.stop.clone().cancelled_owned();
    stream::iter([first]).chain(changes).take_until(stopped).boxed()
}

fn batch(state: &State, next: u64, events: &[Event], tasks: bool) -> Result<EventBatch, Status> {
    let now = Timestamp::from(SystemTime::now());
    let message = |event: &Event| {
        let description = match describe(event) {
            None if tasks => describe_task(event),
            description => description,
        };
        let (id, (kind, action, attributes)) = match description {
            Some(description) => (event.object().id().to_owned(), description),
            None => describe_promotion(state, event)?,
        };
        Some(EventMessage {
            kind: kind.into(),
            action: action.into(),
            actor: EventActor {
                id,
                attributes: attributes.into(),
            },
            scope: "swarm".into(),
            time: now.seconds,
            time_nano: i64::try_from(now.unix_nanos()).unwrap_or(0),
            ..EventMessage::default()
        })
    };
    let messages: Vec<_> = events.iter().filter_map(message).collect();
    let events = serde_json::to_vec(&messages).map_err(|error| Status::internal(error.to_string()))?;
    Ok(EventBatch {
        next,
        events: events.into(),
    })
}
