//! Has the standby renew the leases of the owner's tasks, so that a lost quorum freezes none of them.

use crate::worker::{RETRY_MIN, Worker, copy_id};
use shoal_api_wire::standby::standby_client::StandbyClient;
use shoal_node_agent::{boot_time, renewal_interval};
use shoal_node_core_cluster::standby::rules::{self, Peer};
use shoal_raft_objects::{StandbyOrder, TaskId};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::transport::Channel;

/// Requests that may time out within one lease.
pub const ATTEMPTS_PER_LEASE: u32 = 4;

pub async fn keep_renewing(worker: &Worker) {
    let mut orders = worker.order.subscribe();
    let mut connection = None;
    while orders.wait_for(|order| !order.tasks.is_empty()).await.is_ok() {
        let order = worker.order();
        let mut tasks = worker.link.leases.renewable_by_standby();
        tasks.retain(|task| order.tasks.contains(&task.id));
        let Some(lease) = tasks.iter().filter_map(|task| task.lease).min() else {
            sleep(RETRY_MIN).await;
            continue;
        };
        let due = Instant::now() + renewal_interval(lease);
        let tasks = tasks.iter().map(|task| task.id.clone()).collect();
        // After a failure, a new connection avoids TCP's backoff.
        let renewed = timeout(
            lease / ATTEMPTS_PER_LEASE,
            renew(worker, order, tasks, connection),
        )
        .await;
        connection = renewed.ok().flatten();
        sleep_until(due).await;
    }
}

/// Returns the connection if the standby has granted the renewal.
async fn renew(
    worker: &Worker,
    order: StandbyOrder,
    mut tasks: Vec<TaskId>,
    connection: Option<StandbyClient<Channel>>,
) -> Option<StandbyClient<Channel>> {
    let mut client =
        connection.or_else(|| worker.link.connector.connect(&order.peer, &order.peer_addr).ok())?;
    let sent = boot_time();
    let response = client.renew_lease(copy_id(&order)).await;
    response
        .inspect_err(|error| tracing::debug!(%error, "could not renew a lease at the standby"))
        .ok()?;
    let grantor = Peer::of(&order);
    // Under the lock, so that no grant follows an order that names another standby.
    let newest = worker.node.orders.lock();
    tasks.retain(|task| {
        newest
            .of(&order.id)
            .any(|order| rules::renewed_tasks(order, &grantor).contains(task))
    });
    worker.link.leases.grant_by_standby(&tasks, sent);
    Some(client)
}
