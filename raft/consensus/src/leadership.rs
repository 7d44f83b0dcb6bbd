//! Who leads, as seen from here.

use crate::config::Peer;
use crate::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Raft, ServerState};
use shoal_raft_log::types::TypeConfig;
use shoal_raft_objects::RaftId;
use std::time::Duration;
use tokio::sync::watch;

/// A new leader waits so long for a majority before it asks again.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Leadership {
    pub term: u64,
    /// The manager that leads this term, if one is known.
    pub leader: Option<Peer>,
    /// This manager leads, and its state holds everything that was decided under earlier leaders.
    pub is_self: bool,
}

type Metrics<RT> = RaftServerMetrics<TypeConfig<RT>>;

/// Waits until the vote, the state or a membership differs from `view`. False if openraft has stopped.
///
/// The metrics themselves also change with each message from the leader.
pub(crate) async fn role_changed<RT: AsyncRuntime>(
    metrics: &mut WatchReceiverOf<TypeConfig<RT>, Metrics<RT>>,
    mut view: Metrics<RT>,
) -> bool {
    while metrics.changed().await.is_ok() {
        let now = metrics.borrow_watched();
        view.last_leader_contact = now.last_leader_contact;
        if *now != view {
            return now.state != ServerState::Shutdown;
        }
    }
    false
}

fn seen<RT: AsyncRuntime>(metrics: &Metrics<RT>) -> (Leadership, bool) {
    let leader = metrics.current_leader.map(|id| {
        let member = metrics
            .membership_config
            .get_node(&id)
            .cloned()
            .unwrap_or_default();
        Peer {
            id: RaftId(id),
            node: member.node,
            addr: member.addr,
        }
    });
    let leads = metrics.state.is_leader() && metrics.current_leader == Some(metrics.id);
    let leadership = Leadership {
        term: metrics.vote.leader_id.term,
        leader,
        is_self: false,
    };
    (leadership, leads)
}

/// A read that a majority confirms within `timeout`. It relies on no lease.
pub(crate) fn read_index(timeout: Duration) -> LinearizerOption {
    LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(timeout)
}

/// Keeps `out` up to date until the node stops.
pub(crate) async fn follow<RT: AsyncRuntime>(
    raft: Raft<TypeConfig<RT>, Machine<RT>>,
    out: watch::Sender<Leadership>,
) {
    let mut metrics = raft.server_metrics();
    loop {
        let mut view = metrics.borrow_and_update().clone();
        let (mut now, leads) = seen(&view);
        if leads && !(out.borrow().is_self && out.borrow().term == now.term) {
            // Announced once the first entry of the own term is applied, and with it all earlier ones. Readers see
            // nobody lead until then, rather than a leader that does not answer.
            now.leader = None;
            replace(&out, now);
            let ready = raft.ensure_linearizable(read_index(CONFIRMATION_TIMEOUT)).await;
            view = metrics.borrow_and_update().clone();
            let (again, still) = seen(&view);
            now = again;
            now.is_self = still && ready.is_ok();
            if still && !now.is_self {
                now.leader = None;
                replace(&out, now);
                RT::sleep(Duration::from_millis(50)).await;
                continue;
            }
        } else {
            now.is_self = leads;
        }
        replace(&out, now);
        if !role_changed::<RT>(&mut metrics, view).await {
            break;
        }
    }
    replace(&out, Leadership::default());
}

fn replace(out: &watch::Sender<Leadership>, now: Leadership) {
    out.send_if_modified(|old| {
        let differs = *old != now;
        *old = now;
        differs
    });
}
