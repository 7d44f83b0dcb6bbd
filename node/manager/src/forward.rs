//! Where a client's cluster call is answered: here, by the leader, or not at all.

use crate::error;
use crate::ledger::LEADER_PATIENCE;
use crate::manager::Manager;
use crate::peers::Peers;
use shoal_api_backend::{Error, Route};
use shoal_api_wire::pipe::{Call, Pipe, Reconnect};
use shoal_api_wire::tunnel;
use std::num::NonZeroU64;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// One manager has so long to take a call; then the next is asked.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// A manager answers itself while it leads, and passes on to the leader otherwise. While there is none it waits.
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
                // It was deposed, or died, while it was asked.
                _ = leadership.wait_for(|l| l.leader.as_ref() != Some(&leader)) => {}
            }
        }
        if !manager.ledger.may_wait_for_leader(began) {
            return Route::Refuse(error::no_leader());
        }
        manager.ledger.leader_changes(&leader).await;
    }
}

/// A worker passes on to any manager, which passes on to the leader.
pub(crate) async fn from_worker(peers: &Peers, managers: Vec<String>) -> Route {
    use rand::seq::SliceRandom;
    let mut managers = managers;
    managers.shuffle(&mut rand::rng());
    let until = Instant::now() + LEADER_PATIENCE;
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

/// A connection that lasts as long as the manager that answers on it. None if no manager offers one, as with earlier builds.
pub(crate) async fn resumable(
    peers: &Peers,
    mut managers: Vec<String>,
    stop: &CancellationToken,
) -> Option<Pipe> {
    use rand::seq::SliceRandom;
    managers.shuffle(&mut rand::rng());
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
