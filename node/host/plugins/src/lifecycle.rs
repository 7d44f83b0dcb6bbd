//! Enable, disable, set and remove. Statuses and texts are Docker's.

use crate::error::blocking;
use crate::manager::{Entry, Lock, Manager};
use crate::process;
use crate::store::Record;
use crate::supervisor::{START_TIMEOUT, Supervisor};
use shoal_api_backend::{Error, Result};
use shoal_node_core_plugin::settings;
use std::sync::Arc;
use std::time::Duration;

impl Manager {
    /// The plugin counts as enabled only once it listens. After a failure nothing of it runs.
    pub(crate) async fn enable_plugin(self, name: String, timeout: Duration) -> Result<()> {
        let (entry, mut lock) = self.lock(&name).await?;
        let record = entry.record.clone();
        if entry.enabled {
            return Err(Error::conflict(format!(
                "plugin already enabled: plugin {} is enabled",
                record.name
            )));
        }
        let runner = self.runner(&entry);
        let start = async {
            let mut running = runner.start().await?;
            let limit = if timeout.is_zero() { START_TIMEOUT } else { timeout };
            let mut outcome = runner.wait_until_listening(&mut running, limit).await;
            if outcome.is_ok() {
                outcome = self.save_enabled(&record, true).await;
            }
            if outcome.is_err() {
                process::stop(&running.shim).await;
            }
            outcome.map(|()| running)
        };
        let running = match start.await {
            Ok(running) => running,
            Err(error) => {
                runner.clean_up().await;
                return Err(error.context(format!("could not enable plugin {}", record.name)));
            }
        };
        self.update(Entry {
            enabled: true,
            upgrading: false,
            ..entry
        });
        *lock = Some(Supervisor::start(runner, Some(running)).await);
        self.config.host.emit_event("enable", &record.id, &name);
        Ok(())
    }

    pub(crate) async fn disable_plugin(self, name: String, force: bool) -> Result<()> {
        let (entry, mut lock) = self.lock(&name).await?;
        self.check_unused(&entry, force)?;
        if !entry.enabled {
            if entry.upgrading {
                // The new version is meant to stay disabled.
                self.update(Entry {
                    upgrading: false,
                    ..entry.clone()
                });
            }
            let name = &entry.record.name;
            return Err(Error::conflict(format!(
                "plugin is already disabled: plugin {name} found but disabled"
            )));
        }
        self.stop(&entry, &mut lock).await?;
        self.config.host.emit_event("disable", &entry.record.id, &name);
        Ok(())
    }

    pub(crate) async fn remove_plugin(self, name: String, force: bool) -> Result<()> {
        let (entry, mut lock) = self.lock(&name).await?;
        self.check_unused(&entry, force)?;
        if entry.enabled && !force {
            return Err(Error::conflict(format!(
                "plugin {} is enabled",
                entry.record.name
            )));
        }
        if entry.enabled {
            self.stop(&entry, &mut lock).await?;
        }
        let (store, id) = (self.store.clone(), entry.record.id.clone());
        blocking(move || store.remove(&id)).await?;
        self.forget(&entry.record.id);
        self.config.host.emit_event("remove", &entry.record.id, &name);
        Ok(())
    }

    /// Applies all assignments or none.
    pub(crate) async fn set_plugin(self, name: String, assignments: Vec<String>) -> Result<()> {
        let (entry, _lock) = self.lock(&name).await?;
        if entry.enabled {
            return Err(Error::system(
                "cannot set on an active plugin, disable plugin before setting",
            ));
        }
        let mut record = Record::clone(&entry.record);
        for assignment in &assignments {
            settings::set(&record.config, &mut record.settings, assignment).map_err(Error::system)?;
        }
        let store = self.store.clone();
        let record = blocking(move || store.save(&record).map(|()| Arc::new(record))).await?;
        self.update(Entry { record, ..entry });
        Ok(())
    }

    fn check_unused(&self, entry: &Entry, force: bool) -> Result<()> {
        match !force
            && self
                .config
                .registry
                .is_held(&self.runner(entry).published(entry.enabled))
        {
            true => Err(Error::conflict(format!("plugin {} is in use", entry.record.name))),
            false => Ok(()),
        }
    }

    pub(crate) async fn stop(&self, entry: &Entry, lock: &mut Lock) -> Result<()> {
        self.save_enabled(&entry.record, false).await?;
        let disabled = Entry {
            enabled: false,
            ..entry.clone()
        };
        // First, so that no new call goes to a process that is stopping.
        self.update(disabled.clone());
        if let Some(supervisor) = lock.take() {
            supervisor.stop().await;
        }
        // The supervisor may have published a restart in between.
        self.update(disabled);
        Ok(())
    }

    async fn save_enabled(&self, record: &Record, enabled: bool) -> Result<()> {
        let (store, id) = (self.store.clone(), record.id.clone());
        blocking(move || store.set_enabled(&id, enabled)).await
    }
}
