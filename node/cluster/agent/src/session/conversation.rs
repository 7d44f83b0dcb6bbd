//! Handles the messages that a manager sends in a session.

use super::{Session, SessionError};
use crate::logs::Logs;
use crate::managers::ManagerPeer;
use crate::network_state::Changed;
use crate::worker::Change;
use shoal_api_wire::dispatcher::{self, Findings, FromManager, change, from_manager};
use shoal_raft_objects::ingress_entry::IngressChanges;
use shoal_raft_objects::{NetworkEntry, TaskId, codec};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;

/// Changes that may wait behind a complete set. The next session begins with a new set.
const WAITING_MAX: usize = 10_000;

/// A complete set that waits for the engine to list its containers, and the changes that came after it.
struct Waiting {
    listing: AbortOnDropHandle<BTreeSet<TaskId>>,
    set: Vec<Change>,
    later: Vec<Change>,
}

/// One session's incoming half.
pub(super) struct Conversation<'a> {
    session: &'a Session,
    logs: Arc<Logs>,
    _ends_logs: DropGuard,
    /// Parts of a complete set, or of a change, that is still arriving.
    gathered: Vec<Change>,
    waiting: Option<Waiting>,
    entries: Changed,
    ingress: Vec<IngressChanges>,
    findings: mpsc::Sender<Findings>,
    /// Weak, so that a response that is under way does not keep the session open.
    out: mpsc::WeakSender<dispatcher::FromAgent>,
}

impl<'a> Conversation<'a> {
    pub fn new(
        session: &'a Session,
        channel: Channel,
        findings: mpsc::Sender<Findings>,
        out: &mpsc::Sender<dispatcher::FromAgent>,
    ) -> Self {
        let over = CancellationToken::new();
        Self {
            session,
            _ends_logs: over.clone().drop_guard(),
            logs: Arc::new(Logs {
                worker: session.worker.clone(),
                shared: session.shared.clone(),
                node: session.credentials.identity().node,
                channel,
                session: over,
                running: Default::default(),
            }),
            gathered: Vec::new(),
            waiting: None,
            entries: Changed::new(),
            ingress: Vec::new(),
            findings,
            out: out.downgrade(),
        }
    }

    /// Waits until a complete set can be applied, and applies it. Cancel safe.
    pub async fn apply_complete_set(&mut self) {
        let present = match &mut self.waiting {
            Some(waiting) => (&mut waiting.listing).await.unwrap_or_default(),
            None => std::future::pending().await,
        };
        if let Some(Waiting { set, later, .. }) = self.waiting.take() {
            let worker = &self.session.worker;
            worker.complete(set, present);
            later.into_iter().for_each(|change| worker.change(change));
            self.session.shared.orders.set_synced();
        }
    }

    pub fn handle(&mut self, message: FromManager) -> Result<(), SessionError> {
        let session = self.session;
        match message.message {
            Some(from_manager::Message::Assignments(assignments)) => self.assignments(assignments)?,
            Some(from_manager::Message::Acked(acked)) => session.shared.reporter.acked(acked.sequence),
            Some(from_manager::Message::Managers(list)) => {
                let managers = list.managers.into_iter().map(|m| ManagerPeer {
                    node: m.node_id.into(),
                    addr: m.addr,
                    hostname: m.hostname,
                });
                let managers: Vec<_> = managers.collect();
                session
                    .peers
                    .set_managers(managers.iter().map(|m| m.node.clone()).collect());
                // A node that knew no manager could never come back.
                if !managers.is_empty() {
                    session.managers.set(|known| known.managers = managers);
                }
            }
            Some(from_manager::Message::Welcome(welcome)) => session.welcomed(&welcome),
            Some(from_manager::Message::Renew(_)) => session.renew.notify_one(),
            Some(from_manager::Message::DialBack(request)) => {
                if let Some(channel) = &*session.channel.borrow() {
                    (session.dial_back)(channel.clone(), request);
                }
            }
            Some(from_manager::Message::LogStart(start)) => self.logs.start(start),
            Some(from_manager::Message::LogStop(stop)) => self.logs.stop(&stop.subscription),
            Some(from_manager::Message::Examine(examine)) => self.examine(examine),
            Some(from_manager::Message::ProbeHosts(request)) => {
                crate::data_path::respond(session.shared.executor.clone(), request, self.out.clone());
            }
            Some(from_manager::Message::ImageQuery(query)) => {
                super::image_query::respond(session.shared.executor.clone(), query, self.out.clone());
            }
            Some(from_manager::Message::Peers(list)) => {
                let peers = list.peers.into_iter().map(|p| (p.node_id.into(), p.addr));
                session.peers.set(peers.collect());
            }
            Some(from_manager::Message::StandbyOrders(list)) => {
                drop(session.standby_orders.send_replace(list.orders))
            }
            Some(from_manager::Message::IngressUpdate(update)) => {
                self.ingress.push(codec::decode(&update.changes)?);
                if update.last {
                    session
                        .ingress
                        .apply(update.complete, std::mem::take(&mut self.ingress));
                }
            }
            Some(from_manager::Message::Alive(alive)) => session.shared.isolation.set_stalled(alive.stalled),
            None => {}
        }
        Ok(())
    }

    /// In the background: it takes some milliseconds, and the session must keep receiving.
    fn examine(&self, request: dispatcher::Examine) {
        // Too many are under way: the manager's request times out.
        let Ok(answer) = self.findings.clone().try_reserve_owned() else {
            return;
        };
        let executor = self.session.shared.executor.clone();
        shoal_node_spawn::spawn(async move {
            let found = match request.tunnel_port {
                true => executor.probe_tunnel_port().await,
                false => executor.examine().await,
            };
            let (differences, error) = match found {
                Ok(differences) => (differences, String::new()),
                Err(error) => (Vec::new(), error.to_string()),
            };
            answer.send(Findings {
                question: request.question,
                differences,
                error,
            });
        });
    }

    fn assignments(&mut self, message: dispatcher::Assignments) -> Result<(), SessionError> {
        let mut changes = Vec::with_capacity(message.changes.len());
        for change in message.changes {
            match change.change {
                Some(change::Change::NetworkEntry(bytes)) => {
                    let entry: NetworkEntry = codec::decode(&bytes)?;
                    self.entries.insert(entry.key(), Some(Arc::new(entry)));
                }
                Some(change::Change::RemoveNetworkEntry(key)) => drop(self.entries.insert(key, None)),
                _ => changes.extend(Self::read(change)?),
            }
        }
        let networks = &self.session.shared.networks;
        if !message.complete {
            if message.last {
                // Before the tasks: what they need is asked for first.
                networks.change(std::mem::take(&mut self.entries), message.index);
            }
            match &mut self.waiting {
                Some(waiting) if waiting.later.len() > WAITING_MAX => return Err(SessionError::Backlog),
                Some(waiting) => waiting.later.append(&mut changes),
                None => changes
                    .into_iter()
                    .for_each(|change| self.session.worker.change(change)),
            }
            return Ok(());
        }
        self.gathered.append(&mut changes);
        if message.last {
            let entries = std::mem::take(&mut self.entries).into_iter();
            let network_entries = entries.filter_map(|(key, entry)| Some((key, entry?)));
            networks.replace(network_entries.collect(), message.index);
            self.waiting = Some(Waiting {
                listing: AbortOnDropHandle::new(shoal_node_spawn::spawn(
                    self.session.worker.clone().list_present(),
                )),
                set: std::mem::take(&mut self.gathered),
                later: Vec::new(),
            });
        }
        Ok(())
    }

    fn read(change: dispatcher::Change) -> Result<Option<Change>, SessionError> {
        Ok(match change.change {
            Some(change::Change::Task(bytes)) => Some(Change::Task(codec::decode(&bytes)?)),
            Some(change::Change::RemoveTask(id)) => Some(Change::RemoveTask(TaskId::from(id))),
            Some(change::Change::Secret(bytes)) => Some(Change::Secret(codec::decode(&bytes)?)),
            Some(change::Change::RemoveSecret(id)) => Some(Change::RemoveSecret(id)),
            Some(change::Change::Config(bytes)) => Some(Change::Config(codec::decode(&bytes)?)),
            Some(change::Change::RemoveConfig(id)) => Some(Change::RemoveConfig(id)),
            Some(change::Change::NetworkEntry(_) | change::Change::RemoveNetworkEntry(_)) | None => None,
        })
    }
}
