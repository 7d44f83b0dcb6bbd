//! Stores the managers' orders, and runs a worker for each.

use crate::last_round::LastRound;
use crate::node::Node;
use crate::worker::{RETRY_MAX, Worker, send_report};
use crate::{holder, owner, renewer, switch};
use shoal_api_backend::Bytes;
use shoal_node_agent::StandbyLink;
use shoal_node_core_cluster::standby::rules;
use shoal_node_os::file;
use shoal_raft_objects::{Duty, StandbyId, StandbyOrder, codec};
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;

pub const ORDERS_BYTES_MAX: u64 = 64 << 20;

/// The two things that the orders of one record can be about.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Subject {
    Volumes,
    Copy,
}

type Key = (StandbyId, Subject);

struct Supervisor {
    node: Arc<Node>,
    link: Arc<StandbyLink>,
    workers: HashMap<Key, Arc<Worker>>,
    /// The newest task of each subject.
    tasks: HashMap<Key, AbortOnDropHandle<()>>,
    /// The file's content.
    saved: Bytes,
}

/// Returns when the agent stops.
pub async fn run(node: Arc<Node>, link: StandbyLink) {
    let stop = link.stop.clone();
    let mut supervisor = Supervisor {
        node,
        link: Arc::new(link),
        workers: HashMap::new(),
        tasks: HashMap::new(),
        saved: Bytes::new(),
    };
    let (node, link) = (supervisor.node.clone(), supervisor.link.clone());
    tokio::select! {
        () = stop.cancelled() => {}
        () = supervisor.follow_orders() => {}
        () = renewer::keep_ready(&node, &link) => {}
    }
    let last_rounds = supervisor
        .workers
        .values()
        .filter_map(LastRound::prepare)
        .collect();
    *node.last_rounds.lock() = last_rounds;
    supervisor.apply(Vec::new());
}

impl Supervisor {
    async fn follow_orders(&mut self) {
        if let Err(error) = self.resume().await {
            tracing::warn!(%error, "could not read the orders for standby copies; waiting for the managers");
        }
        let mut received = self.link.orders.clone();
        while received.changed().await.is_ok() {
            let bytes = received.borrow_and_update().clone();
            if let Err(error) = self.accept(bytes).await {
                tracing::warn!(%error, "could not save the orders for standby copies; retrying");
                tokio::time::sleep(RETRY_MAX).await;
                received.mark_changed();
            }
        }
    }

    async fn resume(&mut self) -> io::Result<()> {
        let path = self.link.orders_file.clone();
        if let Some(bytes) =
            shoal_node_spawn::spawn_blocking(move || file::read(&path, ORDERS_BYTES_MAX)).await??
        {
            let mut orders: Vec<StandbyOrder> = codec::decode(&bytes).map_err(io::Error::other)?;
            // The other duties rename or delete data, and the managers may have withdrawn them since.
            orders.retain(|order| matches!(order.duty, Duty::Send | Duty::Receive { .. }));
            self.saved = bytes.into();
            self.apply(orders);
        } else {
            // A node without orders needs no file.
            self.saved = codec::encode(&Vec::<StandbyOrder>::new())
                .map_err(io::Error::other)?
                .into();
        }
        Ok(())
    }

    async fn accept(&mut self, bytes: Bytes) -> io::Result<()> {
        let mut orders = codec::decode(&bytes).map_err(io::Error::other)?;
        self.keep_later_epochs(&mut orders).await?;
        let bytes: Bytes = codec::encode(&orders).map_err(io::Error::other)?.into();
        if bytes != self.saved {
            // A failed write may leave either content.
            self.saved.clear();
            let (path, content) = (self.link.orders_file.clone(), bytes.clone());
            shoal_node_spawn::spawn_blocking(move || file::replace(&path, &content, 0o600)).await??;
            self.saved = bytes;
        }
        self.apply(orders);
        for id in switch::list_copies(&self.node).await {
            let (key, node) = ((id.clone(), Subject::Copy), self.node.clone());
            if !self.workers.contains_key(&key) {
                self.enqueue(key, async move { switch::set_aside(&node, id).await });
            }
        }
        Ok(())
    }

    /// Reports the saved orders that the managers may have forgotten, and keeps them in the place of earlier ones.
    async fn keep_later_epochs(&self, orders: &mut Vec<StandbyOrder>) -> io::Result<()> {
        let mut saved = self.node.orders.lock().stored.clone();
        saved.retain(|own| rules::may_be_forgotten(own, orders));
        for own in saved {
            let mut session = self.link.session.clone();
            let channel = session
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|channel| channel.clone());
            let channel = channel.ok_or(io::ErrorKind::NotConnected)?;
            send_report(channel, own.report())
                .await
                .map_err(io::Error::other)?;
            if orders.iter().any(|order| order.id == own.id) {
                tracing::warn!(
                    replica = own.name,
                    "the managers have forgotten which node has the replica's newest data"
                );
                orders.retain(|order| order.id != own.id);
                orders.push(own);
            }
        }
        Ok(())
    }

    fn apply(&mut self, orders: Vec<StandbyOrder>) {
        {
            let mut shared = self.node.orders.lock();
            shared.stored.clone_from(&orders);
            shared.receivers.retain(|_, receiver| !receiver.is_closed());
        }
        self.node.orders_changed.notify_one();
        self.tasks.retain(|_, task| !task.is_finished());
        let mut orders: HashMap<_, _> = orders.into_iter().map(|order| (key_of(&order), order)).collect();
        self.workers.retain(|key, worker| {
            let old = worker.order();
            if !orders.get(key).is_some_and(|new| is_same_work(&old, new)) {
                worker.stop.cancel();
                return false;
            }
            if let Some(new) = orders.remove(key).filter(|new| *new != old) {
                worker.order.send_replace(new);
            }
            true
        });
        for (key, order) in orders {
            let worker = Arc::new(Worker::new(self.node.clone(), self.link.clone(), order));
            self.workers.insert(key.clone(), worker.clone());
            self.enqueue(key, async move {
                tokio::join!(
                    carry_out(&worker),
                    worker.stop.run_until_cancelled(worker.keep_reporting())
                );
            });
        }
    }

    /// Work on one subject never overlaps, so a fence reports a commit that was under way.
    fn enqueue(&mut self, key: Key, work: impl Future<Output = ()> + Send + 'static) {
        let previous = self.tasks.remove(&key);
        let task = shoal_node_spawn::spawn(async move {
            if let Some(previous) = previous {
                let _ = previous.await;
            }
            work.await;
        });
        self.tasks.insert(key, AbortOnDropHandle::new(task));
    }
}

async fn carry_out(worker: &Worker) {
    match worker.order().duty {
        Duty::Send => drop(worker.stop.run_until_cancelled(owner::run(worker)).await),
        Duty::Receive { .. } => holder::run(worker).await,
        Duty::Fence(_) => switch::complete(worker, || switch::fence(worker)).await,
        Duty::Activate => switch::complete(worker, || switch::activate(worker)).await,
        Duty::Retire => switch::complete(worker, || switch::retire(worker)).await,
        Duty::Discard => switch::complete(worker, || switch::discard(worker)).await,
        Duty::Keep => {}
    }
}

fn key_of(order: &StandbyOrder) -> Key {
    let subject = match order.duty {
        Duty::Send | Duty::Retire => Subject::Volumes,
        _ => Subject::Copy,
    };
    (order.id.clone(), subject)
}

fn is_same_work(old: &StandbyOrder, new: &StandbyOrder) -> bool {
    let is_same_duty =
        old.duty == new.duty || matches!((old.duty, new.duty), (Duty::Receive { .. }, Duty::Receive { .. }));
    is_same_duty
        && (old.epoch, old.generation, &old.peer, &old.volumes)
            == (new.epoch, new.generation, &new.peer, &new.volumes)
}
