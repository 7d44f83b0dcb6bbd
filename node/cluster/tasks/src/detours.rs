//! Reads a task's listeners as its visitors find them, after leading those to servers that listen only on the task's host name.

use crate::TaskRunner;
use crate::listening::{http_ports, read_listeners};
use shoal_api_types::container::ContainerInspect;
use shoal_node_core_host::task::routed_port::internal_servers;
use shoal_raft_objects::Task;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

pub(crate) struct Detours<'a> {
    runner: &'a TaskRunner,
    container: &'a ContainerInspect,
    internal: &'a BTreeSet<IpAddr>,
    ports: BTreeSet<u16>,
    /// The servers of the last attempt, and whether visitors reach them.
    last: (BTreeSet<SocketAddrV4>, bool),
}

impl<'a> Detours<'a> {
    pub fn new(
        runner: &'a TaskRunner,
        task: &Task,
        container: &'a ContainerInspect,
        internal: &'a BTreeSet<IpAddr>,
    ) -> Self {
        let published = task.ports.iter().map(|port| port.target_port);
        Detours {
            runner,
            container,
            internal,
            ports: published.chain(http_ports(task, container)).collect(),
            last: Default::default(),
        }
    }

    /// A server that visitors are led to appears on 0.0.0.0. `None` once the process is gone.
    pub async fn read_listeners(&mut self) -> Option<BTreeSet<SocketAddr>> {
        let mut listeners = read_listeners(self.container.state.pid).await?;
        let servers = internal_servers(&self.ports, &listeners, self.internal);
        if !servers.is_subset(&self.last.0) {
            let (overlays, id, wanted) = (
                self.runner.overlays.clone(),
                self.container.id.clone(),
                servers.clone(),
            );
            let led = shoal_node_spawn::spawn_blocking(move || overlays.lead_to_servers(&id, &wanted))
                .await
                .ok()?;
            if let Err(error) = &led {
                tracing::warn!(container = self.container.id, %error, "could not forward ports to the address of the host name");
            }
            self.last = (servers.clone(), led.is_ok());
        }
        for server in servers.into_iter().filter(|_| self.last.1) {
            listeners.remove(&server.into());
            listeners.insert((Ipv4Addr::UNSPECIFIED, server.port()).into());
        }
        Some(listeners)
    }
}
