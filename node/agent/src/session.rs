//! The conversation with a manager, and finding another one when it ends.

mod conversation;
mod image_query;

use crate::agent::OnDialBack;
use crate::logs::Logs;
use crate::managers::{ClusterView, Managers};
use crate::network_state::Changed;
use crate::peers::Peers;
use crate::runner::Shared;
use crate::worker::Worker;
use conversation::Conversation;
use shoal_api_wire::channel::{KEEPALIVE_SLOW, MESSAGE_BYTES_MAX, reconnect_within, with_keepalive};
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_api_wire::dispatcher::{
    self, Applied, Describe, FromAgent, Goodbye, Heartbeat, Hello, from_agent, from_manager,
};
use shoal_api_wire::removed;
use shoal_node_drivers_certs::Credentials;
use shoal_raft_objects::{FeatureLevel, NodeDescription, codec};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// The longest pause: short, so that a node that was cut off is back soon, and longer in a large cluster, so that managers
/// that were away are not run over.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
const BACKOFF_MAX_PER_NODE: Duration = Duration::from_millis(1);
const BACKOFF_LIMIT: Duration = Duration::from_secs(4);
/// A manager has so long to greet.
const GREETING: Duration = Duration::from_secs(4);
/// How often the host is looked at again.
const DESCRIBE_EVERY: Duration = Duration::from_secs(20);
/// A manager has so long to take note of a good-bye.
const FAREWELL: Duration = Duration::from_millis(500);
/// Messages to the manager under way.
const QUEUE: usize = 32;
/// Examinations of the host under way.
const EXAMINATIONS: usize = 4;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error("manager {addr}: {source}")]
    Channel {
        addr: String,
        source: tonic::transport::Error,
    },
    #[error("manager {addr}: {}", source.message())]
    Refused { addr: String, source: tonic::Status },
    #[error("manager {addr} did not greet in time")]
    Greeting { addr: String },
    #[error("manager {addr} ended the session")]
    Ended { addr: String },
    #[error("manager {addr} was silent for too long")]
    Silent { addr: String },
    #[error("manager {addr} sent what cannot be read: {source}")]
    Unreadable { addr: String, source: codec::Error },
}

/// A channel to a manager over this node's own TLS.
pub(crate) fn channel(credentials: &Credentials, addr: &str) -> Result<Channel, tonic::transport::Error> {
    let credentials = credentials.clone();
    shoal_api_wire::channel::lazy(addr, move |addr| {
        let credentials = credentials.clone();
        async move { credentials.connect(&addr).await }
    })
}

pub(crate) struct Session {
    pub credentials: Credentials,
    pub managers: Arc<Managers>,
    /// This node's own manager, while it is one.
    pub own: watch::Receiver<Option<String>>,
    pub worker: Arc<Worker>,
    pub shared: Arc<Shared>,
    pub peers: Peers,
    pub images_addr: watch::Receiver<Option<String>>,
    pub data_path_addr: watch::Receiver<String>,
    pub renew: Arc<Notify>,
    /// True while a manager has greeted and not gone.
    pub connected: watch::Sender<bool>,
    /// The channel to that manager.
    pub channel: watch::Sender<Option<Channel>>,
    pub dial_back: OnDialBack,
    /// Set when the managers say that this node is not part of the cluster any more.
    pub removed: watch::Sender<Option<String>>,
    /// Set before `stop` when the node leaves its cluster.
    pub leaving: CancellationToken,
    pub stop: CancellationToken,
}

impl Session {
    /// One session after the other until the agent stops.
    pub async fn keep(self) {
        let mut pause = BACKOFF_FIRST;
        let mut failed = String::new();
        loop {
            let mut jittered = pause.mul_f64(0.5 + 0.5 * rand::random::<f64>());
            let own = self.own.borrow().clone();
            let mut candidates = self.managers.candidates(own.clone());
            // Whoever just failed us is asked last: a dead host costs a whole timeout.
            candidates.sort_by_key(|addr| *addr == failed);
            for addr in candidates {
                if self.leaving.is_cancelled() {
                    return;
                }
                let ended = tokio::select! {
                    () = self.stop.cancelled() => return,
                    ended = self.once(&addr) => ended,
                    () = self.in_vain(&addr), if own.as_ref() != Some(&addr) => break,
                };
                let greeted = self.connected.send_replace(false);
                self.channel.send_replace(None);
                match ended {
                    Ok(()) => {}
                    Err(error) => {
                        tracing::info!(%error, "session ended");
                        if let SessionError::Refused { source, .. } = &error {
                            if removed::is(source) {
                                self.removed.send_replace(Some(source.message().to_owned()));
                                return;
                            }
                            // The certificate is void: of another role than the node's by now, perhaps.
                            if source.code() == tonic::Code::PermissionDenied {
                                self.renew.notify_one();
                            }
                        }
                        failed = addr;
                    }
                }
                if greeted {
                    // It had worked; whoever is next in line should, too.
                    pause = BACKOFF_FIRST;
                    let within = reconnect_within(self.managers.get().cluster.nodes);
                    jittered = within
                        .min(self.shared.orders.grace_left() / 2)
                        .mul_f64(rand::random());
                    break;
                }
            }
            let mut own = self.own.clone();
            own.mark_unchanged();
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.leaving.cancelled() => return,
                () = tokio::time::sleep(jittered) => {}
                // Our own manager came up: no need to wait.
                Ok(()) = own.changed() => {}
            }
            pause = (pause * 2).min(backoff_max(self.managers.get().cluster.nodes));
        }
    }

    /// Returns when waiting for an answer from `addr` is of no use, because the managers were found elsewhere.
    async fn in_vain(&self, addr: &str) {
        loop {
            self.managers.outdated(addr).await;
            if !*self.connected.borrow() {
                return;
            }
        }
    }

    async fn once(&self, addr: &str) -> Result<(), SessionError> {
        let credentials = self.credentials.clone();
        // Heartbeats tell whether the manager lives.
        let channel = with_keepalive(addr, KEEPALIVE_SLOW, move |addr| {
            let credentials = credentials.clone();
            async move { credentials.connect(&addr).await }
        });
        let channel = channel.map_err(|source| SessionError::Channel {
            addr: addr.to_owned(),
            source,
        })?;
        let mut renewed = self.credentials.renewed();
        renewed.mark_unchanged();
        let (out, messages) = mpsc::channel(QUEUE);
        let mut described = self.describe().await;
        let hello = from_agent::Message::Hello(Hello {
            description: encode(&described),
        });
        // The queue is empty, so this cannot wait.
        let _ = out.send(wrap(hello)).await;
        let mut client = DispatcherClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let refused = |source| SessionError::Refused {
            addr: addr.to_owned(),
            source,
        };
        let opening = client.session(ReceiverStream::new(messages));
        let mut incoming = tokio::time::timeout(GREETING, opening)
            .await
            .map_err(|_| SessionError::Greeting {
                addr: addr.to_owned(),
            })?
            .map_err(refused)?
            .into_inner();
        let greeting = tokio::time::timeout(GREETING, incoming.message())
            .await
            .map_err(|_| SessionError::Greeting {
                addr: addr.to_owned(),
            })?
            .map_err(refused)?;
        let Some(from_manager::Message::Welcome(welcome)) = greeting.and_then(|m| m.message) else {
            return Err(SessionError::Ended {
                addr: addr.to_owned(),
            });
        };
        let (mut beats, mut grace) = heartbeats(&welcome);
        let mut timing = (welcome.heartbeat_ms, welcome.grace_ms);
        self.welcomed(&welcome);
        self.shared.orders.begin(grace);
        self.shared.reporter.restart();
        self.channel.send_replace(Some(channel.clone()));
        self.connected.send_replace(true);
        tracing::debug!(addr, "session opened");

        let over = CancellationToken::new();
        let _ends_with_us = over.clone().drop_guard();
        let (findings, mut found) = mpsc::channel(EXAMINATIONS);
        let mut conversation = Conversation {
            findings,
            out: out.downgrade(),
            session: self,
            addr,
            logs: Arc::new(Logs {
                worker: self.worker.clone(),
                shared: self.shared.clone(),
                node: self.credentials.identity().node,
                channel,
                session: over,
                running: Default::default(),
            }),
            gathered: Vec::new(),
            entries: Changed::new(),
        };
        let mut applied = self.shared.networks.applied();
        let mut offering = self.images_addr.clone();
        let mut looks = tokio::time::interval_at(Instant::now() + DESCRIBE_EVERY, DESCRIBE_EVERY);
        let silent = || SessionError::Silent {
            addr: addr.to_owned(),
        };
        let gone = || SessionError::Ended {
            addr: addr.to_owned(),
        };
        loop {
            tokio::select! {
                message = incoming.message() => {
                    let message = message.map_err(refused)?.ok_or_else(gone)?;
                    if let Some(from_manager::Message::Welcome(new)) = &message.message
                        && timing != (new.heartbeat_ms, new.grace_ms)
                    {
                        timing = (new.heartbeat_ms, new.grace_ms);
                        (beats, grace) = heartbeats(new);
                        self.shared.orders.heard().map_err(|_| silent())?;
                        self.shared.orders.begin(grace);
                    }
                    conversation.hear(message).await?;
                }
                // Every heartbeat is answered. Leaving early leaves time to find another manager before this node counts as lost.
                () = tokio::time::sleep((grace * 3 / 4).saturating_sub(self.shared.orders.silence())) => {
                    return Err(silent());
                }
                Some(findings) = found.recv() => {
                    let message = from_agent::Message::Findings(findings);
                    self.say(&out, message, grace).await.ok_or_else(gone)?;
                }
                statuses = self.shared.reporter.batch() => {
                    let message = from_agent::Message::Statuses(statuses);
                    self.say(&out, message, grace).await.ok_or_else(gone)?;
                }
                Ok(()) = applied.changed() => {
                    let index = *applied.borrow_and_update();
                    if index > 0 {
                        let message = from_agent::Message::Applied(Applied { index });
                        self.say(&out, message, grace).await.ok_or_else(gone)?;
                    }
                }
                _ = beats.tick() => {
                    let message = from_agent::Message::Heartbeat(Heartbeat {});
                    self.say(&out, message, grace).await.ok_or_else(gone)?;
                }
                () = async {
                    tokio::select! {
                        _ = looks.tick() => {}
                        Ok(()) = offering.changed() => {}
                    }
                } => {
                    let now = self.describe().await;
                    if now != described {
                        let message = from_agent::Message::Describe(Describe { description: encode(&now) });
                        self.say(&out, message, grace).await.ok_or_else(gone)?;
                        described = now;
                    }
                }
                _ = renewed.changed() => return Ok(()),
                () = self.leaving.cancelled() => {
                    let message = from_agent::Message::Goodbye(Goodbye {});
                    self.say(&out, message, grace).await.ok_or_else(gone)?;
                    drop(out);
                    // The manager ends the stream once it has read everything.
                    let drained = async { while let Ok(Some(_)) = incoming.message().await {} };
                    let _ = tokio::time::timeout(FAREWELL, drained).await;
                    return Ok(());
                }
            }
        }
    }

    async fn say(
        &self,
        out: &mpsc::Sender<FromAgent>,
        message: from_agent::Message,
        patience: Duration,
    ) -> Option<()> {
        out.send_timeout(wrap(message), patience).await.ok()
    }

    fn welcomed(&self, welcome: &dispatcher::Welcome) {
        let cluster = codec::decode(&welcome.cluster).unwrap_or_default();
        self.peers.set_worker_forwarding(welcome.worker_forwarding);
        self.managers.set(|known| {
            known.worker_forwarding = welcome.worker_forwarding;
            known.cluster = ClusterView {
                cluster,
                nodes: welcome.nodes,
                managers: welcome.managers,
            };
        });
    }

    async fn describe(&self) -> NodeDescription {
        let mut description = self.shared.executor.describe().await;
        let issuer = self.credentials.issuer();
        description.issuer_subject = issuer.subject;
        description.issuer_public_key = issuer.public_key;
        description.trust_root = self.credentials.root_pem();
        description.set_feature_level(FeatureLevel::CURRENT);
        description.data_path_addr = self.data_path_addr.borrow().clone();
        description.images_addr = self.images_addr.borrow().clone().unwrap_or_default();
        description
    }
}

/// When to send heartbeats, and the grace. The first comes at a random moment, so that nodes do not beat together.
fn heartbeats(welcome: &dispatcher::Welcome) -> (Interval, Duration) {
    let beat = Duration::from_millis(welcome.heartbeat_ms.max(50));
    let mut beats = tokio::time::interval_at(Instant::now() + beat.mul_f64(rand::random()), beat);
    beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    (beats, Duration::from_millis(welcome.grace_ms).max(beat * 2))
}

fn backoff_max(nodes: u64) -> Duration {
    let nodes = u32::try_from(nodes).unwrap_or(u32::MAX);
    let all = BACKOFF_MAX_PER_NODE.checked_mul(nodes).unwrap_or(BACKOFF_LIMIT);
    (BACKOFF_MAX + all).min(BACKOFF_LIMIT)
}

fn wrap(message: from_agent::Message) -> FromAgent {
    FromAgent {
        message: Some(message),
    }
}

fn encode(description: &NodeDescription) -> bytes::Bytes {
    // Only maps with keys that are no strings can fail to encode, and there is none in a description.
    codec::encode(description).unwrap_or_default().into()
}
