//! A proxy's process: its sandbox, its shim and its runtime files.

use futures_util::future::join_all;
use rustix::fs::{Mode, OFlags};
use rustix::process::Signal;
use shoal_node_core_host::ocispec::{Input, Mount, Namespaces, Ns, Process, Rights, Shm};
use shoal_node_core_host::users::User;
use shoal_node_drivers_shim::{Found, LogTarget, Shim};
use shoal_node_engine::{Engine, NewProcess};
use shoal_node_ingress_protocol::{Channel, Request};
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The user and group. Distributions and systemd assign it to no account; `nobody`'s other processes could read the keys.
const USER: u32 = 65521;
/// For requests in progress when the proxy is stopped.
const STOP_GRACE: Duration = Duration::from_secs(5);
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
const LOG_FILE_BYTES: u64 = 10 << 20;
const LOG_FILES: u32 = 3;
/// In the data root and in the exec root.
const DIRECTORY: &str = "ingress";
const PROGRAM: &str = "/shoal-proxy";
const CONTROL: &str = "control";
const SOCKET: &str = "proxy.sock";
const EXIT_FILE: &str = "exit.json";

/// All paths are absolute.
pub struct Config {
    pub engine: Engine,
    /// `shoal-proxy`, which is linked statically. It may be missing while the ingress is off.
    pub program: PathBuf,
    pub data_root: PathBuf,
    pub exec_root: PathBuf,
}

/// The runtime directory of one process. A later process has a higher number.
#[derive(Clone)]
pub struct Run {
    pub number: u64,
    dir: PathBuf,
}

impl Config {
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.data_root.join(DIRECTORY)
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.data_dir().join("log/proxy.log")
    }

    /// Whether the process runs the installed program. A running program's file can be replaced, but not rewritten.
    pub(crate) fn is_installed(&self, shim: &Shim) -> bool {
        let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
        identity(&self.program) == identity(format!("/proc/{}/exe", shim.pid()).as_ref())
    }
}

impl Run {
    pub fn new(exec_root: &Path, number: u64) -> Self {
        let dir = exec_root.join(DIRECTORY).join(number.to_string());
        Self { number, dir }
    }

    /// The oldest first.
    pub fn all(exec_root: &Path) -> Vec<Self> {
        let entries = fs::read_dir(exec_root.join(DIRECTORY))
            .into_iter()
            .flatten()
            .flatten();
        let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let mut runs: Vec<_> = numbers.map(|number| Self::new(exec_root, number)).collect();
        runs.sort_by_key(|run| run.number);
        runs
    }

    /// The caller calls [`Self::remove`] after a failure.
    pub async fn start(&self, config: &Arc<Config>) -> io::Result<Shim> {
        let (this, paths) = (self.clone(), config.clone());
        let process = blocking(move || this.prepare(&paths)).await?;
        let shim = config
            .engine
            .processes
            .launch(process)
            .await
            .map_err(io::Error::other)?;
        shim.start().await.map_err(io::Error::other)?;
        Ok(shim)
    }

    /// Returns the shim of a process that exists, and whether that was started.
    pub async fn find(&self) -> Option<(Shim, bool)> {
        match timeout(KILL_TIMEOUT, Shim::adopt(&self.dir, &self.dir.join(EXIT_FILE))).await {
            Ok(Ok(Found::Running { shim, gated, .. })) => Some((shim, !gated)),
            _ => None,
        }
    }

    /// Follows no link, which could lead to any socket of the host.
    pub async fn connect(&self) -> io::Result<Channel> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let socket = rustix::fs::open(self.dir.join(CONTROL).join(SOCKET), flags, Mode::empty())?;
        Channel::connect(format!("/proc/self/fd/{}", socket.as_raw_fd())).await
    }

    /// Takes away the only directory that the process can write to, once its socket is there.
    pub fn revoke_directory(&self) -> io::Result<()> {
        chown(self.dir.join(CONTROL), Some(0), Some(0))
    }

    /// Kills the process, and removes its cgroup and files.
    pub async fn remove(&self, config: &Config) {
        self.kill().await;
        let (processes, name, dir) = (
            config.engine.processes.clone(),
            self.cgroup(config),
            self.dir.clone(),
        );
        let removed = blocking(move || {
            processes.remove_cgroup(&name);
            fs::remove_dir_all(dir)
        });
        if let Err(error) = removed.await
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %self.dir.display(), %error, "could not remove an ingress proxy's files");
        }
    }

    async fn stop(&self) {
        let Some((shim, _)) = self.find().await else {
            return;
        };
        let retired = async {
            self.connect().await?.call(&Request::Retire).await?;
            io::Result::Ok(shim.exited().await)
        };
        let _ = timeout(STOP_GRACE, retired).await;
        self.kill().await;
    }

    async fn kill(&self) {
        let Some((shim, _)) = self.find().await else {
            return;
        };
        let killed = async {
            // This fails if the process has just exited.
            let _ = shim.signal(Signal::KILL.as_raw()).await;
            shim.exited().await
        };
        let _ = timeout(KILL_TIMEOUT, killed).await;
    }

    /// Daemons may share a `--cgroup-parent`.
    fn cgroup(&self, config: &Config) -> String {
        format!("ingress-{}-{}", config.engine.sid(), self.number)
    }

    /// The root has only the program and the directory of its socket. Blocks.
    fn prepare(&self, config: &Config) -> io::Result<NewProcess> {
        if !config.program.exists() {
            let program = config.program.display();
            return Err(io::Error::other(format!(
                "{program} is missing: it must be in the same directory as shoald"
            )));
        }
        let (root, control, path) = (self.dir.join("root"), self.dir.join(CONTROL), config.log());
        create_private(&root)?;
        fs::set_permissions(&root, Permissions::from_mode(0o755))?;
        create_private(&control)?;
        shoal_node_os::userns::check_ids(USER, USER)?;
        chown(&control, Some(USER), Some(USER))?;
        // A full or read-only disk must not keep the proxy from starting.
        let open = |()| fs::File::options().create(true).append(true).open(&path);
        let log = match path.parent().map_or(Ok(()), create_private).and_then(open) {
            Err(error) => {
                tracing::warn!(%error, "could not create the ingress proxy's log; it runs without one");
                LogTarget::None
            }
            Ok(_) => LogTarget::File {
                path,
                local: false,
                max_size: LOG_FILE_BYTES,
                max_file: LOG_FILES,
                attrs: String::new(),
            },
        };
        let bind = |source, destination, option: &str| Mount::Given {
            source,
            kind: "bind".into(),
            destination,
            options: vec!["bind".into(), option.into()],
        };
        let user = User {
            uid: USER,
            gid: USER,
            ..User::default()
        };
        let input = Input {
            process: Process {
                args: vec![PROGRAM.into(), format!("/{CONTROL}/{SOCKET}")],
                cwd: "/".into(),
                rights: Rights {
                    user,
                    no_new_privileges: true,
                    ..Rights::default()
                },
                ..Process::default()
            },
            readonly_rootfs: true,
            namespaces: Namespaces {
                network: Ns::Host,
                ..Namespaces::default()
            },
            mounts: vec![
                bind(config.program.clone(), PROGRAM.into(), "ro"),
                bind(control, format!("/{CONTROL}"), "rw"),
            ],
            shm: Shm::None,
            ..Input::default()
        };
        Ok(NewProcess {
            name: self.cgroup(config),
            root,
            input,
            devices: Vec::new(),
            run_dir: self.dir.clone(),
            exit_file: self.dir.join(EXIT_FILE),
            log,
            seccomp: true,
        })
    }
}

/// Stops all proxies, and undoes what was set up for them.
pub async fn stop_all(config: &Config) {
    let runs = config.exec_root.join(DIRECTORY);
    if !runs.exists() {
        return;
    }
    stop_without_daemon(&config.exec_root).await;
    for run in Run::all(&config.exec_root) {
        run.remove(config).await;
    }
    config.engine.networks.open_in_firewall(Vec::new()).await;
    // Last, so that the next daemon repeats an interrupted stop.
    let _ = fs::remove_dir(runs);
}

/// Stops the proxies that a stopped daemon has left running.
pub async fn stop_without_daemon(exec_root: &Path) {
    join_all(Run::all(exec_root).iter().map(Run::stop)).await;
}

pub fn create_private(dir: &Path) -> io::Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.map_err(|error| io::Error::other(format!("could not create {}: {error}", dir.display())))
}

pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    shoal_node_spawn::spawn_blocking(work).await?
}
