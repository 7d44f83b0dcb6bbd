//! The conversation with a manager, and finding another one when it ends.

mod conversation;
mod image_query;

use crate::agent::{OnCluster, OnDialBack};
use crate::managers::{ClusterView, Managers};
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
use tokio::time::{Instant, Interval, MissedTickBehavior, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// The longest pause: short, so that a node that was cut off is back soon, and longer in a large cluster, so that managers
/// that were away are not run over.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
const BACKOFF_MAX_PER_NODE: Duration = Duration::from_millis(1);
const BACKOFF_LIMIT: Duration = Duration::from_secs(4);
const HELLO_TIMEOUT: Duration = Duration::from_secs(4);
/// How often the host is looked at again.
const DESCRIBE_EVERY: Duration = Duration::from_secs(20);
const GOODBYE_TIMEOUT: Duration = Duration::from_millis(500);
/// Messages to the manager under way.
const QUEUE: usize = 32;
/// Examinations of the host under way.
const EXAMINATIONS: usize = 4;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error("invalid address: {0}")]
    Channel(#[from] tonic::transport::Error),
    #[error("{}", .0.message())]
    Refused(#[from] tonic::Status),
    #[error("the manager did not respond to Hello in time")]
    HelloTimeout(#[from] tokio::time::error::Elapsed),
    #[error("the manager ended the session")]
    Ended,
    #[error("the manager did not respond to heartbeats in time")]
    Silent,
    #[error("could not decode an assignment: {0}")]
    Decode(#[from] codec::Error),
}

/// A session that a manager has accepted.
struct Opened {
    channel: Channel,
    out: mpsc::Sender<FromAgent>,
    incoming: tonic::Streaming<dispatcher::FromManager>,
    welcome: dispatcher::Welcome,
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
    pub on_cluster: OnCluster,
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
                    () = self.wait_until_outdated(&addr), if own.as_ref() != Some(&addr) => break,
                };
                let was_open = self.connected.send_replace(false);
                self.channel.send_replace(None);
                match ended {
                    Ok(()) => {}
                    Err(error) => {
                        tracing::info!(manager = addr, %error, "manager session ended");
                        if let SessionError::Refused(source) = &error {
                            if removed::is(source) {
                                self.removed.send_replace(Some(source.message().to_owned()));
                                return;
                            }
                            // The certificate is void: of another role than the node's by now, perhaps.
                            if source.code() == tonic::Code::PermissionDenied {
                                self.managers.note_refusal(&addr);
                                self.renew.notify_one();
                            }
                        }
                        failed = addr;
                    }
                }
                if was_open {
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
    async fn wait_until_outdated(&self, addr: &str) {
        loop {
            self.managers.outdated(addr).await;
            if !*self.connected.borrow() {
                return;
            }
        }
    }

    /// Connects, sends Hello and waits for Welcome.
    async fn open(&self, addr: &str, description: &NodeDescription) -> Result<Opened, SessionError> {
        let credentials = self.credentials.clone();
        // The keepalive can be slow, since heartbeats detect a dead manager.
        let channel = with_keepalive(addr, KEEPALIVE_SLOW, move |addr| {
            let credentials = credentials.clone();
            async move { credentials.connect(&addr).await }
        })?;
        let (out, messages) = mpsc::channel(QUEUE);
        let description = encode(description);
        // The queue is empty, so this cannot wait.
        let _ = out
            .send(wrap(from_agent::Message::Hello(Hello { description })))
            .await;
        let mut client = DispatcherClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let opening = client.session(ReceiverStream::new(messages));
        let mut incoming = timeout(HELLO_TIMEOUT, opening).await??.into_inner();
        let first = timeout(HELLO_TIMEOUT, incoming.message()).await??;
        match first.and_then(|m| m.message) {
            Some(from_manager::Message::Welcome(welcome)) => Ok(Opened {
                channel,
                out,
                incoming,
                welcome,
            }),
            _ => Err(SessionError::Ended),
        }
    }

    /// Runs one session. `Ok` if this node ended it: it leaves, or has a new certificate.
    async fn once(&self, addr: &str) -> Result<(), SessionError> {
        let mut renewed = self.credentials.renewed();
        renewed.mark_unchanged();
        let mut changes = self.shared.executor.description_changes();
        let mut described = self.describe().await;
        let Opened {
            channel,
            out,
            mut incoming,
            welcome,
        } = self.open(addr, &described).await?;
        let (mut beats, mut grace) = heartbeats(&welcome);
        let mut timing = (welcome.heartbeat_ms, welcome.grace_ms);
        self.welcomed(&welcome);
        self.shared.orders.begin(grace);
        self.shared.reporter.restart();
        self.channel.send_replace(Some(channel.clone()));
        self.connected.send_replace(true);
        tracing::debug!(manager = addr, "manager session opened");

        let (findings, mut found) = mpsc::channel(EXAMINATIONS);
        let mut conversation = Conversation::new(self, channel, findings, &out);
        let mut applied = self.shared.networks.applied();
        let mut images_addr = self.images_addr.clone();
        let mut checks = tokio::time::interval_at(Instant::now() + DESCRIBE_EVERY, DESCRIBE_EVERY);
        loop {
            let outgoing = tokio::select! {
                message = incoming.message() => {
                    let message = message?.ok_or(SessionError::Ended)?;
                    self.shared.orders.heard().map_err(|_| SessionError::Silent)?;
                    if let Some(from_manager::Message::Welcome(new)) = &message.message
                        && timing != (new.heartbeat_ms, new.grace_ms)
                    {
                        timing = (new.heartbeat_ms, new.grace_ms);
                        (beats, grace) = heartbeats(new);
                        self.shared.orders.begin(grace);
                    }
                    conversation.handle(message).await?;
                    continue;
                }
                // Every heartbeat is answered. Leaving early leaves time to find another manager before this node is marked down.
                () = tokio::time::sleep((grace * 3 / 4).saturating_sub(self.shared.orders.silence())) => {
                    return Err(SessionError::Silent);
                }
                Some(findings) = found.recv() => from_agent::Message::Findings(findings),
                statuses = self.shared.reporter.batch() => from_agent::Message::Statuses(statuses),
                Ok(()) = applied.changed() => match *applied.borrow_and_update() {
                    0 => continue,
                    index => from_agent::Message::Applied(Applied { index }),
                },
                _ = beats.tick() => from_agent::Message::Heartbeat(Heartbeat {}),
                () = async {
                    tokio::select! {
                        _ = checks.tick() => {}
                        Ok(()) = images_addr.changed() => {}
                        Ok(()) = changes.changed() => {}
                    }
                } => {
                    let before = std::mem::replace(&mut described, self.describe().await);
                    if before == described {
                        continue;
                    }
                    from_agent::Message::Describe(Describe { description: encode(&described) })
                }
                _ = renewed.changed() => return Ok(()),
                () = self.leaving.cancelled() => break,
            };
            send(&out, outgoing, grace).await?;
        }
        send(&out, from_agent::Message::Goodbye(Goodbye {}), grace).await?;
        drop(out);
        // The manager ends the stream once it has read everything.
        let drained = async { while let Ok(Some(_)) = incoming.message().await {} };
        let _ = timeout(GOODBYE_TIMEOUT, drained).await;
        Ok(())
    }

    fn welcomed(&self, welcome: &dispatcher::Welcome) {
        let cluster: shoal_raft_objects::Cluster = codec::decode(&welcome.cluster).unwrap_or_default();
        // Before the tasks arrive. A message without a cluster must not remove the policy.
        if !cluster.id.is_empty() {
            self.shared.executor.set_trust_policy(&cluster.trust_policy);
        }
        self.peers.set_worker_forwarding(welcome.worker_forwarding);
        self.managers.set(|known| {
            known.worker_forwarding = welcome.worker_forwarding;
            known.cluster = ClusterView {
                cluster: cluster.clone(),
                nodes: welcome.nodes,
                managers: welcome.managers,
            };
        });
        (self.on_cluster)(&cluster);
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

async fn send(
    out: &mpsc::Sender<FromAgent>,
    message: from_agent::Message,
    limit: Duration,
) -> Result<(), SessionError> {
    out.send_timeout(wrap(message), limit)
        .await
        .map_err(|_| SessionError::Ended)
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
