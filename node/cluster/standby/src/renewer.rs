//! `shoal-renewer`: a process that has the standbys renew this node's leases while the daemon is stopped or hangs.
//!
//! The daemon writes a [`Plan`] to its standard input after each change, and empty lines in between. While that pipe is silent
//! or closed it follows the last plan, until the containers have ended, the disk fails or an agent runs again. It has no log: the
//! standby reports its requests.

use crate::health::{CHECK_INTERVAL, DiskProbe};
use crate::leases::ATTEMPTS_PER_LEASE;
use crate::node::Node;
use crate::supervisor::ORDERS_BYTES_MAX;
use crate::worker::{RETRY_MAX, copy_id};
use serde::{Deserialize, Serialize};
use shoal_api_wire::standby::CopyId;
use shoal_node_agent::{StandbyConnector, StandbyLink, boot_time, renewal_interval};
use shoal_node_core_cluster::standby::rules::{self, Peer};
use shoal_node_engine::Lease;
use shoal_node_os::file;
use shoal_raft_objects::{Duty, StandbyOrder, TaskId, codec};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const NAME: &str = "shoal-renewer";
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Serialize, Deserialize)]
struct Plan {
    /// On a manager with autolock, the key on disk is encrypted.
    pems: [String; 3],
    orders_file: PathBuf,
    tasks_file: PathBuf,
    volumes: PathBuf,
    containers: Vec<Container>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Container {
    task: TaskId,
    lease: Duration,
    run_dir: PathBuf,
}

impl Container {
    fn extend(&self, deadline: Duration) -> io::Result<()> {
        Lease {
            deadline,
            freezes: false,
        }
        .send_renewal(&self.run_dir)
    }

    /// The watchdog ignores a deadline in the past, and ends with its container.
    fn is_running(&self) -> bool {
        let sent = self.extend(Duration::ZERO);
        !sent.is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused))
    }
}

/// The daemon's handle.
pub(crate) struct Renewer {
    process: Child,
    /// The containers and the certificate's number of the last plan.
    sent: (Vec<Container>, u64),
}

/// Keeps a renewer waiting for as long as this node has containers with such leases.
pub(crate) async fn keep_ready(node: &Node, link: &StandbyLink) {
    loop {
        if node.orders.lock().stored.iter().any(has_leases) && node.config.cluster_access {
            if let Err(error) = send_plan(node, link).await {
                tracing::warn!(%error, "could not prepare the renewal of leases without the daemon; retrying");
                sleep(RETRY_MAX).await;
            }
            sleep(POLL_INTERVAL).await;
        } else {
            dismiss(node).await;
            node.orders_changed.notified().await;
        }
    }
}

pub(crate) async fn dismiss(node: &Node) {
    if let Some(mut renewer) = node.renewer.lock().await.take() {
        // It may have ended already.
        let _ = renewer.process.kill().await;
    }
}

fn has_leases(order: &StandbyOrder) -> bool {
    order.duty == Duty::Send && !order.tasks.is_empty()
}

async fn send_plan(node: &Node, link: &StandbyLink) -> io::Result<()> {
    let mut run_dirs = node.config.containers.task_run_dirs();
    let tasks = link.leases.renewable_by_standby();
    let containers = tasks.iter().filter_map(|task| {
        Some(Container {
            task: task.id.clone(),
            lease: task.lease?,
            run_dir: run_dirs.remove(task.id.as_str())?,
        })
    });
    let mut wanted = (Vec::from_iter(containers), link.certificate_number());
    wanted.0.sort();
    let mut slot = node.renewer.lock().await;
    slot.take_if(|renewer| !matches!(renewer.process.try_wait(), Ok(None)));
    // An agent that stops drops its leases, although the containers continue.
    if link.stop.is_cancelled() {
        return Ok(());
    }
    let mut line = Vec::new();
    if slot.as_ref().is_none_or(|renewer| renewer.sent != wanted) {
        line = serde_json::to_vec(&Plan {
            pems: link.read_pems().await?,
            orders_file: link.orders_file.clone(),
            tasks_file: link.tasks_file.clone(),
            volumes: node.config.volumes.directory().to_owned(),
            containers: wanted.0.clone(),
        })?;
    }
    line.push(b'\n');
    let renewer = slot.take().map_or_else(spawn, Ok)?;
    let renewer = slot.insert(renewer);
    let input = renewer.process.stdin.as_mut().ok_or(ErrorKind::BrokenPipe)?;
    input.write_all(&line).await?;
    renewer.sent = wanted;
    Ok(())
}

fn spawn() -> io::Result<Renewer> {
    let mut command = Command::new("/proc/self/exe");
    // Its own group spares it the Ctrl-C of a daemon in a terminal.
    command.arg0(NAME).process_group(0).env_remove("NOTIFY_SOCKET");
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    Ok(Renewer {
        process: command.spawn()?,
        sent: Default::default(),
    })
}

pub fn is_invoked() -> bool {
    std::env::args_os().next().is_some_and(|name| name == NAME)
}

/// The renewer's `main`.
pub fn run() -> io::Result<()> {
    // Only for `ps`, which would show "exe".
    let _ = std::fs::write("/proc/self/comm", NAME);
    let (latest, plans) = watch::channel(None);
    std::thread::Builder::new().spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            let new = serde_json::from_str::<Plan>(&line).ok().map(Arc::new);
            latest.send_modify(|plan: &mut Option<Arc<Plan>>| *plan = new.or(plan.take()));
        }
    })?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(watch_daemon(plans));
    runtime.shutdown_background();
    result
}

/// `plans` signals each line from the daemon.
async fn watch_daemon(mut plans: watch::Receiver<Option<Arc<Plan>>>) -> io::Result<()> {
    loop {
        let plan = plans.borrow_and_update().clone();
        let during_hang = async {
            if let Some(plan) = &plan
                && let Some(lease) = plan.containers.iter().map(|own| own.lease).min()
            {
                sleep(lease / ATTEMPTS_PER_LEASE).await;
                // Whatever ends it, the daemon may continue.
                let _ = plan.follow().await;
            }
        };
        let heard = tokio::select! {
            heard = plans.changed() => heard,
            () = during_hang => plans.changed().await,
        };
        match (heard, plan) {
            (Ok(()), _) => {}
            (Err(_), Some(plan)) => return plan.follow().await,
            (Err(_), None) => return Ok(()),
        }
    }
}

impl Plan {
    async fn follow(&self) -> io::Result<()> {
        let saved_at = || self.tasks_file.metadata().and_then(|found| found.modified()).ok();
        let at_exit = saved_at();
        let agent_returns = async {
            while saved_at() == at_exit {
                sleep(POLL_INTERVAL).await;
            }
        };
        let disk_fails = async {
            let mut disk = DiskProbe::new(&self.volumes);
            while disk.find_fault().await.is_none() {
                sleep(CHECK_INTERVAL).await;
            }
        };
        let (connector, orders) = (
            StandbyConnector::from_pems(self.pems.clone())?,
            self.read_orders()?,
        );
        let orders = orders.iter().filter(|order| has_leases(order));
        let renewals = orders.map(|order| self.keep_renewing(&connector, order));
        tokio::select! {
            ended = futures_util::future::try_join_all(renewals) => ended.map(drop),
            () = agent_returns => Ok(()),
            () = disk_fails => Ok(()),
        }
    }

    fn read_orders(&self) -> io::Result<Vec<StandbyOrder>> {
        let bytes = file::read(&self.orders_file, ORDERS_BYTES_MAX)?.ok_or(ErrorKind::NotFound)?;
        codec::decode(&bytes).map_err(io::Error::other)
    }

    async fn keep_renewing(&self, connector: &StandbyConnector, order: &StandbyOrder) -> io::Result<()> {
        let connect = || connector.connect(&order.peer, &order.peer_addr).ok();
        let mut connection = None;
        loop {
            let own = self
                .containers
                .iter()
                .filter(|own| order.tasks.contains(&own.task) && own.is_running());
            let shortest = own.map(|own| own.lease).min();
            let (Some(lease), Some(mut client)) = (shortest, connection.take().or_else(connect)) else {
                return Ok(());
            };
            let request = CopyId {
                without_daemon_ms: lease.as_millis() as u64,
                ..copy_id(order)
            };
            let sent = boot_time();
            let response = timeout(lease / ATTEMPTS_PER_LEASE, client.renew_lease(request)).await;
            if let Ok(Ok(_)) = response {
                self.apply_grant(order, sent)?;
                connection = Some(client);
            }
            sleep(renewal_interval(lease)).await;
        }
    }

    /// Reads the orders again, because a new daemon may have stored one that names another standby.
    fn apply_grant(&self, order: &StandbyOrder, sent: Duration) -> io::Result<()> {
        for newest in self.read_orders()?.iter().filter(|newest| newest.id == order.id) {
            let tasks = rules::renewed_tasks(newest, &Peer::of(order));
            for container in self.containers.iter().filter(|own| tasks.contains(&own.task)) {
                // It may have ended.
                let _ = container.extend(sent.saturating_add(container.lease));
            }
        }
        Ok(())
    }
}
