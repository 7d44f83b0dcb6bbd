//! How an engine is set up. The daemon fills it from its flags and its configuration file.

use crate::shared_folders::SharedFolders;
use parking_lot::RwLock;
use shoal_node_core_host::image_gc::Policy;
use shoal_node_networks::{Bridge, Cluster};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct Config {
    pub data_root: PathBuf,
    pub exec_root: PathBuf,
    /// The `shoal-shim` program.
    pub shim_bin: PathBuf,
    /// The commit that the daemon was built from.
    pub commit: &'static str,
    /// For `--init`; the shim itself can serve as one.
    pub init_bin: Option<PathBuf>,
    pub bridge: Bridge,
    pub shared_folders: SharedFolders,
    /// Below which control groups are made; empty is `/shoal-<sid>` (under the delegated root on version 2).
    pub cgroup_parent: String,
    pub live: Live,
    pub defaults: Defaults,
    /// Whose subordinate ids containers get: `default`, a user, a user and a group; empty for the host's own ids.
    pub userns_remap: String,
    pub selinux_enabled: bool,
    /// The daemon was started by an ordinary user.
    pub rootless: bool,
    /// The socket that a bind of `/var/run/docker.sock` gets instead.
    pub docker_socket: Option<PathBuf>,
    /// The files on which the daemon serves its API.
    pub api_sockets: Vec<PathBuf>,
    pub proxies: Proxies,
    /// Folders in which each registry may have one: authorities' certificates, and ours (`certs.d`).
    pub registry_certificates: Vec<PathBuf>,
    /// Where devices are described (CDI); what lies in the later one wins.
    pub cdi_dirs: Vec<PathBuf>,
    /// Where networks of the cluster are asked for.
    pub cluster: Option<Cluster>,
    /// Shared with the daemon's other users of plugins.
    pub plugins: shoal_node_drivers_plugins::Plugins,
}

/// What may change while the daemon runs.
#[derive(Clone, Debug)]
pub struct Live {
    pub debug: bool,
    pub labels: Vec<String>,
    pub insecure_registries: Vec<String>,
    pub registry_mirrors: Vec<String>,
    /// Layers downloaded at a time; the number that the daemon began with counts.
    pub downloads_max: usize,
    pub uploads_max: usize,
    pub download_attempts_max: u32,
    pub live_restore: bool,
    /// Seconds that a stopping daemon waits for containers; -1 waits for ever.
    pub shutdown_timeout: i64,
    pub authorization_plugins: Vec<String>,
    /// Names and programs of OCI runtimes beside our own, which is `runc`.
    pub runtimes: BTreeMap<String, Runtime>,
    pub default_runtime: String,
    /// Of /dev/shm where a container asks for no size.
    pub shm_bytes: i64,
    /// `private` or `shareable`.
    pub ipc_mode: String,
    /// `private` or `host`; empty is as the version of control groups has it.
    pub cgroupns_mode: String,
    pub images: ImageGc,
    /// `features.buildkit` is false.
    pub classic_builder: bool,
}

/// Which images leave the disk without being asked to, and how often that is looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageGc {
    pub policy: Policy,
    pub every: Duration,
}

impl Default for ImageGc {
    fn default() -> Self {
        ImageGc {
            policy: Policy::default(),
            every: Duration::from_secs(60),
        }
    }
}

/// An OCI runtime that containers may ask for by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Runtime {
    /// Empty with a kind that is our own.
    pub path: String,
    pub args: Vec<String>,
    /// How containerd would call it; empty for a program.
    pub kind: String,
}

/// The names under which our own runtime goes: what Docker's clients call its default one, and our own.
pub const OWN_RUNTIMES: [&str; 3] = ["runc", "io.containerd.runc.v2", "shoal"];

/// The settings that may change, seen by everybody at once.
#[derive(Clone)]
pub struct Settings(Arc<RwLock<Arc<Live>>>);

impl Settings {
    pub fn new(live: Live) -> Self {
        Settings(Arc::new(RwLock::new(Arc::new(live))))
    }

    pub fn get(&self) -> Arc<Live> {
        self.0.read().clone()
    }

    pub fn set(&self, live: Live) {
        *self.0.write() = Arc::new(live);
    }
}

impl Default for Live {
    fn default() -> Self {
        Live {
            classic_builder: false,
            debug: false,
            labels: Vec::new(),
            insecure_registries: Vec::new(),
            registry_mirrors: Vec::new(),
            downloads_max: 3,
            uploads_max: 5,
            download_attempts_max: 5,
            live_restore: true,
            shutdown_timeout: 15,
            authorization_plugins: Vec::new(),
            runtimes: BTreeMap::new(),
            default_runtime: "runc".into(),
            shm_bytes: 64 << 20,
            ipc_mode: "private".into(),
            cgroupns_mode: String::new(),
            images: ImageGc::default(),
        }
    }
}

/// What containers get when they do not ask.
#[derive(Clone, Debug)]
pub struct Defaults {
    pub log_driver: String,
    pub log_opts: Vec<(String, String)>,
    pub init: bool,
    pub no_new_privileges: bool,
    pub seccomp: SeccompDefault,
    /// (name, soft, hard)
    pub ulimits: Vec<(String, i64, i64)>,
    pub dns: Vec<String>,
    pub dns_search: Vec<String>,
    pub dns_options: Vec<String>,
}

/// The filter of containers that name none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SeccompDefault {
    Builtin,
    Unconfined,
    /// A profile by the path that it came from, and its text.
    Profile {
        path: String,
        text: String,
    },
}

#[derive(Clone, Debug, Default)]
pub struct Proxies {
    pub http: String,
    pub https: String,
    pub no: String,
}

impl Default for Defaults {
    fn default() -> Self {
        Defaults {
            log_driver: "json-file".into(),
            log_opts: Vec::new(),
            init: false,
            no_new_privileges: false,
            seccomp: SeccompDefault::Builtin,
            ulimits: Vec::new(),
            dns: Vec::new(),
            dns_search: Vec::new(),
            dns_options: Vec::new(),
        }
    }
}

impl Config {
    /// Docker's defaults with these directories.
    pub fn new(
        data_root: impl Into<PathBuf>,
        exec_root: impl Into<PathBuf>,
        shim_bin: impl Into<PathBuf>,
    ) -> Self {
        Config {
            data_root: data_root.into(),
            exec_root: exec_root.into(),
            shim_bin: shim_bin.into(),
            commit: "unknown",
            init_bin: None,
            bridge: Bridge::default(),
            shared_folders: SharedFolders::default(),
            cgroup_parent: String::new(),
            live: Live::default(),
            defaults: Defaults::default(),
            userns_remap: String::new(),
            selinux_enabled: false,
            rootless: false,
            docker_socket: None,
            api_sockets: Vec::new(),
            proxies: Proxies::default(),
            registry_certificates: ["/etc/docker/certs.d", "/etc/shoal/certs.d"]
                .map(PathBuf::from)
                .to_vec(),
            cluster: None,
            plugins: Default::default(),
            cdi_dirs: ["/etc/cdi", "/var/run/cdi"].map(PathBuf::from).to_vec(),
        }
    }
}
