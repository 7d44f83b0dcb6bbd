//! The daemon's settings: command line and `daemon.json` merged, checked and typed.

mod address_pools;
mod builder;
mod check;
#[cfg(test)]
mod docker_example;
mod guest;
pub mod hidden;
mod merge;
#[cfg(test)]
mod tests;

use crate::args::Args;
use crate::rootless::default_paths;
pub use merge::merge;
use serde::Deserialize;
use serde_json::Value;
use shoal_api_types::{API_VERSION, MIN_API_VERSION};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Docker's text, which configuration tools match on.
    #[error("unable to configure the Docker daemon with file {}: {reason}", file.display())]
    File { file: PathBuf, reason: String },
    #[error("invalid configuration: {0}")]
    Invalid(String),
}

/// All settings that mean something here. Names are those of `daemon.json`.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Config {
    pub hosts: Vec<String>,
    pub data_root: PathBuf,
    pub exec_root: PathBuf,
    pub pidfile: PathBuf,
    pub group: String,
    pub rootless: bool,
    pub debug: bool,
    pub log_level: String,
    pub log_format: String,
    pub tls: bool,
    pub tlsverify: bool,
    pub tlscacert: Option<PathBuf>,
    pub tlscert: Option<PathBuf>,
    pub tlskey: Option<PathBuf>,
    pub live_restore: bool,
    pub shutdown_timeout: i64,
    pub labels: Vec<String>,
    pub insecure_registries: Vec<String>,
    pub registry_mirrors: Vec<String>,
    pub max_concurrent_downloads: i64,
    pub bip: Option<String>,
    pub bip6: Option<String>,
    pub fixed_cidr_v6: Option<String>,
    pub ipv6: bool,
    pub ip: Option<String>,
    pub bridge: String,
    pub mtu: i64,
    pub default_address_pools: Vec<Value>,
    pub ip_forward: bool,
    pub ip_forward_no_drop: bool,
    pub iptables: bool,
    pub ip6tables: bool,
    pub default_gateway: Option<String>,
    pub default_gateway_v6: Option<String>,
    pub host_gateway_ips: Vec<String>,
    #[serde(flatten)]
    pub guest: guest::Guest,
    /// By driver.
    pub default_network_opts: BTreeMap<String, BTreeMap<String, String>>,
    pub userland_proxy: bool,
    pub log_driver: String,
    pub log_opts: BTreeMap<String, String>,
    pub init: bool,
    pub default_shm_size: Option<Value>,
    pub default_ulimits: Value,
    pub no_new_privileges: bool,
    pub cgroup_parent: Option<String>,
    pub dns: Vec<String>,
    pub dns_search: Vec<String>,
    pub dns_opts: Vec<String>,
    pub swarm_default_advertise_addr: Option<String>,
    pub node_generic_resources: Vec<String>,
    pub service_allow: Vec<String>,
    pub credential_helpers: Vec<String>,
    pub allow_plain_tcp: bool,
    pub cluster_access: bool,
    pub max_concurrent_uploads: i64,
    pub max_download_attempts: i64,
    pub fixed_cidr: Option<String>,
    pub icc: bool,
    pub ip_masq: bool,
    pub runtimes: BTreeMap<String, Runtime>,
    pub default_runtime: String,
    pub authorization_plugins: Vec<String>,
    pub audit: bool,
    pub audit_max_size: Option<Value>,
    pub exec_opts: Vec<String>,
    pub experimental: bool,
    pub features: BTreeMap<String, Value>,
    pub metrics_addr: Option<String>,
    pub metrics_container_labels: Vec<String>,
    pub metrics_history: bool,
    pub discovery_socket: Option<String>,
    pub dashboard_addr: String,
    pub dashboard_url: String,
    pub cri_socket: String,
    pub cni_conf_dir: PathBuf,
    pub cni_bin_dirs: Vec<PathBuf>,
    pub users_addr: String,
    pub min_api_version: Option<String>,
    pub http_proxy: String,
    pub https_proxy: String,
    pub no_proxy: String,
    pub default_ipc_mode: String,
    /// Empty: `host` where control groups are of version 1, else `private`.
    pub default_cgroupns_mode: String,
    pub init_path: Option<PathBuf>,
    pub raw_logs: bool,
    pub userns_remap: String,
    pub selinux_enabled: bool,
    pub seccomp_profile: String,
    pub oom_score_adjust: i64,
    pub cdi_spec_dirs: Option<Vec<PathBuf>>,
    pub image_gc_high: i64,
    /// 0: ten below `image_gc_high`.
    pub image_gc_low: i64,
    pub image_gc_keep_releases: i64,
    pub image_gc_spare: i64,
    pub image_gc_every: i64,
    pub builder: builder::Builder,
    pub trust_policy: Option<Value>,
}

/// An OCI runtime that containers may ask for by name.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Runtime {
    pub path: String,
    pub runtime_args: Vec<String>,
    pub runtime_type: String,
    pub options: BTreeMap<String, Value>,
}

impl Default for Config {
    fn default() -> Self {
        let paths = default_paths();
        Self {
            hosts: Vec::new(),
            data_root: paths.data_root,
            exec_root: paths.exec_root,
            pidfile: paths.pidfile,
            group: "docker".into(),
            rootless: false,
            debug: false,
            log_level: "info".into(),
            log_format: "text".into(),
            tls: false,
            tlsverify: false,
            tlscacert: None,
            tlscert: None,
            tlskey: None,
            // Docker's default is false; ours is that nothing dies with the daemon.
            live_restore: true,
            shutdown_timeout: 15,
            labels: Vec::new(),
            insecure_registries: Vec::new(),
            registry_mirrors: Vec::new(),
            max_concurrent_downloads: 3,
            bip: None,
            bip6: None,
            fixed_cidr_v6: None,
            ipv6: false,
            ip: None,
            bridge: "docker0".into(),
            mtu: 1500,
            default_address_pools: Vec::new(),
            ip_forward: true,
            ip_forward_no_drop: false,
            iptables: true,
            ip6tables: true,
            default_gateway: None,
            default_gateway_v6: None,
            host_gateway_ips: Vec::new(),
            guest: guest::Guest::default(),
            default_network_opts: BTreeMap::new(),
            userland_proxy: true,
            log_driver: "json-file".into(),
            log_opts: BTreeMap::new(),
            init: false,
            default_shm_size: None,
            default_ulimits: Value::Null,
            no_new_privileges: false,
            cgroup_parent: None,
            dns: Vec::new(),
            dns_search: Vec::new(),
            dns_opts: Vec::new(),
            swarm_default_advertise_addr: None,
            node_generic_resources: Vec::new(),
            service_allow: Vec::new(),
            credential_helpers: Vec::new(),
            allow_plain_tcp: false,
            cluster_access: true,
            max_concurrent_uploads: 5,
            max_download_attempts: 5,
            fixed_cidr: None,
            icc: true,
            ip_masq: true,
            runtimes: BTreeMap::new(),
            default_runtime: "runc".into(),
            authorization_plugins: Vec::new(),
            audit: true,
            audit_max_size: None,
            exec_opts: Vec::new(),
            experimental: false,
            features: BTreeMap::new(),
            metrics_addr: None,
            metrics_container_labels: Vec::new(),
            metrics_history: true,
            discovery_socket: None,
            dashboard_addr: String::new(),
            dashboard_url: String::new(),
            cri_socket: String::new(),
            cni_conf_dir: "/etc/cni/net.d".into(),
            cni_bin_dirs: Vec::new(),
            users_addr: String::new(),
            min_api_version: None,
            http_proxy: String::new(),
            https_proxy: String::new(),
            no_proxy: String::new(),
            default_ipc_mode: "private".into(),
            default_cgroupns_mode: String::new(),
            init_path: None,
            raw_logs: false,
            userns_remap: String::new(),
            selinux_enabled: false,
            seccomp_profile: String::new(),
            oom_score_adjust: 0,
            cdi_spec_dirs: None,
            image_gc_high: 0,
            image_gc_low: 0,
            image_gc_keep_releases: 0,
            image_gc_spare: 600,
            image_gc_every: 60,
            builder: builder::Builder::default(),
            trust_policy: None,
        }
    }
}

/// A configuration and what should be said about it in the log.
#[derive(Debug)]
pub struct Loaded {
    pub config: Config,
    /// What the command line said, for reading the file again.
    pub args: Args,
    pub warnings: Vec<String>,
}

/// A configuration file is a few kilobytes; a larger one is a mistake.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads the file that the arguments name (it must exist) or the default one (it may be missing).
pub fn load(args: &Args) -> Result<Loaded, Error> {
    let (path, required) = match &args.config_file {
        Some(path) => (PathBuf::from(path), true),
        None => (default_paths().config_file, false),
    };
    let text = match read_bounded(&path) {
        Ok(text) => Some(text),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound && !required => None,
        Err(e) => {
            let why = match e.kind() {
                std::io::ErrorKind::NotFound => "no such file or directory".to_owned(),
                std::io::ErrorKind::PermissionDenied => "permission denied".to_owned(),
                _ => e.to_string(),
            };
            return Err(Error::File {
                reason: format!("open {}: {why}", path.display()),
                file: path,
            });
        }
    };
    let file = text.as_deref().map(|t| (path.as_path(), t));
    merge(args, file, &environment(|name| std::env::var_os(name)))
}

/// What dockerd takes from its environment and not from the command line or the file.
fn environment(get: impl Fn(&str) -> Option<std::ffi::OsString>) -> serde_json::Map<String, Value> {
    let verify = get("DOCKER_TLS_VERIFY").is_some_and(|value| !value.is_empty());
    let settings = verify.then(|| ("tlsverify".to_owned(), true.into()));
    settings.into_iter().collect()
}

/// The file as it is now, with the same command line. Only what may change while the daemon runs is taken over by its
/// users; a file that has become wrong changes nothing.
pub fn reload(loaded: &Loaded) -> Result<Config, Error> {
    Ok(load(&loaded.args)?.config)
}

fn read_bounded(path: &Path) -> std::io::Result<String> {
    use std::io::Read;
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(FILE_BYTES_MAX)
        .read_to_end(&mut bytes)?;
    Ok(shoal_api_types::text::decode(bytes)?)
}

impl Config {
    pub fn trust_policy(&self) -> Option<String> {
        self.trust_policy.as_ref().map(Value::to_string)
    }

    /// `audit-max-size`: bytes, or a size with a unit.
    pub fn audit_bytes(&self) -> Result<u64, String> {
        let Some(value) = &self.audit_max_size else {
            return Ok(32 << 20);
        };
        let with_unit = || u64::try_from(shoal_api_types::sizes::bytes(value.as_str()?.trim())?).ok();
        let bytes = value.as_u64().or_else(with_unit);
        bytes
            .filter(|bytes| *bytes >= shoal_node_audit::BYTES_MIN)
            .ok_or_else(|| format!("invalid audit-max-size {value}: expected a size of at least 1m"))
    }

    /// `default-shm-size`: bytes, or a size with a unit.
    pub fn shm_bytes(&self) -> Result<i64, String> {
        let Some(value) = &self.default_shm_size else {
            return Ok(64 << 20);
        };
        let bytes = value
            .as_i64()
            .or_else(|| shoal_node_core_host::sizes::bytes(value.as_str()?.trim()));
        bytes
            .filter(|bytes| *bytes >= 0)
            .ok_or_else(|| format!("invalid default-shm-size {value}: expected a size such as 64m"))
    }

    /// `default-ulimits`: (name, soft, hard), from the file's objects or the flag's `name=soft:hard`.
    pub fn ulimits(&self) -> Result<Vec<(String, i64, i64)>, String> {
        let bad = |what: &dyn std::fmt::Debug| format!("invalid default-ulimits: {what:?}");
        let mut limits = Vec::new();
        match &self.default_ulimits {
            Value::Object(map) => {
                for (name, limit) in map {
                    let (soft, hard) = (limit["Soft"].as_i64(), limit["Hard"].as_i64());
                    let (Some(soft), Some(hard)) = (soft, hard) else {
                        return Err(bad(limit));
                    };
                    limits.push((name.clone(), soft, hard));
                }
            }
            Value::Array(items) => {
                for item in items {
                    let parsed = item.as_str().and_then(|text| {
                        let (name, values) = text.split_once('=')?;
                        let (soft, hard) = values.split_once(':').unwrap_or((values, values));
                        Some((name.to_owned(), soft.parse().ok()?, hard.parse().ok()?))
                    });
                    limits.push(parsed.ok_or_else(|| bad(item))?);
                }
            }
            _ => {}
        }
        // -1 is no limit.
        let above = |(_, soft, hard): &&(String, i64, i64)| *hard != -1 && (*soft == -1 || soft > hard);
        match limits.iter().find(above) {
            Some((_, soft, hard)) => Err(format!(
                "ulimit soft limit must be less than or equal to hard limit: {soft} > {hard}"
            )),
            None => Ok(limits),
        }
    }

    /// (base, prefix length of each network).
    pub fn address_pools(&self) -> Result<Vec<(ipnet::IpNet, u8)>, String> {
        address_pools::parse(&self.default_address_pools)
    }

    /// The oldest API that is served, as its minor number.
    pub fn min_api_version(&self) -> Result<u16, String> {
        let minor = |text: &str| text.strip_prefix("1.")?.parse::<u16>().ok();
        let (first, last) = (
            minor(MIN_API_VERSION).unwrap_or(0),
            minor(API_VERSION).unwrap_or(u16::MAX),
        );
        let Some(text) = self.min_api_version.as_deref().filter(|text| !text.is_empty()) else {
            return Ok(first);
        };
        match minor(text) {
            None => Err(format!("invalid API version {text:?}: want 1.<number>")),
            Some(asked) if asked < first => Err(format!(
                "min-api-version: minimum supported API version is {MIN_API_VERSION}: {text}"
            )),
            Some(asked) if asked > last => Err(format!(
                "min-api-version: maximum supported API version is {API_VERSION}: {text}"
            )),
            Some(asked) => Ok(asked),
        }
    }
}
