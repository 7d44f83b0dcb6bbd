//! Routes a client's cluster request: to this node, to the leader, or to an error.

use crate::error;
use shoal_api_backend::{Error, Route};
use shoal_api_wire::pipe::{Call, Pipe, Reconnect};
use shoal_api_wire::tunnel;
use shoal_node_manager::LEADER_TIMEOUT;
use shoal_node_manager::Manager;
use shoal_node_manager::Peers;
use std::num::NonZeroU64;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Timeout for one manager to accept a call; then the next is tried.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// The leader serves the request, and a follower forwards it. Waits while there is no leader.
pub(crate) async fn from_manager(manager: &Manager) -> Route {
    let began = Instant::now();
    loop {
        let (leader, is_self) = match manager.ledger.leader().await {
            Ok(found) => found,
            Err(refusal) => return Route::Refuse(refusal),
        };
        if is_self {
            return Route::Local;
        }
        let mut leadership = manager.ledger.leadership();
        if let Ok(channel) = manager.ledger.peers.channel(&leader.addr) {
            tokio::select! {
                opened = tokio::time::timeout(OPEN_TIMEOUT, tunnel::open(channel, true)) => {
                    if let Ok(Ok(stream)) = opened {
                        return Route::Remote(Box::new(stream));
                    }
                    manager.ledger.peers.forget(&leader.addr);
                }
                // It was deposed, or died, meanwhile.
                _ = leadership.wait_for(|l| l.leader.as_ref() != Some(&leader)) => {}
            }
        }
        if !manager.ledger.may_wait_for_leader(began) {
            return Route::Refuse(error::no_leader());
        }
        manager.ledger.leader_changes(&leader).await;
    }
}

/// A worker forwards to the first manager that responds, which forwards to the leader.
pub(crate) async fn from_worker(peers: &Peers, managers: Vec<String>) -> Route {
    let until = Instant::now() + LEADER_TIMEOUT;
    let mut last = error::no_leader();
    loop {
        for addr in &managers {
            let Ok(channel) = peers.channel(addr) else {
                continue;
            };
            match tokio::time::timeout(OPEN_TIMEOUT, tunnel::open(channel, false)).await {
                Ok(Ok(stream)) => return Route::Remote(Box::new(stream)),
                Ok(Err(status)) if status.code() == tonic::Code::PermissionDenied => {
                    return Route::Refuse(Error::unavailable(error::WORKER));
                }
                Ok(Err(status)) => {
                    tracing::debug!(%addr, %status, "could not forward a request to a manager");
                    peers.forget(addr);
                    last = error::no_leader();
                }
                Err(_) => peers.forget(addr),
            }
            if Instant::now() >= until {
                return Route::Refuse(last);
            }
        }
        if Instant::now() >= until || managers.is_empty() {
            return Route::Refuse(last);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// A connection that lasts as long as the manager that serves it. None if no manager offers one, as in older versions.
pub(crate) async fn resumable(
    peers: &Peers,
    managers: Vec<String>,
    stop: &CancellationToken,
) -> Option<Pipe> {
    for addr in managers {
        let peers = peers.clone();
        let connect = move || connect_cluster(peers.clone(), addr.clone());
        if let Reconnect::Connected(call) = connect().await {
            let id = NonZeroU64::new(rand::random()).unwrap_or(NonZeroU64::MIN);
            return Some(Pipe::resumable(*call, id, stop, connect));
        }
    }
    None
}

async fn connect_cluster(peers: Peers, addr: String) -> Reconnect {
    let call = async { Call::connect_cluster(peers.channel(&addr)?).await };
    match tokio::time::timeout(OPEN_TIMEOUT, call).await {
        Ok(Ok(call)) => Reconnect::Connected(Box::new(call)),
        Ok(Err(status)) if status.code() == tonic::Code::PermissionDenied => Reconnect::Never,
        _ => {
            peers.forget(&addr);
            Reconnect::Later
        }
    }
}
