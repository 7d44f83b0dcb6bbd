//! The points at which a container's life cycle involves its log plugin. None waits long for a plugin that hangs.

use super::deliver::{Deliveries, last_record};
use super::options::is_plugin;
use super::plugin::{self, CLIENT_TIMEOUT, Records};
use super::progress::Progress;
use super::{Maintenance, initialization_failed};
use crate::error::{Result, invalid, system};
use crate::state::Record;
use shoal_node_drivers_logs::ReadOptions;
use shoal_node_drivers_plugins::kind;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a start waits for a plugin that is not there: after a boot, a plain one may start later than the daemon.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);
/// How long an exit waits for the plugin to get the last records. The rest is sent in the background.
const EXIT_TIMEOUT: Duration = Duration::from_millis(250);
const POLL: Duration = Duration::from_millis(2);

impl Maintenance {
    /// Refuses to create a container whose driver is neither built in nor an enabled plugin.
    pub async fn check_driver(&self, driver: &str) -> Result<()> {
        if !is_plugin(driver) {
            return Ok(());
        }
        let checked = plugin::check(&self.deliveries().plugins, driver).await;
        checked.map_err(|error| invalid(format!("error looking up logging plugin {driver}: {error}")))
    }

    /// Starts the plugin's session before the container starts, so that the user sees a refusal of the options. On success the
    /// caller must call `begin` or `end`.
    pub async fn before_start(&self, record: &Record, dir: &Path) -> Result<()> {
        let driver = record.host.log_config.kind.as_str();
        let Some((path, _)) = is_plugin(driver).then(|| super::file(record, dir)).flatten() else {
            return Ok(());
        };
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        while let Err(error) = plugin::check(&self.deliveries().plugins, driver).await {
            if !error.is_not_found() || Instant::now() > deadline {
                return Err(initialization_failed(format!(
                    "failed to get logging factory: logger: no log driver named '{driver}' is registered: \
                     error looking up logging plugin {driver}: {error}"
                )));
            }
            sleep(Duration::from_millis(250)).await;
        }
        super::prepare(&super::plan(record, dir)?.target, dir)?;
        let Some(job) = super::job(record).map_err(initialization_failed)? else {
            return Ok(());
        };
        let opened = self.deliveries().open(job, path).map_err(initialization_failed)?;
        if let Ok(Some(refusal)) = timeout(CLIENT_TIMEOUT, opened).await {
            self.end(&record.id);
            return Err(initialization_failed(format!("error creating logger: {refusal}")));
        }
        Ok(())
    }

    /// Called after `end`, so that a working plugin has the whole log when a client sees the exit.
    pub async fn after_exit(&self, record: &Record) {
        if is_plugin(&record.host.log_config.kind) {
            let (deliveries, deadline) = (self.deliveries(), Instant::now() + EXIT_TIMEOUT);
            let is_sending = || {
                deliveries
                    .control(&record.id)
                    .is_some_and(|control| !control.failing.load(Ordering::Relaxed))
            };
            while is_sending() && Instant::now() < deadline {
                sleep(POLL).await;
            }
        }
    }

    /// The log from the container's plugin. `None` if the local file is to be read: the driver is no plugin, or the plugin
    /// does not serve logs, fails, or is behind.
    pub async fn read_plugin(
        &self,
        record: &Record,
        dir: &Path,
        is_running: bool,
        options: ReadOptions,
    ) -> Result<Option<Records>> {
        let (deliveries, driver) = (self.deliveries(), record.host.log_config.kind.as_str());
        let Some((path, _)) = is_plugin(driver).then(|| super::file(record, dir)).flatten() else {
            return Ok(None);
        };
        let control = deliveries.control(&record.id);
        if is_running && !control.is_some_and(|control| control.plugin_reads.load(Ordering::Relaxed)) {
            return Ok(None);
        }
        let read = async {
            let plugin = deliveries
                .plugins
                .get(driver, kind::LOG)
                .await
                .map_err(io::Error::other)?;
            let delivered = async {
                timeout(
                    CLIENT_TIMEOUT,
                    delivered(deliveries, &record.id, path, is_running),
                )
                .await?
            };
            plugin::read(
                plugin,
                &super::plugin_info(record),
                is_running,
                options,
                delivered,
            )
            .await
        };
        if super::readable(record, dir).is_none() {
            return read
                .await
                .map_err(|error| system(format!("read the log from plugin {driver}: {error}")));
        }
        let read = timeout(CLIENT_TIMEOUT, read)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()));
        Ok(read.unwrap_or_else(|error| {
            tracing::debug!(id = record.id, driver, %error, "could not read a log from its plugin; reading the local file");
            None
        }))
    }
}

/// Waits until the plugin has every record that is in the log now, and the session of an ended run is stopped.
async fn delivered(deliveries: &Deliveries, id: &str, path: PathBuf, is_running: bool) -> io::Result<()> {
    let log = path.clone();
    let last = shoal_node_spawn::spawn_blocking(move || last_record(&log)).await??;
    while deliveries.control(id).is_some() && !(is_running && Progress::open(&path)?.sent() >= last) {
        sleep(POLL).await;
    }
    Ok(())
}
