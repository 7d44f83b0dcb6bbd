//! One run of a plugin: start, wait for its socket, adopt after a restart of the daemon, stop.

use crate::error::{blocking, io};
use crate::host::{Config, Start};
use crate::store::{Record, Store, discard, make_directory};
use crate::{mounts, output};
use futures_util::future::join_all;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use shoal_api_backend::{Error, Result};
use shoal_node_core_host::users;
use shoal_node_core_plugin::config::{absolute, kinds};
use shoal_node_core_plugin::process::{self, Paths, Process, collects_metrics};
use shoal_node_drivers_plugins::Managed;
use shoal_node_drivers_runtime::renew;
use shoal_node_drivers_shim::{Attach, Found, Shim};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The time between SIGTERM and SIGKILL, and the wait after SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const SOCKET_POLL_INTERVAL: Duration = Duration::from_millis(20);
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(1);
/// In the exec root. It has one directory per running plugin.
const RUNS: &str = "plugins";
const EXIT_FILE: &str = "exit.json";

/// Runs one version of a plugin with fixed settings. Cheap to clone.
#[derive(Clone)]
pub struct Runner {
    pub config: Arc<Config>,
    pub store: Store,
    pub record: Arc<Record>,
}

pub struct Running {
    pub shim: Shim,
    /// Yields the last line of output.
    output: JoinHandle<String>,
}

impl Runner {
    /// The plugin as its users see it.
    pub fn published(&self, enabled: bool) -> Managed {
        let (record, config) = (&self.record, &self.record.config);
        let propagated = || {
            (
                absolute(&config.propagated_mount).into(),
                self.store.propagated(&record.id),
            )
        };
        Managed {
            id: record.id.clone(),
            name: record.name.clone(),
            enabled,
            upgrading: false,
            kinds: kinds(config).map(str::to_owned).collect(),
            socket: self.socket(),
            root: self.store.content(record).rootfs(),
            propagated: (!config.propagated_mount.is_empty()).then(propagated),
        }
    }

    /// Returns the process that an earlier daemon has started, if it still runs.
    pub async fn adopt(&self) -> Option<Running> {
        match timeout(STOP_TIMEOUT, find(&self.run_dir())).await {
            Ok(Ok(Some(shim))) => return self.attach(shim).await.ok(),
            Ok(Ok(None)) => {}
            Ok(Err(error)) => {
                tracing::warn!(plugin = self.record.name, %error, "could not reconnect to a running plugin")
            }
            Err(error) => {
                tracing::warn!(plugin = self.record.name, %error, "could not reconnect to a running plugin")
            }
        }
        None
    }

    /// Starts a new process. The caller cleans up after a failure.
    pub async fn start(&self) -> Result<Running> {
        if collects_metrics(&self.record.config) {
            self.config.host.serve_metrics()?;
        }
        let this = self.clone();
        let start = blocking(move || this.prepare()).await?;
        let running = self.attach(self.config.host.launch(start).await?).await?;
        running.shim.start().await.map_err(Error::internal)?;
        Ok(running)
    }

    /// Waits until the plugin accepts connections, has exited, or `limit` is over.
    pub async fn wait_until_listening(&self, running: &mut Running, limit: Duration) -> Result<()> {
        let (socket, name) = (self.socket(), &self.record.config.interface.socket);
        let listening = async {
            // The plugin owns the directory, and a link in it could lead to any socket of the host.
            let is_socket = || {
                socket
                    .symlink_metadata()
                    .is_ok_and(|found| found.file_type().is_socket())
            };
            while !is_socket() || tokio::net::UnixStream::connect(&socket).await.is_err() {
                tokio::time::sleep(SOCKET_POLL_INTERVAL).await;
            }
        };
        let exit = tokio::select! {
            listened = timeout(limit, listening) => {
                return listened.map_err(|_| Error::system(format!("it did not listen on {name} within {limit:?}")));
            }
            exit = running.shim.exited() => exit,
        };
        let mut message = format!("it exited with code {} before it listened on {name}", exit.code);
        if let Ok(Ok(last)) = timeout(OUTPUT_TIMEOUT, &mut running.output).await
            && !last.is_empty()
        {
            message = format!("{message}: {last}");
        }
        Err(Error::system(message))
    }

    /// Mounts the daemon's current sockets over those of an earlier daemon.
    pub async fn renew_sockets(&self, shim: &Shim) {
        let renew = async {
            if collects_metrics(&self.record.config) {
                self.config.host.serve_metrics()?;
            }
            let mut sockets = self.describe("")?.daemon_sockets;
            sockets.retain(|socket| socket.source.exists());
            let pid = i32::try_from(shim.pid()).ok().and_then(Pid::from_raw);
            let process = pid.and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok());
            // If it still runs now, the descriptor is not of a later process with the same number.
            let Some(process) = process.filter(|_| !sockets.is_empty()) else {
                return Ok(());
            };
            if !shim.runs().await {
                return Ok(());
            }
            blocking(move || {
                for socket in sockets {
                    let destination = Path::new(&socket.destination);
                    renew::socket(process.as_fd(), &socket.source, destination, socket.read_only)
                        .map_err(|error| Error::system(error.message))?;
                }
                Ok(())
            })
            .await
        };
        if let Err(error) = renew.await {
            tracing::warn!(plugin = self.record.name, %error, "could not mount the daemon's sockets in a plugin");
        }
    }

    /// Kills whatever is left of the last run, and removes its runtime files and its propagated mount.
    pub async fn clean_up(&self) {
        let this = self.clone();
        let cleaned = blocking(move || {
            this.clear_run();
            mounts::unshare(&this.store.propagated(&this.record.id))
        });
        if let Err(error) = cleaned.await {
            tracing::warn!(plugin = self.record.name, %error, "could not clean up after a plugin");
        }
    }

    /// Named by the short id, since a socket's path is limited to 107 bytes.
    fn run_dir(&self) -> PathBuf {
        let id = &self.record.id;
        self.config.exec_root.join(RUNS).join(id.get(..12).unwrap_or(id))
    }

    fn sockets(&self) -> PathBuf {
        self.run_dir().join("sockets")
    }

    fn socket(&self) -> PathBuf {
        self.sockets()
            .join(self.record.config.interface.socket.trim_start_matches('/'))
    }

    fn cgroup(&self) -> String {
        format!("plugin-{}", self.record.id)
    }

    fn clear_run(&self) {
        self.config.host.remove_cgroup(&self.cgroup());
        discard(&self.run_dir());
    }

    fn describe(&self, home: &str) -> Result<Process> {
        let paths = Paths {
            data_root: self.config.data_root.clone(),
            exec_root: self.config.exec_root.clone(),
            api_socket: self.config.api_socket.clone(),
            metrics_socket: self.config.metrics_socket.clone(),
            sockets: self.sockets(),
            propagated: self.store.propagated(&self.record.id),
        };
        process::describe(&self.record.config, &self.record.settings, &paths, home).map_err(Error::invalid)
    }

    /// Creates the sources of the mounts. Blocks.
    fn prepare(&self) -> Result<Start> {
        let root = self.store.content(&self.record).rootfs();
        let process = self.describe(&home_of_root(&root))?;
        self.clear_run();
        make_directory(&self.run_dir(), 0o700)?;
        make_directory(&self.sockets(), 0o755)?;
        for directory in process.directories.iter().filter(|path| !path.exists()) {
            make_directory(directory, 0o755)?;
        }
        // `node/host/networks` binds containers' network namespaces there later, and a network plugin must see them.
        let sandboxes = self.config.exec_root.join("netns");
        if process
            .directories
            .iter()
            .any(|directory| sandboxes.starts_with(directory))
        {
            mounts::share(&sandboxes)?;
        }
        // At boot the API does not listen yet. The listener replaces this socket, and `renew_sockets` mounts the new one.
        for socket in process
            .daemon_sockets
            .iter()
            .filter(|socket| !socket.source.exists())
        {
            make_directory(socket.source.parent().unwrap_or(Path::new("/")), 0o755)?;
            std::os::unix::net::UnixListener::bind(&socket.source).map_err(io("create", &socket.source))?;
        }
        if !self.record.config.propagated_mount.is_empty() {
            mounts::share(&self.store.propagated(&self.record.id))?;
        }
        Ok(Start {
            name: self.cgroup(),
            root,
            input: process.input,
            devices: process.devices,
            run_dir: self.run_dir(),
            exit_file: self.run_dir().join(EXIT_FILE),
        })
    }

    async fn attach(&self, shim: Shim) -> Result<Running> {
        let streams = Attach {
            stdin: false,
            stdout: true,
            stderr: true,
            guard_input: false,
        };
        let frames = shim.attach(streams).await.map_err(Error::internal)?;
        let output = shoal_node_spawn::spawn(output::log(self.record.name.clone(), frames));
        Ok(Running { shim, output })
    }
}

pub async fn stop(shim: &Shim) {
    for signal in [rustix::process::Signal::TERM, rustix::process::Signal::KILL] {
        let stopped = async {
            // This fails if the process has just exited.
            let _ = shim.signal(signal.as_raw()).await;
            shim.exited().await
        };
        if timeout(STOP_TIMEOUT, stopped).await.is_ok() {
            return;
        }
    }
    tracing::warn!(
        pid = shim.pid(),
        "could not stop a plugin: it is still running after SIGKILL"
    );
}

/// Stops the plugins that a stopped daemon has left running. They stay enabled.
pub async fn stop_without_daemon(exec_root: &Path) {
    let runs = std::fs::read_dir(exec_root.join(RUNS))
        .into_iter()
        .flatten()
        .flatten();
    let stops = runs.map(|run| async move {
        match find(&run.path()).await {
            Ok(Some(shim)) => stop(&shim).await,
            Ok(None) => {}
            Err(error) => tracing::warn!(id = ?run.file_name(), %error, "could not stop a plugin"),
        }
    });
    join_all(stops).await;
}

/// Connects to the shim of a running plugin. One that was never started is killed.
async fn find(run_dir: &Path) -> Result<Option<Shim>> {
    match Shim::adopt(run_dir, &run_dir.join(EXIT_FILE))
        .await
        .map_err(Error::internal)?
    {
        Found::Running {
            shim, gated: false, ..
        } => Ok(Some(shim)),
        Found::Running { shim, .. } => {
            let _ = shim.signal(rustix::process::Signal::KILL.as_raw()).await;
            shim.exited().await;
            Ok(None)
        }
        _ => Ok(None),
    }
}

fn home_of_root(root: &Path) -> String {
    let read = |root| shoal_node_os::root::read(root, "/etc/passwd", users::FILE_BYTES_MAX as u64);
    let passwd = std::fs::File::open(root)
        .and_then(read)
        .ok()
        .flatten()
        .unwrap_or_default();
    let user = users::resolve("", &[], &String::from_utf8_lossy(&passwd), "");
    user.map_or_else(|_| "/".to_owned(), |user| user.home)
}
