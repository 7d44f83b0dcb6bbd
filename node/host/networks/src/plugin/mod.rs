//! Network and IPAM drivers that are plugins. The calls and their order are those of dockerd.
//!
//! ```text
//!   create   GwAllocCheck, RequestPool, RequestAddress (gateway), CreateNetwork           network.rs
//!   start    RequestAddress, CreateEndpoint; Join, ProgramExternalConnectivity            endpoint.rs
//!   stop     RevokeExternalConnectivity, Leave, DeleteEndpoint, ReleaseAddress            undo.rs
//!   remove   ReleaseAddress, ReleasePool, DeleteNetwork                                   undo.rs
//! ```
//! Each call that creates something in a plugin saves the step that reverts it. A stop, a removal, a failure and the recovery
//! from a crash all run those steps. Everything here blocks.

mod client;
mod endpoint;
mod network;
mod protocol;
mod undo;

pub(crate) use undo::Journal;

use crate::overlay::OverlayNetworks;
use crate::record::Record;
use crate::request::EndpointRequest;
use client::Client;
use parking_lot::Mutex;
use shoal_api_backend::{Class, Error, Result};
use shoal_node_drivers_plugins::{Hold, Plugins, kind};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a request waits for a plugin's cleanup, which then continues in the background.
pub(crate) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct PluginDrivers {
    client: Client,
    pub journal: Journal,
    /// `exec-root/netns`, where containers' network namespaces are bound for plugins.
    sandboxes: PathBuf,
    /// Networks that are in the table while their plugin is still creating them.
    pub creating: Mutex<BTreeSet<String>>,
    /// Networks of an IPAM plugin that were loaded from disk, and whether their requests have been replayed.
    replayed: BTreeMap<String, Arc<Mutex<bool>>>,
}

impl PluginDrivers {
    /// `dir` is the directory of the `stored` networks. Calls no plugin.
    pub fn open(plugins: Plugins, dir: &Path, exec_root: &Path, stored: &[Record]) -> Result<Self> {
        let client = Client::new(plugins);
        let with_ipam = stored.iter().filter(|record| record.ipam_plugin().is_some());
        Ok(Self {
            journal: Journal::open(dir.join("undo"), client.clone())?,
            client,
            sandboxes: exec_root.join("netns"),
            creating: Mutex::default(),
            replayed: with_ipam
                .map(|record| (record.id.clone(), Arc::default()))
                .collect(),
        })
    }

    /// Keeps the plugins of a network from being disabled or removed.
    pub fn hold(&self, record: &Record) -> Vec<Hold> {
        let names = record.network_plugin().into_iter().chain(record.ipam_plugin());
        names.map(|name| self.client.plugins.hold(name)).collect()
    }
}

impl OverlayNetworks {
    /// The error for a network of swarm scope that names an IPAM driver: the managers assign its addresses.
    pub async fn refuse_ipam_driver(&self, name: &str) -> Error {
        match self.0.inner.drivers.client.plugins.get(name, kind::IPAM).await {
            Err(error) if error.is_not_found() && name != "null" => {
                Error::from_source(Class::NotFound, error)
            }
            _ => Error::new(
                Class::NotImplemented,
                format!("IPAM driver {name:?} is supported only on local networks"),
            ),
        }
    }
}

impl crate::NetworkTable {
    /// Whether a plugin has yet to accept the network.
    pub fn is_being_created(&self, id: &str) -> bool {
        self.inner.drivers.creating.lock().contains(id)
    }

    /// Whether any plugin is being cleaned up. Does not block.
    pub fn has_plugin_cleanup(&self) -> bool {
        self.inner.drivers.journal.has_released()
    }

    /// Waits a few seconds at most for the cleanup in the plugins of a container's networks.
    pub fn wait_for_plugins_of(&self, container: EndpointRequest<'_>) {
        let deadline = Instant::now() + CLEANUP_TIMEOUT;
        for record in container.networks.keys().filter_map(|name| self.find(name).ok()) {
            self.inner
                .drivers
                .journal
                .wait(Some(&record), deadline.saturating_duration_since(Instant::now()));
        }
    }

    /// Gives plugins time to clean up after the containers that a shutdown has stopped. The next start does the rest.
    pub async fn wait_for_plugins(&self) {
        let inner = self.inner.clone();
        let wait = move |timeout| inner.drivers.journal.wait(None, timeout);
        if !wait(Duration::ZERO) {
            let _ = shoal_node_spawn::spawn_blocking(move || wait(SHUTDOWN_TIMEOUT)).await;
        }
    }
}
