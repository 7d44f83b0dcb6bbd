//! An agent's sessions and lease renewals: the simulated I/O around the product's [`Search`], [`Pulse`] and `Orders`.

use crate::cluster::dispatcher::{FromAgent, FromManager};
use crate::cluster::host::Host;
use crate::cluster::network::Network;
use crate::cluster::runtime::{self, uptime};
use crate::cluster::stream::{self, Stream, transmit};
use crate::cluster::world::World;
use rand::RngExt;
use rand::seq::SliceRandom;
use shoal_node_core_cluster::lease;
use shoal_node_core_session::{Beat, Next, Pulse, Search, Timing};
use shoal_raft_objects::{NodeId, TaskId};
use std::cell::RefMut;
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;

const RENEW_EVERY: Duration = Duration::from_millis(500);

type Link = Stream<FromAgent, FromManager>;

#[derive(Clone)]
struct Agent {
    world: World,
    network: Network,
    node: NodeId,
    number: u64,
    owner: runtime::Owner,
}

/// Starts the host's agent, unless it runs.
pub fn start(world: &World, node: &NodeId) {
    let inside = &mut *world.borrow_mut();
    let Some(host) = inside.hosts.get_mut(node).filter(|host| host.agent.is_none()) else {
        return;
    };
    inside.owners += 1;
    host.agent = Some(inside.owners);
    let agent = Agent {
        world: world.clone(),
        network: inside.network.clone(),
        node: node.clone(),
        number: host.number,
        owner: inside.owners,
    };
    runtime::spawn_for(agent.owner, agent.clone().keep_leases());
    runtime::spawn_for(agent.owner, agent.keep_session());
}

impl Agent {
    fn host(&self) -> RefMut<'_, Host> {
        RefMut::map(self.world.borrow_mut(), |inside| {
            inside.hosts.get_mut(&self.node).expect("hosts are never removed")
        })
    }

    fn random(&self) -> f64 {
        self.world.borrow_mut().rng.random()
    }

    async fn keep_session(self) {
        let mut search = Search::new(Timing::default());
        loop {
            let (manager, link, timing) = self.find(search).await;
            let mut pulse = Pulse::new(timing, uptime(), self.random());
            self.host().orders.begin(timing.grace, uptime());
            self.host().session = Some((manager, link.out.clone()));
            self.converse(link, &mut pulse).await;
            if self.host().session.take().is_none() {
                // It has announced a restart.
                return;
            }
            self.world.borrow_mut().count("sessions lost");
            search = Search::after(&pulse, Some(manager), uptime(), self.random());
        }
    }

    async fn find(&self, mut search: Search<u64>) -> (u64, Link, Timing) {
        let (results, mut attempts) = unbounded_channel();
        loop {
            let mut managers: Vec<u64> = self.world.borrow().managers.keys().copied().collect();
            managers.shuffle(&mut self.world.borrow_mut().rng);
            managers.sort_by_key(|manager| *manager != self.number);
            match search.poll(&managers, uptime()) {
                Next::Try(manager) => {
                    let (agent, results, limit) =
                        (self.clone(), results.clone(), search.timing().hello_timeout());
                    runtime::spawn_for(self.owner, async move {
                        tokio::select! {
                            biased;
                            () = results.closed() => {}
                            opened = runtime::timeout(limit, agent.open(manager)) => drop(results.send((manager, opened.flatten()))),
                        }
                    });
                }
                Next::Wait(pause) => match runtime::timeout(pause, attempts.recv()).await.flatten() {
                    Some((manager, Some((link, timing)))) => return (manager, link, timing),
                    Some((manager, None)) => search.record_failure(&manager, self.random()),
                    None => {}
                },
            }
        }
    }

    async fn open(&self, manager: u64) -> Option<(Link, Timing)> {
        let (mut link, server): (Link, _) = stream::connect(&self.network, self.number, manager).await?;
        transmit(&self.network, self.number, manager).await;
        let dispatcher = self.world.borrow().dispatcher(manager)?;
        runtime::spawn_for(dispatcher.owner, dispatcher.serve(self.node.clone(), server));
        match link.incoming.recv().await? {
            FromManager::Welcome(timing) => Some((link, timing)),
            _ => None,
        }
    }

    async fn converse(&self, mut link: Link, pulse: &mut Pulse) {
        loop {
            let received = match pulse.poll(uptime()) {
                Beat::Leave => return,
                Beat::Send => {
                    let _ = link.out.send(FromAgent::Heartbeat);
                    continue;
                }
                Beat::Wait(pause) => runtime::timeout(pause, link.incoming.recv()).await,
            };
            let Some(message) = received else { continue };
            if message.is_none() || self.host().orders.extend(pulse.timing().grace, uptime()).is_err() {
                return;
            }
            match message {
                Some(FromManager::Assignments(set)) => self.host().assign(&set),
                _ => pulse.record_response(uptime()),
            }
        }
    }

    async fn keep_leases(self) {
        loop {
            runtime::sleep(RENEW_EVERY).await;
            let host = self.host();
            let Some((manager, _)) = host.session else {
                continue;
            };
            for (id, container) in host.tasks.iter().filter(|(_, c)| !c.state.is_terminal()) {
                if let Some(lease) = container.task.lease {
                    runtime::spawn_for(self.owner, self.clone().renew(manager, id.clone(), lease));
                }
            }
        }
    }

    async fn renew(self, manager: u64, task: TaskId, lease: Duration) {
        let until = uptime() + lease;
        transmit(&self.network, self.number, manager).await;
        let Some(dispatcher) = self.world.borrow().dispatcher(manager) else {
            return;
        };
        let state = dispatcher.consensus.barrier().await;
        transmit(&self.network, manager, self.number).await;
        if state.is_ok_and(|state| lease::may_renew(&state, &self.node, &task))
            && let Some(container) = self.host().tasks.get_mut(&task)
        {
            container.leased_until = until.max(container.leased_until);
        }
    }
}
