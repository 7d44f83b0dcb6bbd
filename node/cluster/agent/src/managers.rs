//! The managers that this node knows, kept on disk so that a restarted node finds its cluster again.

use crate::agent::OnCluster;
use crate::worker::SAVE_RETRY;
use serde::{Deserialize, Serialize};
use shoal_node_os::file;
use shoal_raft_objects::{Cluster, NodeId};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A new cluster object waits no longer than this to be saved: a hung disk must not keep a removed user in force.
const SAVE_WAIT: Duration = Duration::from_millis(500);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ManagerPeer {
    pub node: NodeId,
    /// `host:port`
    pub addr: String,
    #[serde(default)]
    pub hostname: String,
}

/// What a node that is no manager can show of its cluster.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterView {
    /// Without anything secret. Its id is empty before a manager was heard.
    pub cluster: Cluster,
    pub nodes: u64,
    pub managers: u64,
}

/// What a session last said about the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Known {
    pub managers: Vec<ManagerPeer>,
    pub worker_forwarding: bool,
    pub cluster: ClusterView,
}

impl Default for Known {
    fn default() -> Self {
        Self {
            managers: Vec::new(),
            worker_forwarding: true,
            cluster: ClusterView::default(),
        }
    }
}

pub(crate) struct Managers {
    /// This node. Its own manager is reached by another way than others reach it by.
    me: NodeId,
    /// The id of this boot, for the calls that they accept from only one machine.
    pub boot: String,
    path: PathBuf,
    known: watch::Sender<Known>,
    /// The address at which a manager was found last while this node had no session.
    found: watch::Sender<Option<String>>,
    /// The manager of the present session.
    session: watch::Sender<Option<String>>,
    /// The other manager that last refused this node's certificate.
    refuser: watch::Sender<Option<String>>,
}

impl Managers {
    /// Those on disk, or `initial` if there are none yet.
    pub fn load(me: NodeId, dir: &Path, initial: Vec<ManagerPeer>) -> Self {
        let path = dir.join("managers.json");
        let read = std::fs::read(&path)
            .ok()
            .and_then(|bytes| serde_json::from_slice::<Known>(&bytes).ok());
        let mut known = read.unwrap_or_default();
        for peer in initial {
            if !known.managers.iter().any(|m| m.addr == peer.addr) {
                known.managers.push(peer);
            }
        }
        Self {
            me,
            boot: crate::boot::id(dir),
            path,
            known: watch::Sender::new(known),
            found: watch::Sender::new(None),
            session: watch::Sender::new(None),
            refuser: watch::Sender::new(None),
        }
    }

    pub fn get(&self) -> Known {
        self.known.borrow().clone()
    }

    /// Takes over what a manager says now. It is saved in the background.
    pub fn set(&self, change: impl FnOnce(&mut Known)) {
        self.known.send_if_modified(|known| {
            let before = known.clone();
            change(known);
            known.managers.sort();
            *known != before
        });
    }

    /// Saves each change from this call on, again after a failure, and at the end. With an old list a restarted node may find
    /// no manager.
    pub fn keep_saving(
        self: Arc<Self>,
        on_cluster: OnCluster,
        stop: CancellationToken,
    ) -> impl Future<Output = ()> {
        let mut known = self.known.subscribe();
        async move {
            let mut unsaved = false;
            loop {
                tokio::select! {
                    biased;
                    _ = known.changed() => {}
                    () = stop.cancelled() => if !unsaved { return },
                    () = tokio::time::sleep(SAVE_RETRY), if unsaved => {}
                }
                let is_last = stop.is_cancelled();
                let saved = self.save(&on_cluster).await;
                if let (Err(error), false) = (&saved, unsaved) {
                    tracing::warn!(%error, path = %self.path.display(), "could not save the list of managers; retrying");
                }
                unsaved = saved.is_err() && !is_last;
            }
        }
    }

    async fn save(&self, on_cluster: &OnCluster) -> std::io::Result<()> {
        let (mut known, path) = (self.get(), self.path.clone());
        let text = serde_json::to_vec(&known)?;
        let mut writing = shoal_node_spawn::spawn_blocking(move || file::replace(&path, &text, 0o600));
        loop {
            let written = tokio::time::timeout(SAVE_WAIT, &mut writing).await;
            on_cluster(&known.cluster.cluster);
            match written {
                Ok(written) => return written?,
                Err(_) => known = self.get(),
            }
        }
    }

    /// The manager `node` has answered at `addr`, which is asked first from now on.
    pub fn found(&self, node: &NodeId, addr: &str) {
        self.set(|known| {
            let moved = known.managers.iter_mut().filter(|m| m.node == *node);
            moved.for_each(|manager| addr.clone_into(&mut manager.addr));
        });
        self.found.send_replace(Some(addr.to_owned()));
    }

    /// Changes each time that a manager is [found](Self::found).
    pub fn watch_found(&self) -> watch::Receiver<Option<String>> {
        self.found.subscribe()
    }

    /// Whom to try, in order: this node's own manager, the one found last, then the others by chance so that nodes spread
    /// evenly. Addresses from the time of joining come last: they may lead to managers that the cluster has left behind.
    pub fn candidates(&self, own: Option<String>) -> Vec<String> {
        use rand::seq::SliceRandom;
        let mut others = self.known.borrow().managers.clone();
        others.retain(|m| m.node != self.me);
        others.shuffle(&mut rand::rng());
        let found = self.found.borrow().clone();
        others.sort_by_key(|m| (found.as_ref() != Some(&m.addr), m.node.is_empty()));
        let mut others: Vec<String> = others.into_iter().map(|m| m.addr).collect();
        if let Some(own) = own {
            others.retain(|addr| *addr != own);
            others.insert(0, own);
        }
        others
    }

    pub fn note_session(&self, addr: Option<&str>) {
        self.session.send_replace(addr.map(str::to_owned));
    }

    /// As `candidates`, but the session's manager comes first: it responds, while a dead one costs a call the timeout for connecting.
    pub fn candidates_for_call(&self, own: Option<String>) -> Vec<String> {
        let (mut candidates, session) = (self.candidates(own), self.session.borrow().clone());
        candidates.sort_by_key(|addr| session.as_ref() != Some(addr));
        candidates
    }

    pub fn note_refusal(&self, addr: &str) {
        self.refuser.send_replace(Some(addr.to_owned()));
    }

    /// Waits for a refusal that [`Self::candidates_for_renewal`] has not seen.
    pub async fn await_refusal(&self) {
        let _ = self.refuser.subscribe().wait_for(Option::is_some).await;
    }

    /// As `candidates`, but a manager that has just refused the certificate comes first. A demoted node's own manager waits
    /// for a leader until the request times out, and by then the node is marked down and has lost its tasks.
    pub fn candidates_for_renewal(&self, own: Option<String>) -> Vec<String> {
        let mut candidates = self.candidates(own);
        let refuser = self.refuser.send_replace(None);
        candidates.sort_by_key(|addr| refuser.as_ref() != Some(addr));
        candidates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_goes_to_the_manager_of_the_session_first() {
        let peer = |name: &str| ManagerPeer {
            node: NodeId::from(name),
            addr: name.into(),
            hostname: String::new(),
        };
        let all = ["a", "b", "c"];
        let managers = Managers::load(
            NodeId::from("me"),
            Path::new("/nonexistent"),
            all.map(peer).into(),
        );
        for addr in all.repeat(10) {
            managers.note_session(Some(addr));
            let order = managers.candidates_for_call(None);
            assert_eq!((order[0].as_str(), order.len()), (addr, 3));
        }
    }

    #[test]
    fn a_renewal_asks_the_manager_that_refused_before_its_own() {
        let other = ManagerPeer {
            node: NodeId::from("other"),
            addr: "other:2377".into(),
            hostname: String::new(),
        };
        let managers = Managers::load(NodeId::from("me"), Path::new("/nonexistent"), vec![other]);
        let order = || managers.candidates_for_renewal(Some("own:2377".into()));
        managers.note_refusal("other:2377");
        assert_eq!(order(), ["other:2377", "own:2377"]);
        assert_eq!(order(), ["own:2377", "other:2377"]);
    }
}
