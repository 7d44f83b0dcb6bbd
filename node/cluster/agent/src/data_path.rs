//! Runs this node's periodic probes of the data path, and those that a manager requests.

use crate::executor::Executor;
use crate::runner::Shared;
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_api_wire::dispatcher::{CrossCheckRequest, FromAgent, HostsProbed, ProbeHosts, from_agent};
use shoal_node_core_network::overlay::Evidence;
use shoal_raft_objects::NodeId;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{MissedTickBehavior, timeout};
use tonic::transport::Channel;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const ROUND_TIMEOUT: Duration = Duration::from_millis(800);
const CROSS_CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Cross-checks slow down to one in so many rounds: if the port is blocked everywhere, every node requests them.
const CROSS_CHECK_ROUNDS_MAX: u64 = 16;

/// Requests of managers that are under way. Each occupies a thread.
static REQUESTS: Semaphore = Semaphore::const_new(16);

/// Runs a round of probes every second, also without managers. `manager` is the channel of the current session.
pub(crate) async fn monitor(shared: Arc<Shared>, manager: watch::Receiver<Option<Channel>>) {
    let (mut applied, mut is_assigned) = (shared.networks.applied(), false);
    let mut rounds = tokio::time::interval(ROUND_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut cross_checked, mut silent_rounds) = (false, 0_u64);
    loop {
        tokio::select! {
            _ = rounds.tick() => {}
            // The next round sets up the beacon.
            Ok(()) = applied.changed(), if !is_assigned => {}
        }
        is_assigned |= *applied.borrow() > 0;
        let silent = shared
            .executor
            .check_paths(is_assigned, cross_checked, ROUND_TIMEOUT)
            .await;
        silent_rounds = if silent.is_empty() { 0 } else { silent_rounds + 1 };
        let is_due = silent_rounds.is_power_of_two() || silent_rounds % CROSS_CHECK_ROUNDS_MAX == 1;
        let channel = manager.borrow().clone();
        cross_checked = match channel {
            Some(channel) if is_due => reach_each_other(channel, &silent).await,
            _ => false,
        };
    }
}

/// False also if the manager cannot find out.
async fn reach_each_other(manager: Channel, nodes: &[NodeId]) -> bool {
    let nodes = nodes.iter().map(NodeId::to_string).collect();
    let mut client = DispatcherClient::new(manager);
    let response = timeout(
        CROSS_CHECK_TIMEOUT,
        client.cross_check(CrossCheckRequest { nodes }),
    )
    .await;
    matches!(response, Ok(Ok(response)) if response.get_ref().connected)
}

/// Responds in the background. A manager that gets no response concludes nothing.
pub(crate) fn respond(
    executor: Arc<dyn Executor>,
    request: ProbeHosts,
    session: mpsc::WeakSender<FromAgent>,
) {
    let Ok(permit) = REQUESTS.try_acquire() else {
        return;
    };
    let ProbeHosts {
        id,
        hosts,
        timeout_ms,
    } = request;
    let hosts = hosts
        .into_iter()
        .filter_map(|(node, evidence)| Some((NodeId::from(node), Evidence::parse(&evidence)?)));
    let hosts: Vec<_> = hosts.collect();
    shoal_node_spawn::spawn(async move {
        let results = executor
            .probe_hosts(hosts, Duration::from_millis(timeout_ms.into()))
            .await;
        drop(permit);
        let responds = results
            .into_iter()
            .map(|(node, responds)| (node.to_string(), responds))
            .collect();
        let message = Some(from_agent::Message::HostsProbed(HostsProbed { id, responds }));
        if let Some(session) = session.upgrade() {
            let _ = session.try_send(FromAgent { message });
        }
    });
}
