//! The installed plugins: recovery, lookup by name and shutdown.

use crate::error::{blocking, not_found};
use crate::host::Config;
use crate::metrics;
use crate::process::{self, Runner};
use crate::store::{Record, Store};
use crate::supervisor::Supervisor;
use futures_util::future::join_all;
use parking_lot::Mutex;
use shoal_api_backend::{Error, Result};
use shoal_api_types::plugin::Plugin;
use shoal_node_core_image::Reference;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::OwnedMutexGuard;

/// Cheap to clone.
#[derive(Clone)]
pub struct Manager {
    pub(crate) config: Arc<Config>,
    pub(crate) store: Store,
    /// By id.
    table: Arc<Mutex<BTreeMap<String, Entry>>>,
    /// Held from the last check of a new name until the plugin is in the table.
    pub(crate) installing: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub record: Arc<Record>,
    pub enabled: bool,
    /// Its service has stopped it for an upgrade, and has yet to enable it again.
    pub upgrading: bool,
    /// Locked for each change, so that changes of one plugin take turns and reads never wait.
    pub supervisor: Arc<tokio::sync::Mutex<Option<Supervisor>>>,
}

/// The right to change a plugin.
pub(crate) type Lock = OwnedMutexGuard<Option<Supervisor>>;

impl Entry {
    pub fn new(record: Record, enabled: bool) -> Entry {
        Entry {
            record: Arc::new(record),
            enabled,
            upgrading: false,
            supervisor: Arc::default(),
        }
    }

    pub fn inspect(&self) -> Plugin {
        Plugin {
            config: self.record.config.clone(),
            enabled: self.enabled,
            id: self.record.id.clone(),
            name: self.record.name.clone(),
            plugin_reference: self.record.reference.clone(),
            settings: self.record.settings.clone(),
        }
    }
}

impl Manager {
    /// Adopts or starts the enabled plugins, and returns when each listens or has failed once. The caller holds the lock
    /// on the data root.
    pub async fn open(config: Config) -> Result<Manager> {
        let manager = Manager {
            store: Store::new(&config.data_root),
            config: Arc::new(config),
            table: Arc::default(),
            installing: Arc::default(),
        };
        let store = manager.store.clone();
        let stored = blocking(move || store.recover()).await?;
        let entries = stored
            .into_iter()
            .map(|(record, enabled)| Entry::new(record, enabled));
        join_all(entries.map(|entry| manager.recover(entry))).await;
        if manager.config.plain_collectors {
            shoal_node_spawn::spawn(metrics::start_plain(manager.config.clone()));
        }
        Ok(manager)
    }

    /// Call it once the API listens: plugins that mount its socket still have that of an earlier daemon.
    pub async fn renew_sockets(&self) {
        for entry in self.entries() {
            let lock = entry.supervisor.lock().await;
            if let Some(supervisor) = lock.as_ref()
                && let Some(shim) = supervisor.shim().await
            {
                self.runner(&entry).renew_sockets(&shim).await;
            }
        }
    }

    /// Prepares for the daemon's exit. With `stop`, the plugins are stopped but stay enabled.
    pub async fn shutdown(&self, stop: bool) {
        metrics::stop_all(&self.config.registry).await;
        let shutdowns = self.entries().into_iter().map(|entry| async move {
            if stop && let Some(supervisor) = entry.supervisor.lock().await.take() {
                supervisor.stop().await;
            }
        });
        join_all(shutdowns).await;
    }

    async fn recover(&self, entry: Entry) {
        self.update(entry.clone());
        let runner = self.runner(&entry);
        let running = runner.adopt().await;
        match (&running, entry.enabled) {
            (Some(running), true) => runner.renew_sockets(&running.shim).await,
            // The daemon was killed in the middle of an enable or a disable.
            (Some(running), false) => process::stop(&running.shim).await,
            (None, _) => {}
        }
        match entry.enabled {
            true => *entry.supervisor.lock().await = Some(Supervisor::start(runner, running).await),
            false => runner.clean_up().await,
        }
    }

    /// The enabled plugins that do not listen or keep exiting, each with its last error. Skips one that is being changed.
    pub fn failing(&self) -> Vec<(Plugin, String)> {
        let failing = self.entries().into_iter().filter_map(|entry| {
            let error = entry.supervisor.try_lock().ok()?.as_ref()?.failures.error()?;
            Some((entry.inspect(), error))
        });
        failing.collect()
    }

    pub(crate) fn entries(&self) -> Vec<Entry> {
        self.table.lock().values().cloned().collect()
    }

    /// Finds a plugin by id, then by name, then by a prefix of its id.
    pub(crate) fn find(&self, name: &str) -> Result<Entry> {
        let table = self.table.lock();
        let full = Reference::parse(name).map(|reference| reference.or_latest().familiar());
        let named = || {
            table
                .values()
                .find(|entry| full.as_ref().is_ok_and(|full| entry.record.name == *full))
        };
        if let Some(entry) = table.get(name).or_else(named) {
            return Ok(entry.clone());
        }
        let mut prefixed = table
            .values()
            .filter(|entry| !name.is_empty() && entry.record.id.starts_with(name));
        match (prefixed.next(), prefixed.next()) {
            (Some(entry), None) => Ok(entry.clone()),
            (Some(_), Some(_)) => Err(Error::invalid(format!("multiple plugins found for {name:?}"))),
            (None, _) => Err(not_found(name)),
        }
    }

    /// Waits for other changes of the plugin, and returns its state after them.
    pub(crate) async fn lock(&self, name: &str) -> Result<(Entry, Lock)> {
        let found = self.find(name)?;
        let lock = found.supervisor.lock_owned().await;
        let current = self.table.lock().get(&found.record.id).cloned();
        Ok((current.ok_or_else(|| not_found(name))?, lock))
    }

    /// Makes a change visible to the API and to the users of plugins.
    pub(crate) fn update(&self, entry: Entry) {
        let mut published = self.runner(&entry).published(entry.enabled);
        published.upgrading = entry.upgrading;
        self.table.lock().insert(entry.record.id.clone(), entry);
        self.config.registry.publish(published);
    }

    pub(crate) fn forget(&self, id: &str) {
        self.table.lock().remove(id);
        self.config.registry.withdraw(id);
    }

    pub(crate) fn runner(&self, entry: &Entry) -> Runner {
        Runner {
            config: self.config.clone(),
            store: self.store.clone(),
            record: entry.record.clone(),
        }
    }
}
