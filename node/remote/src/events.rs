//! `docker events --filter node=…`: the events about these nodes, as in Docker, and those that happen on them.

use crate::client::{Client, filters_value, json_lines, time_value};
use crate::selection::Selection;
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::Method;
use shoal_api_backend::{BoxStream, Engines, Error, Events, Result, System};
use shoal_api_types::Timestamp;
use shoal_api_types::event::{EventActor, EventMessage};
use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

type EventStream = BoxStream<Result<EventMessage>>;

/// Between attempts to reach a node again.
const PAUSE: Duration = Duration::from_secs(2);
const UNREACHABLE: &str = "unreachable";

pub(crate) async fn events(
    engines: &Arc<dyn Engines>,
    system: &dyn System,
    options: Events,
) -> Result<EventStream> {
    let mut on_nodes = options.clone();
    let selection = match Selection::take(engines, &mut on_nodes.filters).await {
        Ok(selection) => selection,
        Err(error) if options.filters.matches("node", "all") => return Err(error),
        // Docker's filter also takes the beginning of a name, and a node that has not joined yet.
        Err(_) => return system.events(options).await,
    };
    let own = system
        .events(if selection.all { on_nodes.clone() } else { options })
        .await?;
    let mut streams: Vec<EventStream> = vec![Box::pin(own.try_filter(|event| ready(event.scope != "local")))];
    if on_nodes.filters.matches("scope", "local") {
        // Every manager has the cluster's events: they would come once from each.
        on_nodes.filters.0.insert("scope".into(), ["local".into()].into());
        let followed = selection
            .clients
            .into_iter()
            .map(|client| Follower::start(client, on_nodes.clone()));
        streams.extend(join_all(followed).await);
    }
    Ok(Box::pin(stream::select_all(streams)))
}

/// One node's events. After an outage it goes on behind the last one, as far as the node still has them.
struct Follower {
    client: Client,
    options: Events,
    events: EventStream,
    failed: bool,
}

impl Follower {
    /// Subscribed when it returns, if the node answers.
    async fn start(client: Client, options: Events) -> EventStream {
        let mut follower = Follower {
            client,
            options,
            events: Box::pin(stream::empty()),
            failed: false,
        };
        let began = SystemTime::now().into();
        follower.subscribe().await;
        follower.options.since.get_or_insert(began);
        Box::pin(stream::unfold(follower, |mut follower| async move {
            let mut event = follower.next().await?;
            let (attributes, node) = (&mut event.actor.attributes, &follower.client.node);
            attributes.insert("node.id", node.id.clone());
            attributes.insert("node.name", node.name.clone());
            Some((Ok(event), follower))
        }))
    }

    async fn subscribe(&mut self) {
        let Events {
            since,
            until,
            filters,
        } = &self.options;
        let path = format!(
            "/events?since={}&until={}&filters={}",
            time_value(*since),
            time_value(*until),
            filters_value(filters)
        );
        self.events = match self.client.call(Method::GET, &path).await {
            Ok(body) => {
                self.failed = false;
                json_lines(body)
            }
            Err(error) => Box::pin(stream::iter([Err(error)])),
        };
    }

    async fn next(&mut self) -> Option<EventMessage> {
        loop {
            match self.events.next().await {
                Some(Ok(event)) => {
                    self.options.since = Some(Timestamp::from_unix_nanos(i128::from(event.time_nano) + 1));
                    return Some(event);
                }
                Some(Err(error)) => {
                    self.events = Box::pin(stream::empty());
                    if !std::mem::replace(&mut self.failed, true) && self.wants_outages() {
                        return Some(self.outage(error));
                    }
                }
                None if self
                    .options
                    .until
                    .is_some_and(|until| !self.failed || until <= SystemTime::now().into()) =>
                {
                    return None;
                }
                None => {
                    tokio::time::sleep(PAUSE).await;
                    self.subscribe().await;
                }
            }
        }
    }

    fn wants_outages(&self) -> bool {
        self.options.filters.matches("type", "node") && self.options.filters.matches("event", UNREACHABLE)
    }

    fn outage(&self, error: Error) -> EventMessage {
        let time_nano = i64::try_from(Timestamp::from(SystemTime::now()).unix_nanos()).unwrap_or(0);
        EventMessage {
            kind: "node".into(),
            action: UNREACHABLE.into(),
            actor: EventActor {
                id: self.client.node.id.clone(),
                attributes: [("error", error.message)].into_iter().collect(),
            },
            scope: "local".into(),
            time: time_nano / 1_000_000_000,
            time_nano,
            ..EventMessage::default()
        }
    }
}
