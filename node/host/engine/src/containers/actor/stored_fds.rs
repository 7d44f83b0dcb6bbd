//! The descriptors that a container's shim keeps open while the daemon restarts.

use super::Actor;
use crate::state::Owner;
use shoal_node_drivers_shim::{ECHO_FDS, Error, Shim};
use std::os::fd::OwnedFd;

/// The resolver's sockets, for the next daemon.
pub(super) const RESOLVER: &str = "resolver";
/// The namespace of the node's beacon, which shows other nodes that a task is alive here.
const BEACON: &str = "beacon";
/// The private key of the daemon's own WireGuard. Other nodes could learn a new one only from a manager.
const TUNNEL_KEY: &str = "tunnel-key";

impl Actor {
    /// Called when the container gets a process or a network.
    pub(super) fn store_fds(&self) {
        if let Some(process) = &self.process {
            self.services
                .networks()
                .set_process(&self.record.id, process.shim.pid());
        }
        self.store(RESOLVER, self.services.networks().resolver_fds(&self.record.id));
        if self.record.owner() == Owner::Cluster {
            // The periodic probes log why there is none.
            if let Ok((namespace, echo)) = self.services.networks().beacon() {
                self.store(BEACON, vec![namespace]);
                self.store(ECHO_FDS, vec![echo]);
            }
            self.store_tunnel_key();
        }
    }

    /// Works in the background, because the key is locked while the cluster's networks are applied.
    fn store_tunnel_key(&self) {
        let Some(process) = &self.process else { return };
        let (shim, id) = (process.shim.clone(), self.record.id.clone());
        let networks = self.services.networks().clone();
        shoal_node_spawn::spawn(async move {
            match shoal_node_spawn::spawn_blocking(move || networks.tunnel_key()).await {
                Ok(Ok(Some(key))) => store(shim, id, TUNNEL_KEY, vec![key]).await,
                Ok(Err(error)) => {
                    tracing::warn!(id, %error, "could not store the tunnel's key in a task's shim")
                }
                Ok(Ok(None)) | Err(_) => {}
            }
        });
    }

    /// Takes the node's beacon and its tunnel's key back from the shim of a task.
    pub(super) async fn restore_data_path(&mut self, shim: &Shim) {
        if self.record.owner() != Owner::Cluster {
            return;
        }
        if let Some(fd) = restore(shim, &self.record.id, BEACON).await.pop()
            && let Err(error) = self.services.networks().adopt_beacon(fd)
        {
            tracing::warn!(id = self.record.id, %error, "could not restore the beacon from a task's shim");
        }
        if let Some(fd) = restore(shim, &self.record.id, TUNNEL_KEY).await.pop()
            && let Err(error) = self.services.networks().adopt_tunnel_key(fd)
        {
            tracing::warn!(id = self.record.id, %error, "could not restore the tunnel's key from a task's shim");
        }
    }

    /// Works in the background, so that no start waits for it.
    fn store(&self, name: &'static str, fds: Vec<OwnedFd>) {
        let Some(process) = self.process.as_ref().filter(|_| !fds.is_empty()) else {
            return;
        };
        shoal_node_spawn::spawn(store(process.shim.clone(), self.record.id.clone(), name, fds));
    }
}

async fn store(shim: Shim, id: String, name: &'static str, fds: Vec<OwnedFd>) {
    // Normal for an old shim and for a container that exits at once.
    if let Err(error) = shim.store_fds(name, &fds).await {
        tracing::debug!(id, name, %error, "could not store descriptors in a container's shim");
    }
}

/// Returns the descriptors that an earlier daemon stored, if any.
pub(super) async fn restore(shim: &Shim, id: &str, name: &str) -> Vec<OwnedFd> {
    shim.stored_fds(name).await.unwrap_or_else(|error| {
        if !matches!(error, Error::Gone) {
            tracing::warn!(id, name, %error, "could not restore descriptors from a container's shim");
        }
        Vec::new()
    })
}
