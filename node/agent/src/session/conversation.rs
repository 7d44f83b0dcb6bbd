//! Handles the messages that a manager sends in a session.

use super::{Session, SessionError};
use crate::logs::Logs;
use crate::managers::ManagerPeer;
use crate::network_state::Changed;
use crate::worker::Change;
use shoal_api_wire::dispatcher::{self, Findings, FromManager, change, from_manager};
use shoal_raft_objects::{NetworkEntry, TaskId, codec};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::Channel;

/// One session's incoming half.
pub(super) struct Conversation<'a> {
    session: &'a Session,
    logs: Arc<Logs>,
    _ends_logs: DropGuard,
    /// Parts of a complete set, or of a change, that is still arriving.
    gathered: Vec<Change>,
    entries: Changed,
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
            entries: Changed::new(),
            findings,
            out: out.downgrade(),
        }
    }

    pub async fn handle(&mut self, message: FromManager) -> Result<(), SessionError> {
        let session = self.session;
        match message.message {
            Some(from_manager::Message::Assignments(assignments)) => self.assignments(assignments).await?,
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
            Some(from_manager::Message::Examine(examine)) => self.examine(examine.question),
            Some(from_manager::Message::ImageQuery(query)) => {
                super::image_query::respond(session.shared.executor.clone(), query, self.out.clone());
            }
            Some(from_manager::Message::Peers(list)) => {
                let peers = list.peers.into_iter().map(|p| (p.node_id.into(), p.addr));
                session.peers.set(peers.collect());
            }
            Some(from_manager::Message::Alive(_)) | None => {}
        }
        Ok(())
    }

    /// In the background: it takes some milliseconds, and the session must keep receiving.
    fn examine(&self, question: String) {
        // Too many are under way: the manager's request times out.
        let Ok(answer) = self.findings.clone().try_reserve_owned() else {
            return;
        };
        let executor = self.session.shared.executor.clone();
        tokio::spawn(async move {
            let (differences, error) = match executor.examine().await {
                Ok(differences) => (differences, String::new()),
                Err(error) => (Vec::new(), error.to_string()),
            };
            answer.send(Findings {
                question,
                differences,
                error,
            });
        });
    }

    async fn assignments(&mut self, message: dispatcher::Assignments) -> Result<(), SessionError> {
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
            for change in changes {
                self.session.worker.change(change);
            }
            return Ok(());
        }
        self.gathered.append(&mut changes);
        if message.last {
            let entries = std::mem::take(&mut self.entries).into_iter();
            let network_entries = entries.filter_map(|(key, entry)| Some((key, entry?)));
            networks.replace(network_entries.collect(), message.index);
            let set = std::mem::take(&mut self.gathered);
            self.session.worker.complete(set).await;
            self.session.shared.orders.synced();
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
