//! From a step to the value that is started.

use super::mount_points::{self, Point};
use crate::config::{Defaults, Settings};
use crate::control_groups::ControlGroups;
use crate::error::{Result, invalid, io, system};
use crate::launch::requests::{self, Granted};
use crate::launch::{self, Confinement, Described, Source, Start, Stdin, file_mount};
use crate::roots::Roots;
use crate::state::{EXIT, Record, Registry};
use crate::{files, ids};
use shoal_api_types::container::{Config, DeviceRequest, HostConfig, Resources, Ulimit};
use shoal_node_core_build::Network;
use shoal_node_core_build::process::{self, Mount, Process, Root};
use shoal_node_core_host::ocispec::{self, Input, ReadOnly, Rights, Shm, resources};
use shoal_node_core_host::selinux::Sharing;
use shoal_node_core_host::subids::IdMap;
use shoal_node_core_host::task::TaskFile;
use shoal_node_core_host::{binds, env};
use shoal_node_drivers_shim::{LogTarget, Rootfs};
use shoal_node_networks::{Endpoint, NetworkTable};
use shoal_node_os::layers::Layers;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// In a step's directory: the parent of its control group, for a daemon that finds it.
pub const PARENT: &str = "cgroup-parent";

const HOSTNAME_FILE: &str = "/etc/hostname";

/// What the engine itself mounts.
const OWN_POINTS: [(&str, bool); 6] = [
    ("/proc", true),
    ("/dev", true),
    ("/sys", true),
    ("/etc/hosts", false),
    (HOSTNAME_FILE, false),
    ("/etc/resolv.conf", false),
];

pub(crate) struct Preparer {
    pub registry: Registry,
    pub networks: NetworkTable,
    pub roots: Roots,
    pub groups: ControlGroups,
    pub confinement: Arc<Confinement>,
    pub settings: Settings,
    pub defaults: Defaults,
    pub cdi_dirs: Vec<PathBuf>,
    /// On the file system of the layers; emptied when a daemon starts.
    pub tmp: PathBuf,
    /// The program of `--init`.
    pub init: PathBuf,
}

impl Preparer {
    /// Networks, the files in `/etc` and rights are found out by a container's record. A step's is in memory only.
    pub fn record(&self, id: &str, step: &Process) -> Record {
        let sandbox = &step.sandbox;
        let mode = match &sandbox.network {
            Network::Default => "bridge",
            Network::None => "none",
            Network::Host => "host",
            Network::Named(name) => name,
        };
        let hosts = sandbox.hosts.iter().map(|(name, ip)| format!("{name}={ip}"));
        let own = sandbox
            .ulimits
            .iter()
            .map(|own| (own.name.clone(), own.soft, own.hard));
        let is_set = |name: &str| sandbox.ulimits.iter().any(|own| own.name == name);
        let defaults = self
            .defaults
            .ulimits
            .iter()
            .filter(|limit| !is_set(&limit.0))
            .cloned();
        let ulimit = |(name, soft, hard)| Ulimit { name, soft, hard };
        let security: &[&str] = match self.defaults.no_new_privileges && !step.insecure {
            true => &["no-new-privileges"],
            false => &[],
        };
        let mut host = HostConfig {
            network_mode: mode.to_owned(),
            extra_hosts: Vec::from_iter(hosts).into(),
            dns: self.defaults.dns.clone().into(),
            dns_search: self.defaults.dns_search.clone().into(),
            dns_options: self.defaults.dns_options.clone().into(),
            privileged: step.insecure,
            userns_mode: if step.insecure { "host" } else { "" }.into(),
            security_opt: security.iter().map(|o| o.to_string()).collect::<Vec<_>>().into(),
            resources: Resources {
                ulimits: Vec::from_iter(own.chain(defaults).map(ulimit)).into(),
                ..Resources::default()
            },
            ..HostConfig::default()
        };
        if step.is_container {
            let live = self.settings.get();
            host.runtime.clone_from(&live.default_runtime);
            host.cgroupns_mode.clone_from(&live.cgroupns_mode);
        }
        let hostname = match sandbox.hostname.as_str() {
            "" => ids::short(id),
            hostname => hostname,
        };
        let networks = match mode.starts_with("container:") {
            true => Default::default(),
            false => [(mode.to_owned(), Default::default())].into(),
        };
        Record {
            id: id.to_owned(),
            name: format!("step-{}", ids::short(id)),
            config: Config {
                hostname: hostname.to_owned(),
                ..Config::default()
            },
            host,
            networks,
            ..Record::default()
        }
    }

    /// Where the layer of a step's mount points is.
    pub fn mount_points(&self, id: &str) -> PathBuf {
        self.tmp.join(format!("step-{id}"))
    }

    /// Blocks: reads the root's files, writes the step's own into `dir`.
    pub fn prepare(
        &self,
        step: Process,
        record: &Record,
        dir: &Path,
        network: launch::Network,
        endpoints: &[Endpoint],
    ) -> Result<Described> {
        check(&step, self.confinement.host.cpus)?;
        let cgroup_parent = self.groups.parent_for_start(&step.sandbox.cgroup_parent)?;
        files::make_dir(dir, 0o700).map_err(io("create", dir.display()))?;
        files::overwrite(&dir.join(PARENT), cgroup_parent.as_bytes(), 0o600)
            .map_err(io("write into", dir.display()))?;
        let request = (!step.devices.is_empty()).then(|| DeviceRequest {
            driver: "cdi".into(),
            device_ids: step.devices.clone().into(),
            ..DeviceRequest::default()
        });
        let mut granted = requests::grant(request.as_slice(), &self.cdi_dirs)?;
        let hooks = requests::oci_hooks(&granted.hooks)?;
        let image = step.root.lower.clone();
        // Cache mounts outlive the step, and rely on the sync that the root's unmount causes.
        let is_cache = |mount: &Mount| !mount.read_only && matches!(mount.source, process::Source::Host(_));
        let root = overlay(&step.root, !step.mounts.iter().any(is_cache));
        let rootfs = self.roots.with_mount_points(root)?;
        let layers = open(&rootfs)?;
        let rootfs = self.with_points(rootfs, &layers, &step, &granted, &record.id)?;
        let confinement = &self.confinement;
        let rights = confinement.rights(record, &Source::Layers(layers), &step.user, false)?;
        let runtime = crate::runtimes::find(&self.settings.get(), &record.host.runtime)?;
        let filter = confinement.filter(record, &rights.caps, runtime.is_none())?;
        let ids = confinement.ids(record)?;
        let mut mounts = step
            .mounts
            .iter()
            .map(|mount| specified(mount, ids.as_ref()))
            .collect::<Result<Vec<_>>>()?;
        launch::take_tmpfs_modes(&mut mounts, &image)?;
        mounts.append(&mut granted.mounts);
        let mut files = launch::write_files(
            &self.confinement.host,
            &self.registry,
            &self.networks,
            record,
            dir,
            &network,
            endpoints,
        )?;
        confinement.selinux.label_files(record, dir, &files)?;
        for mount in &step.mounts {
            // Other steps use the same cache or context, also at the same time.
            if let (process::Source::Host(path), Some(labels)) = (&mount.source, &record.selinux) {
                crate::selinux::label_own(path, &labels.for_files(Sharing::Shared))?;
            }
        }
        files.retain(|(_, target)| !step.hide_hostname || *target != HOSTNAME_FILE);
        if matches!(network, launch::Network::Of { .. }) {
            // Another container's, which a step must not write to.
            let shared = files.drain(..).map(|(source, target)| bind(source, target, true));
            mounts.extend(shared);
        }
        let input = Input {
            mounts,
            files,
            ids,
            selinux: record.selinux.clone(),
            ..self.input(step, record, &network, rights, granted)?
        };
        let start = Start {
            id: record.id.clone(),
            rootfs,
            input,
            hooks,
            network,
            filter,
            cgroup_parent,
            log: LogTarget::None,
            stdin: Stdin::default(),
            run_dir: dir.to_owned(),
            exit_file: dir.join(EXIT),
            runtime,
            tied: true,
            lease: None,
            held: Vec::new(),
        };
        start.describe()
    }

    /// With the places that its mounts need and it lacks.
    fn with_points(
        &self,
        mut rootfs: Rootfs,
        layers: &Layers,
        step: &Process,
        granted: &Granted,
        id: &str,
    ) -> Result<Rootfs> {
        let mut points: Vec<Point> = OWN_POINTS
            .map(|(point, is_dir)| (point.to_owned(), is_dir))
            .into();
        points.retain(|(point, _)| !step.hide_hostname || point != HOSTNAME_FILE);
        if step.is_container && self.defaults.init {
            points.push((ocispec::INIT.to_owned(), false));
        }
        for mount in &step.mounts {
            points.push((mount.target.clone(), is_dir(mount)?));
        }
        for mount in &granted.mounts {
            if let ocispec::Mount::Given {
                source, destination, ..
            } = mount
            {
                let is_file = std::fs::metadata(source).is_ok_and(|found| !found.is_dir());
                points.push((destination.clone(), !is_file));
            }
        }
        let dir = self.mount_points(id);
        if mount_points::make(layers, &points, &dir)?
            && let Rootfs::Overlay { lower, .. } = &mut rootfs
        {
            lower.insert(0, dir);
        }
        Ok(rootfs)
    }

    /// All but mounts, files and ids.
    fn input(
        &self,
        step: Process,
        record: &Record,
        network: &launch::Network,
        mut rights: Rights,
        granted: Granted,
    ) -> Result<Input> {
        let host = &self.confinement.host;
        let hostname = &record.config.hostname;
        let mut variables = env::process(&step.env, Vec::new(), hostname, false, &rights.user.home);
        let names_host = |entry: &String| entry.starts_with("HOSTNAME=");
        if step.hide_hostname && !step.env.iter().any(names_host) {
            variables.retain(|entry| !names_host(entry));
        }
        rights.user.groups.extend(granted.groups);
        Ok(Input {
            process: ocispec::Process {
                args: step.args,
                env: env::merge(&variables, &granted.env),
                cwd: step.cwd,
                rights,
                ..ocispec::Process::default()
            },
            hostname: hostname.clone(),
            init: (step.is_container && self.defaults.init).then(|| self.init.clone()),
            privileged: step.insecure,
            namespaces: launch::namespaces(&self.registry, &self.confinement, record, network)?,
            shm: Shm::Own {
                bytes: match step.sandbox.shm_size {
                    0 => self.settings.get().shm_bytes,
                    bytes => bytes,
                },
            },
            resources: resources::resources(&step.limits),
            devices: match step.insecure {
                true => launch::all_devices()?,
                false => granted.devices,
            },
            thermal_cpus: host.thermal_cpus.clone(),
            cgroup_v2: host.cgroup_v2,
            daemon_in_userns: host.in_userns,
            ..Input::default()
        })
    }
}

fn check(step: &Process, cpus: u32) -> Result<()> {
    if step.args.is_empty() {
        return Err(invalid("no command specified"));
    }
    if !step.cwd.is_empty() && !step.cwd.starts_with('/') {
        return Err(invalid(format!(
            "the working directory '{}' is invalid, it needs to be an absolute path",
            step.cwd
        )));
    }
    for mount in &step.mounts {
        let target = &mount.target;
        if !target.starts_with('/') || binds::clean(target) == "/" {
            return Err(invalid(format!("invalid mount target {target:?}")));
        }
    }
    resources::check(&step.limits, cpus, false).map_err(invalid)
}

fn overlay(root: &Root, volatile: bool) -> Rootfs {
    Rootfs::Overlay {
        lower: root.lower.clone(),
        upper: root.upper.clone(),
        work: root.work.clone(),
        partial: false,
        volatile,
    }
}

/// The layers of an overlay, to look into them.
fn open(rootfs: &Rootfs) -> Result<Layers> {
    let Rootfs::Overlay { lower, upper, .. } = rootfs else {
        return Err(system("the step has no layer of its own"));
    };
    let layers = Layers::open(std::iter::once(upper).chain(lower).map(PathBuf::as_path));
    layers.map_err(|e| system(format!("could not open the layers of the root filesystem: {e}")))
}

fn is_dir(mount: &Mount) -> Result<bool> {
    match &mount.source {
        process::Source::Tmpfs { .. } => Ok(true),
        process::Source::Memory { .. } => Ok(false),
        process::Source::Host(source) => {
            let found = std::fs::metadata(source);
            Ok(found.map_err(io("stat", source.display()))?.is_dir())
        }
        process::Source::Layers { path, .. } if path.is_empty() => Ok(true),
        process::Source::Layers { root, path } => {
            let found = open(&overlay(root, false))?.is_dir(path);
            found.map_err(io("stat", path))
        }
    }
}

fn bind(source: PathBuf, target: &str, read_only: bool) -> ocispec::Mount {
    ocispec::Mount::Bind {
        source,
        destination: target.to_owned(),
        read_only: match read_only {
            true => ReadOnly::Recursive,
            false => ReadOnly::No,
        },
        recursive: true,
        propagation: String::new(),
        mapped: true,
    }
}

fn specified(mount: &Mount, ids: Option<&IdMap>) -> Result<ocispec::Mount> {
    let (destination, read_only) = (mount.target.clone(), mount.read_only);
    Ok(match &mount.source {
        process::Source::Host(source) => bind(source.clone(), &destination, read_only),
        process::Source::Layers { root, path } => ocispec::Mount::Image {
            lower: root.lower.clone(),
            upper: root.upper.clone(),
            work: root.work.clone(),
            subpath: path.trim_start_matches('/').to_owned(),
            destination,
            read_only,
        },
        process::Source::Tmpfs { bytes } => {
            let mut options = vec!["nosuid".to_owned(), "nodev".to_owned()];
            options.extend(read_only.then(|| "ro".to_owned()));
            options.extend((*bytes > 0).then(|| format!("size={bytes}")));
            ocispec::Mount::Tmpfs { destination, options }
        }
        process::Source::Memory {
            content,
            uid,
            gid,
            mode,
        } => {
            let file = TaskFile {
                path: destination,
                uid: *uid,
                gid: *gid,
                mode: *mode,
                data: content.to_vec(),
            };
            file_mount(&file, ids)?
        }
    })
}
