//! The conversation with a manager, and finding another one when it ends. It never waits for the disk or the engine.

mod conversation;
mod image_query;

use crate::agent::OnDialBack;
use crate::executor::Executor;
use crate::ingress::IngressFeed;
use crate::isolation::Refusal;
use crate::link::{Dialer, Link, SessionError, wrap};
use crate::managers::{ClusterView, Managers};
use crate::peers::Peers;
use crate::runner::Shared;
use crate::worker::Worker;
use bytes::Bytes;
use conversation::Conversation;
use shoal_api_wire::dispatcher::{Applied, Describe, Goodbye, Restarting, Welcome, from_agent};
use shoal_api_wire::removed;
use shoal_node_core_session::{Search, Timing};
use shoal_node_drivers_certs::Credentials;
use shoal_raft_objects::{FeatureLevel, NodeDescription, Role, codec};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;

/// How often the host is looked at again.
const DESCRIBE_EVERY: Duration = Duration::from_secs(20);
/// Examinations of the host under way.
const EXAMINATIONS: usize = 4;

/// The engine's last description of this host.
type Host = watch::Receiver<NodeDescription>;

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
    /// True while a user's `swarm take-over` waits.
    pub takes_over: watch::Receiver<bool>,
    /// True while a manager has greeted and not gone.
    pub connected: watch::Sender<bool>,
    /// The channel to that manager.
    pub channel: watch::Sender<Option<Channel>>,
    pub dial_back: OnDialBack,
    pub standby_orders: watch::Sender<Bytes>,
    pub ingress: IngressFeed,
    /// Set when the managers say that this node is not part of the cluster any more.
    pub removed: watch::Sender<Option<String>>,
    /// Set before `stop` when the node leaves its cluster.
    pub leaving: CancellationToken,
    /// Set before `stop` when the daemon stops and its containers keep running.
    pub restarting: CancellationToken,
    pub stop: CancellationToken,
}

impl Session {
    /// One session after the other until the agent stops.
    pub async fn keep(self) {
        let (descriptions, host) = watch::channel(NodeDescription::default());
        let describing = describe_host(self.shared.executor.clone(), descriptions);
        let _describing = AbortOnDropHandle::new(shoal_node_spawn::spawn(describing));
        self.stop.run_until_cancelled(self.run(host)).await;
    }

    async fn run(&self, mut host: Host) {
        // A Hello without a description would erase the stored one.
        let _ = host.changed().await;
        let known = self.managers.get().cluster;
        let mut dialer = Dialer::new(Search::new(Timing::of_spec(&known.cluster.spec, known.nodes)));
        let mut renewed = self.credentials.renewed();
        let mut takes_over = self.takes_over.clone();
        loop {
            renewed.mark_unchanged();
            takes_over.mark_unchanged();
            let described = self.describe(&host);
            self.shared.isolation.begin_search(dialer.isolated_after());
            let found = tokio::select! {
                biased;
                _ = self.last_message() => None,
                // The attempts under way have the old certificate.
                Ok(()) = renewed.changed() => {
                    dialer.reset();
                    continue;
                }
                Ok(()) = takes_over.changed() => {
                    dialer.reset();
                    continue;
                }
                found = self.find(&mut dialer, &described) => found,
            };
            self.shared.isolation.end_search();
            drop(dialer);
            let Some((mut link, welcome)) = found else { return };
            let ended = tokio::select! {
                ended = self.converse(&mut link, &welcome, host.clone(), described) => ended.map(Some),
                Ok(()) = renewed.changed() => Ok(None),
            };
            self.connected.send_replace(false);
            self.channel.send_replace(None);
            self.managers.note_session(None);
            dialer = match ended {
                Ok(Some(last)) => return link.close(last).await,
                Ok(None) => link.redial(false),
                Err(error) if self.handle_failure(&link.addr, &error) => link.redial(true),
                Err(_) => return,
            };
        }
    }

    /// Waits until this node ends its sessions for good.
    async fn last_message(&self) -> from_agent::Message {
        tokio::select! {
            biased;
            () = self.leaving.cancelled() => from_agent::Message::Goodbye(Goodbye {}),
            () = self.restarting.cancelled() => from_agent::Message::Restarting(Restarting {}),
        }
    }

    /// Opens a session with any manager. None if this node was removed.
    async fn find(&self, dialer: &mut Dialer, description: &Bytes) -> Option<(Link, Welcome)> {
        let (mut own, mut found) = (self.own.clone(), self.managers.watch_found());
        loop {
            let managers = self.managers.candidates(own.borrow_and_update().clone());
            tokio::select! {
                (addr, opened) = dialer.next_attempt(&managers, &self.credentials, description) => match opened {
                    Ok(opened) => return Some(opened),
                    Err(error) if self.handle_failure(&addr, &error) => {}
                    Err(_) => return None,
                },
                Ok(()) = own.changed() => {}
                Ok(()) = found.changed() => {}
            }
        }
    }

    /// Returns whether to try again.
    fn handle_failure(&self, addr: &str, error: &SessionError) -> bool {
        tracing::info!(manager = addr, %error, "manager session ended");
        if let SessionError::Refused(status) = error {
            if removed::is(status) {
                self.removed.send_replace(Some(status.message().to_owned()));
                return false;
            }
            let why = status.message().to_owned();
            match status.code() {
                tonic::Code::AlreadyExists => self.shared.isolation.record_refusal(Refusal::Clone(why)),
                tonic::Code::Aborted => self.shared.isolation.record_refusal(Refusal::Leases(why)),
                _ => {}
            }
            // The certificate is void: of another role than the node's by now, perhaps.
            if status.code() == tonic::Code::PermissionDenied {
                if self.own.borrow().as_deref() != Some(addr) {
                    self.managers.note_refusal(addr);
                }
                self.renew.notify_one();
            }
        }
        true
    }

    /// Runs one session, until it fails or this node has a last message.
    async fn converse(
        &self,
        link: &mut Link,
        welcome: &Welcome,
        mut host: Host,
        mut described: Bytes,
    ) -> Result<from_agent::Message, SessionError> {
        self.welcomed(welcome);
        self.shared.orders.begin(link.timing().grace);
        self.shared.reporter.restart();
        self.channel.send_replace(Some(link.channel.clone()));
        self.managers.note_session(Some(&link.addr));
        self.connected.send_replace(true);
        tracing::debug!(manager = link.addr, "manager session opened");

        let (findings, mut found) = mpsc::channel(EXAMINATIONS);
        let mut conversation = Conversation::new(self, link.channel.clone(), findings, &link.out);
        let (mut applied, mut waiting) = (self.shared.networks.applied(), None);
        let (mut images_addr, mut data_path_addr) = (self.images_addr.clone(), self.data_path_addr.clone());
        // The Hello has the description from before the search.
        host.mark_changed();
        loop {
            let outgoing = tokio::select! {
                message = link.receive() => {
                    let message = message?;
                    self.shared.orders.extend(link.timing().grace).map_err(|_| SessionError::Silent)?;
                    conversation.handle(message)?;
                    continue;
                }
                () = conversation.apply_complete_set() => continue,
                Some(findings) = found.recv() => from_agent::Message::Findings(findings),
                statuses = self.shared.reporter.batch() => from_agent::Message::Statuses(statuses),
                Some(index) = self.ingress.next_acknowledgement(&mut applied, &mut waiting) => match index {
                    0 => continue,
                    index => from_agent::Message::Applied(Applied { index }),
                },
                true = async {
                    tokio::select! {
                        Ok(()) = host.changed() => true,
                        Ok(()) = images_addr.changed() => true,
                        Ok(()) = data_path_addr.changed() => true,
                        else => false,
                    }
                } => {
                    if std::mem::replace(&mut described, self.describe(&host)) == described {
                        continue;
                    }
                    from_agent::Message::Describe(Describe { description: described.clone() })
                }
                last = self.last_message() => return Ok(last),
            };
            link.send(outgoing).await?;
        }
    }

    fn welcomed(&self, welcome: &Welcome) {
        let cluster: shoal_raft_objects::Cluster = codec::decode(&welcome.cluster).unwrap_or_default();
        // Before the tasks arrive. A message without a cluster must not remove the policy.
        if !cluster.id.is_empty() {
            self.shared.executor.set_trust_policy(&cluster.trust_policy);
            let is_locked = cluster.spec.autolock && self.credentials.identity().role == Role::Manager;
            self.shared.executor.allow_keys_on_disk(!is_locked);
        }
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

    fn describe(&self, host: &Host) -> Bytes {
        let mut description = host.borrow().clone();
        let issuer = self.credentials.issuer();
        description.issuer_subject = issuer.subject;
        description.issuer_public_key = issuer.public_key;
        description.trust_root = self.credentials.root_pem();
        description.set_feature_level(FeatureLevel::CURRENT);
        let boot = description.boot.get_or_insert_default();
        (boot.id, boot.takes_over) = (self.managers.boot.clone(), *self.takes_over.borrow());
        description.data_path_addr = self.data_path_addr.borrow().clone();
        description.images_addr = self.images_addr.borrow().clone().unwrap_or_default();
        // Only maps with keys that are no strings can fail to encode, and there is none in a description.
        codec::encode(&description).unwrap_or_default().into()
    }
}

/// Runs apart from the session, since the engine may wait for its disk or a plugin.
async fn describe_host(executor: Arc<dyn Executor>, descriptions: watch::Sender<NodeDescription>) {
    let mut changes = executor.description_changes();
    loop {
        descriptions.send_replace(executor.describe().await);
        tokio::select! {
            () = tokio::time::sleep(DESCRIBE_EVERY) => {}
            Ok(()) = changes.changed() => {}
        }
    }
}
