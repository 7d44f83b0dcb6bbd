//! The process that a plugin's configuration and settings describe.

use crate::config::{absolute, kinds};
use oci_spec::runtime::LinuxDeviceType;
use shoal_api_types::plugin::{PluginConfig, PluginMount, PluginSettings};
use shoal_node_core_host::ocispec::{self, Input, Mount, Namespaces, Ns, Rights};
use shoal_node_core_host::{caps, devices, env};
use std::path::{Path, PathBuf};

/// The directory in the plugin in which it creates its socket.
const SOCKET_DIRECTORY: &str = "/run/docker/plugins";
const METRICS_SOCKET: &str = "/run/docker/metrics.sock";
const PROPAGATIONS: [&str; 4] = ["shared", "slave", "private", "unbindable"];

/// Paths on the host.
#[derive(Debug, Clone, Default)]
pub struct Paths {
    pub data_root: PathBuf,
    pub exec_root: PathBuf,
    /// `None` if the API is served only over TCP.
    pub api_socket: Option<PathBuf>,
    pub metrics_socket: PathBuf,
    /// This plugin's socket directory and propagated mount.
    pub sockets: PathBuf,
    pub propagated: PathBuf,
}

/// The caller creates `directories`, looks up `devices` and adds what depends on the kernel.
#[derive(Debug, Clone, Default)]
pub struct Process {
    pub input: Input,
    pub devices: Vec<String>,
    /// Mount sources that dockerd would have had.
    pub directories: Vec<PathBuf>,
    /// Mounts of the daemon's sockets, which go stale when it restarts.
    pub daemon_sockets: Vec<SocketMount>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SocketMount {
    pub source: PathBuf,
    pub destination: String,
    pub read_only: bool,
}

pub fn collects_metrics(config: &PluginConfig) -> bool {
    kinds(config).any(|kind| kind == "metricscollector")
}

/// As in Docker, the plugin runs as root without seccomp or AppArmor, and `user` has no effect. `home` is root's.
pub fn describe(
    config: &PluginConfig,
    settings: &PluginSettings,
    paths: &Paths,
    home: &str,
) -> Result<Process, String> {
    let args = [config.entrypoint.as_slice(), settings.args.as_slice()].concat();
    if args.is_empty() {
        return Err("the plugin has no entrypoint".to_owned());
    }
    let mut variables = env::process(&settings.env, Vec::new(), "", false, home);
    variables.retain(|entry| entry != "HOSTNAME=");
    let host_if = |shared| if shared { Ns::Host } else { Ns::Own };
    let all_devices = devices::rule(true, LinuxDeviceType::A, None, None, "rwm");
    let input = Input {
        process: ocispec::Process {
            args,
            env: variables,
            cwd: absolute(&config.work_dir),
            rights: Rights {
                caps: caps::resolve(&config.linux.capabilities, &[], false, usize::from(u8::MAX))?,
                ..Rights::default()
            },
            ..ocispec::Process::default()
        },
        namespaces: Namespaces {
            network: host_if(config.network.kind == "host"),
            pid: host_if(config.pid_host),
            ipc: host_if(config.ipc_host),
            cgroup: Ns::Host,
            ..Namespaces::default()
        },
        device_rules: Vec::from_iter(config.linux.allow_all_devices.then_some(all_devices)),
        ..Input::default()
    };
    let device_paths = settings.devices.iter().filter_map(|device| device.path.clone());
    let mut process = Process {
        input,
        devices: device_paths.filter(|path| !path.is_empty()).collect(),
        ..Process::default()
    };
    if !config.propagated_mount.is_empty() {
        process.bind(
            &paths.propagated,
            &config.propagated_mount,
            &["rbind", "rw", "rshared"],
        );
    }
    for mount in &settings.mounts {
        process.add_mount(mount, paths)?;
    }
    process.bind(&paths.sockets, SOCKET_DIRECTORY, &["rbind"]);
    if !config.network.kind.is_empty() {
        for file in ["/etc/hosts", "/etc/resolv.conf"] {
            process.bind(Path::new(file), file, &["rbind", "ro"]);
        }
    }
    if collects_metrics(config) {
        process.bind(&paths.metrics_socket, METRICS_SOCKET, &["bind", "ro"]);
        process.daemon_sockets.push(SocketMount {
            source: paths.metrics_socket.clone(),
            destination: METRICS_SOCKET.to_owned(),
            read_only: true,
        });
    }
    Ok(process)
}

impl Process {
    fn bind(&mut self, source: &Path, destination: &str, options: &[&str]) {
        self.input.mounts.push(Mount::Given {
            source: source.to_owned(),
            kind: "bind".to_owned(),
            destination: absolute(destination),
            options: options.iter().map(|option| option.to_string()).collect(),
        });
    }

    fn add_mount(&mut self, mount: &PluginMount, paths: &Paths) -> Result<(), String> {
        let mut options: Vec<&str> = mount.options.iter().map(String::as_str).collect();
        let destination = absolute(&mount.destination);
        if mount.kind != "bind" && !options.contains(&"bind") && !options.contains(&"rbind") {
            self.input.mounts.push(Mount::Given {
                source: mount.source.as_ref().unwrap_or(&mount.kind).into(),
                kind: mount.kind.clone(),
                destination,
                options: mount.options.to_vec(),
            });
            return Ok(());
        }
        let source = match mount.source.as_deref() {
            None => return Err("mount source is not specified".to_owned()),
            // An optional mount that the user has not set.
            Some("") => return Ok(()),
            Some(source) if source.starts_with('/') => absolute(source),
            Some(source) => return Err(format!("mount source {source:?} is not an absolute path")),
        };
        let source = match translate(Path::new(&source), paths) {
            Source::Host(path) => path,
            Source::Directory(path) => {
                self.directories.push(path.clone());
                path
            }
            Source::ApiSocket => {
                let missing =
                    || format!("the plugin mounts {source}, but the API is not served on a Unix socket");
                let source = paths.api_socket.clone().ok_or_else(missing)?;
                self.daemon_sockets.push(SocketMount {
                    source: source.clone(),
                    destination: destination.clone(),
                    read_only: options.contains(&"ro"),
                });
                source
            }
        };
        // A private copy would miss later mounts of the host and pin those that it unmounts.
        if !options
            .iter()
            .any(|option| PROPAGATIONS.iter().any(|word| option.ends_with(word)))
        {
            options.push("rslave");
        }
        self.bind(&source, &destination, &options);
        Ok(())
    }
}

enum Source {
    Host(PathBuf),
    /// Created if it is missing.
    Directory(PathBuf),
    ApiSocket,
}

/// Maps dockerd's default paths to this daemon's.
fn translate(source: &Path, paths: &Paths) -> Source {
    if let Ok(rest) = source.strip_prefix("/var/lib/docker") {
        return Source::Directory(paths.data_root.join(rest));
    }
    // Docker's packages create it, and authorization plugins read their policy from it.
    if source == Path::new("/etc/docker") {
        return Source::Directory(source.to_owned());
    }
    let Ok(below_run) = source
        .strip_prefix("/run")
        .or_else(|_| source.strip_prefix("/var/run"))
    else {
        return Source::Host(source.to_owned());
    };
    match below_run.strip_prefix("docker") {
        // Plain plugins have their sockets at Docker's path here too.
        Ok(rest) if rest.starts_with("plugins") => Source::Directory(source.to_owned()),
        Ok(rest) => Source::Directory(paths.exec_root.join(rest)),
        Err(_) if below_run == Path::new("docker.sock") => Source::ApiSocket,
        Err(_) => Source::Host(source.to_owned()),
    }
}
