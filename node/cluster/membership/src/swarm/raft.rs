//! Starts a manager's Raft: opens its log, or requests admission from the leader.

use super::membership::Membership;
use super::recover::begin_epoch;
use crate::SwarmError;
use crate::error;
use crate::listener::Server;
use crate::state_file::blocking;
use async_trait::async_trait;
use shoal_api_backend::Error;
use shoal_api_wire::membership::JoinRequest;
use shoal_node_agent::Agent;
use shoal_node_core_cluster::recovery;
use shoal_node_drivers_certs::{Credentials, Identity};
use shoal_node_manager::Hints;
use shoal_node_manager::Ledger;
use shoal_node_manager::Manager;
use shoal_node_manager::Peers;
use shoal_node_manager::autolock::{self, Autolock};
use shoal_raft_consensus::{Config, Consensus, DataKey, Dial, KeyError, Peer, StartError, State, Stream};
use shoal_raft_objects::{NodeId, RaftId};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// A new manager gives up after this long without data from a leader.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(20);
/// The log is closed within this, or left to be closed by the end of the process.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Raft's connections: to the address that Raft has for a manager, or to the one at which it was found.
struct Dialer {
    credentials: Credentials,
    hints: Hints,
}

#[async_trait]
impl Dial for Dialer {
    async fn dial(&self, peer: &Peer) -> io::Result<Box<dyn Stream>> {
        // Concurrently: an unused address costs a whole timeout, and a hint may arrive meanwhile.
        let hinted = || async { connect(&self.credentials, &peer.node, &self.hints.wait(peer).await).await };
        tokio::select! {
            Ok(stream) = hinted() => Ok(stream),
            recorded = connect(&self.credentials, &peer.node, &peer.addr) => match recorded {
                Err(_) if self.hints.get(peer).is_some() => hinted().await,
                recorded => recorded,
            },
        }
    }
}

/// This node's TLS, and proof that the other end is a manager and the very node that is meant.
pub(super) async fn connect(
    credentials: &Credentials,
    node: &NodeId,
    addr: &str,
) -> io::Result<Box<dyn Stream>> {
    let stream = credentials.connect(addr).await?;
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let leaf = certificates.first().ok_or(io::ErrorKind::PermissionDenied)?;
    let identity = Identity::from_der(leaf).map_err(io::Error::other)?;
    if identity.node != *node {
        let why = format!("{addr} is node {}, not {node}", identity.node);
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
    }
    Ok(Box::new(stream))
}

/// A manager with its Raft and its listener.
pub(crate) struct RunningManager {
    pub manager: Arc<Manager>,
    consensus: Consensus,
    server: Server,
}

impl RunningManager {
    pub fn start(
        membership: &Arc<Membership>,
        server: Server,
        consensus: Consensus,
        parts: &super::Inner,
    ) -> Self {
        server.state.mount_raft(&consensus);
        let ledger = Ledger::new(consensus.clone(), membership.peers.clone());
        let autolock = Autolock::new(
            membership.files.clone(),
            &parts.home.raft(),
            &parts.home.damaged_raft(),
            membership.renewer(Agent::renew),
        );
        let manager = Manager::start(
            ledger,
            autolock,
            parts.http.clone(),
            parts.events.clone(),
            parts.plugins.clone(),
            parts.certificates.clone(),
        );
        server.state.open(manager.clone());
        Self {
            manager,
            consensus,
            server,
        }
    }

    /// Transfers leadership if it leads, ends sessions and calls, closes the log.
    pub async fn stop(self) {
        self.manager.stop().await;
        self.consensus.shutdown().await;
        self.server.close().await;
        drop(self.manager);
        if tokio::time::timeout(CLOSE_TIMEOUT, self.consensus.close())
            .await
            .is_err()
        {
            tracing::warn!("could not close the Raft log yet: a request is still using it");
        }
    }
}

/// Starts the log of a new cluster, empty or with the objects of a backup. This manager leads on return.
pub(super) async fn create(
    membership: &Membership,
    parts: &super::Inner,
    id: RaftId,
    backup: Option<State>,
) -> Result<Consensus, SwarmError> {
    let Some(state) = backup else {
        let consensus = open(membership, parts, id).await?;
        consensus.bootstrap().await?;
        return Ok(consensus);
    };
    let mut writes = recovery::left_behind(&state);
    writes.extend(shoal_node_core_ingress::certificates::pause(&state));
    begin_epoch(config(membership, parts, id), state, writes).await?;
    let consensus = open(membership, parts, id).await?;
    // If Raft stops instead, the first proposal says why.
    let _ = consensus.leadership().wait_for(|l| l.is_self).await;
    Ok(consensus)
}

/// Resumes with the log on this disk.
pub(crate) async fn open(
    membership: &Membership,
    parts: &super::Inner,
    id: RaftId,
) -> Result<Consensus, SwarmError> {
    let home = parts.home.clone();
    blocking(move || home.adopt_next_raft(id)).await?;
    if membership.saved().raft_id == Some(id) && parts.home.is_raft_set_aside() {
        return Err(SwarmError::DamagedLog("its replacement was interrupted".into()));
    }
    let dialer = Arc::new(Dialer {
        credentials: membership.credentials.clone(),
        hints: membership.peers.hints.clone(),
    });
    let config = config(membership, parts, id);
    Consensus::start(config.clone(), dialer)
        .await
        .map_err(|error| match damage(&config, &error) {
            Some(why) => SwarmError::DamagedLog(why),
            None => error.into(),
        })
}

/// Says what is damaged, if that is why the log did not open. A log is as unreadable without its key.
pub(super) fn damage(log: &Config, error: &StartError) -> Option<String> {
    if error.is_damaged() {
        return Some(error.to_string());
    }
    if log.key.is_some() || error.is_disk_full() || !log.dir.exists() {
        return None;
    }
    let path = DataKey::path(&log.dir);
    let fault = match DataKey::load(&path) {
        Ok(None) => "missing",
        Err(KeyError::Format { .. }) => "empty or invalid",
        Ok(Some(_)) | Err(KeyError::Io { .. }) => return None,
    };
    Some(format!("its key file {} is {fault}", path.display()))
}

pub(super) fn config(membership: &Membership, parts: &super::Inner, id: RaftId) -> Config {
    let advertise = membership.saved().advertise_addr;
    let node = membership.credentials.identity().node;
    Config {
        timing: parts.timing,
        key: autolock::log_key(&membership.files),
        ..Config::new(id, node, advertise, parts.home.raft())
    }
}

/// Requests admission to Raft from the leader, then starts it. `server` is open already: the leader calls back.
///
/// A manager that still has a Raft id comes with a damaged log. The leader removes that id, and the log is untouched until then.
pub(crate) async fn join(
    membership: &Membership,
    parts: &super::Inner,
    server: &Server,
    remotes: &[String],
) -> Result<Consensus, SwarmError> {
    let advertise = membership.saved().advertise_addr;
    let admitted =
        membership
            .stop
            .run_until_cancelled(request_admission(&membership.peers, remotes, &advertise));
    let id = RaftId(admitted.await.ok_or_else(error::no_leader)??);
    if membership.saved().raft_id.is_some() {
        let home = parts.home.clone();
        blocking(move || home.set_raft_aside()).await?;
        tracing::warn!(path = %parts.home.damaged_raft().display(), "set the damaged Raft log aside; the leader sends a new one");
        membership.save(|saved| saved.raft_id = None).await?;
    }
    let home = parts.home.clone();
    // The log of an earlier membership must not be reused.
    blocking(move || home.remove_raft()).await?;
    let consensus = open(membership, parts, id).await?;
    membership.save(|saved| saved.raft_id = Some(id)).await?;
    server.state.mount_raft(&consensus);
    let me = membership.credentials.identity().node;
    let mut leadership = consensus.leadership();
    let (mut state, mut watcher) = consensus.watch();
    let admitted = async {
        let _ = leadership.wait_for(|l| l.leader.is_some()).await;
        while state
            .node(&me)
            .is_none_or(|n| n.manager.as_ref().is_none_or(|m| m.raft_id != id))
        {
            if watcher.next().await.is_none() {
                break;
            }
            state = consensus.state();
        }
    };
    let given_up = tokio::select! {
        () = admitted => false,
        () = stalled(&consensus) => true,
        () = membership.stop.cancelled() => true,
    };
    if given_up {
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, consensus.close()).await;
        // The next attempt asks again.
        membership.save(|saved| saved.raft_id = None).await?;
        return Err(Error::unavailable(
            "Timeout was reached before node joined. The attempt to join the swarm was cancelled: the leader did not respond.",
        )
        .into());
    }
    let voting = membership.stop.run_until_cancelled(votes(&consensus));
    if tokio::time::timeout(ADMISSION_TIMEOUT, voting).await.is_err() {
        tracing::warn!(
            "joined the swarm, but this manager is not a voting Raft member yet; `docker node ls` shows it as Reachable once it is one"
        );
    }
    Ok(consensus)
}

/// A user who has added a manager may stop another one next, so a join ends only when the new one votes.
async fn votes(consensus: &Consensus) {
    let me = consensus.me().id;
    while !consensus.members().iter().any(|m| m.peer.id == me && m.confirmed) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// A large snapshot may take any time, as long as it keeps moving to this disk.
async fn stalled(consensus: &Consensus) {
    loop {
        let before = consensus.progress();
        tokio::time::sleep(ADMISSION_TIMEOUT).await;
        // Past the write that admitted it, a manager that is not listed was removed again.
        if consensus.progress() == before || consensus.state().applied() > consensus.me().id.0 {
            return;
        }
    }
}

async fn request_admission(peers: &Peers, remotes: &[String], advertise: &str) -> Result<u64, Error> {
    let mut last = error::no_leader();
    for remote in remotes {
        let request = JoinRequest {
            addr: advertise.to_owned(),
        };
        let asked = peers.at_leader(remote, |mut client| {
            let request = request.clone();
            async move { client.join(request).await }
        });
        match tokio::time::timeout(ADMISSION_TIMEOUT, asked).await {
            Ok(Ok(response)) => return Ok(response.raft_id),
            Ok(Err(status)) => last = error::status(&status),
            Err(_) => last = error::no_leader(),
        }
        peers.forget(remote);
    }
    Err(last)
}
