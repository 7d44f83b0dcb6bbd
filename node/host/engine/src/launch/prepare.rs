//! From a container's record to the value that is started: everything that is known before the process is made.

use super::identity::Source;
use super::mounts::{self, Missing};
use super::namespaces::{self, Network};
use super::rights::Confinement;
use super::start::{Described, Start, Stdin};
use super::{TaskFiles, TaskLeases, devices, files, links, requests, seccomp, tmpfs};
use crate::config::Settings;
use crate::control_groups::ControlGroups;
use crate::error::{Result, failed, invalid, io, system};
use crate::roots::Roots;
use crate::runtimes;
use crate::state::{EXIT, Record, Registry, Run};
use crate::volumes::VolumeTable;
use shoal_node_core_host::ocispec::{Device, Input, Mount, Namespaces, Ns, Process, Rights, Shm};
use shoal_node_core_host::{devices as device_words, env};
use shoal_node_drivers_shim::{IDLE_INIT, Rootfs};
use shoal_node_networks::NetworkTable;
use shoal_node_os::layers::Layers;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub struct Preparer {
    pub registry: Registry,
    pub networks: NetworkTable,
    pub volumes: VolumeTable,
    pub roots: Roots,
    pub groups: ControlGroups,
    pub confinement: Arc<Confinement>,
    /// Where other runtimes are named.
    pub settings: Settings,
    pub task_files: TaskFiles,
    pub task_leases: TaskLeases,
    /// Where devices are described (CDI).
    pub cdi_dirs: Vec<PathBuf>,
    pub init: Init,
}

/// The program of `--init`.
pub struct Init {
    pub program: PathBuf,
    /// The shim, which alone can stay idle.
    pub own: PathBuf,
    /// Containers that do not say get it too.
    pub default: bool,
}

impl Preparer {
    /// Blocks: reads the image's files, writes the container's. `places` says where volumes are that are mounted for this run.
    pub fn prepare(
        &self,
        record: &Record,
        dir: &Path,
        run_dir: &Path,
        network: Network,
        noted: &Run,
        places: &BTreeMap<String, PathBuf>,
    ) -> Result<Described> {
        let plan = crate::logging::plan(record, dir)?;
        crate::logging::prepare(&plan.target, dir)?;
        let rootfs = self.roots.of(record)?;
        noted
            .save(dir)
            .or_else(|_| noted.save_durably(dir))
            .map_err(io("write the state of container", &record.id))?;
        let source = Source::Layers(open_layers(&rootfs)?);
        let rights = self
            .confinement
            .rights(record, &source, &record.config.user, false)?;
        let runtime = runtimes::find(&self.settings.get(), &record.host.runtime)?;
        let filter = self.confinement.filter(record, &rights.caps, runtime.is_none())?;
        let Rootfs::Overlay { lower: image, .. } = &rootfs else {
            return Err(system("the container has no writable layer"));
        };
        let granted = requests::grant(&record.host.resources.device_requests, &self.cdi_dirs)?;
        let hooks = requests::oci_hooks(&granted.hooks)?;
        let mut held = Vec::new();
        let mounts = self.mounts(record, places, image, &granted.mounts, &mut held)?;
        let input = Input {
            mounts,
            files: files::write(
                &self.confinement.host,
                &self.registry,
                &self.networks,
                record,
                dir,
                &network,
                &noted.endpoints,
            )?,
            ..self.input(record, &network, rights, granted)?
        };
        let selinux = &self.confinement.selinux;
        selinux.label_files(record, dir, &input.files)?;
        selinux.label_mounts(record, &self.volumes, places)?;
        let start = Start {
            id: record.id.clone(),
            rootfs: self.roots.with_mount_points(rootfs)?,
            input,
            hooks,
            network,
            filter,
            cgroup_parent: self
                .groups
                .parent_for_start(&record.host.resources.cgroup_parent)?,
            log: plan.target,
            stdin: Stdin {
                open: record.config.open_stdin,
                once: record.config.stdin_once,
            },
            run_dir: run_dir.into(),
            exit_file: dir.join(EXIT),
            runtime,
            tied: false,
            lease: self.task_leases.for_start(record)?,
            held,
        };
        start.describe()
    }

    fn mounts(
        &self,
        record: &Record,
        places: &BTreeMap<String, PathBuf>,
        image: &[PathBuf],
        granted: &[Mount],
        held: &mut Vec<OwnedFd>,
    ) -> Result<Vec<Mount>> {
        let confinement = &*self.confinement;
        let mut out = mounts::mounts(&self.roots, confinement, record, places, Missing::Refused, held)?;
        tmpfs::take_modes(&mut out, image)?;
        // Unreadable records must not keep a container from starting.
        mounts::cover_kept(&mut out, &self.volumes.kept_shelves().unwrap_or_default());
        out.extend(granted.iter().cloned());
        out.extend(
            self.task_files
                .mounts(record, confinement.ids(record)?.as_ref())?,
        );
        Ok(out)
    }

    /// All but mounts and files.
    fn input(
        &self,
        record: &Record,
        network: &Network,
        mut rights: Rights,
        granted: requests::Granted,
    ) -> Result<Input> {
        let (config, host) = (&record.config, &record.host);
        // The user may have lost a controller or a ulimit since the container was created.
        self.confinement
            .host
            .admit(|own| own.against_limits(&host.resources))?;
        let namespaces = namespaces::namespaces(&self.registry, &self.confinement, record, network)?;
        let mut devices = devices(record)?;
        devices.extend(granted.devices);
        let rules = host.resources.device_cgroup_rules.iter();
        let rules = rules.map(|rule| device_words::parse_rule(rule));
        let linked = links::env(&self.registry, record)?;
        let env = env::process(
            &super::environment::configured(&self.registry, record)?,
            linked,
            &config.hostname,
            config.tty,
            &rights.user.home,
        );
        rights.user.groups.extend(granted.groups);
        let mut args = vec![record.path.clone()];
        args.extend(record.args.iter().cloned());
        Ok(Input {
            process: Process {
                args,
                env: env::merge(&env, &granted.env),
                cwd: config.working_dir.clone(),
                tty: config.tty,
                // The client's terminal when it created the container; its resize comes when the process may have drawn already.
                console_size: Some(host.console_size).filter(|sides| !sides.contains(&0)),
                rights,
            },
            hostname: config.hostname.clone(),
            domainname: config.domainname.clone(),
            privileged: host.privileged,
            readonly_rootfs: host.readonly_rootfs,
            writable_cgroups: seccomp::switch(&host.security_opt, "writable-cgroups"),
            shm: self.shm(record, &namespaces)?,
            init: host.init.unwrap_or(self.init.default).then(|| {
                match record.config.env.iter().any(|item| item == IDLE_INIT) {
                    true => self.init.own.clone(),
                    false => self.init.program.clone(),
                }
            }),
            resources: self.groups.resources(record)?,
            device_rules: rules.collect::<Result<_, String>>().map_err(invalid)?,
            devices,
            sysctls: host.sysctls.clone().into_map(),
            masked_paths: host.masked_paths.0.clone(),
            readonly_paths: host.readonly_paths.0.clone(),
            thermal_cpus: self.confinement.host.thermal_cpus.clone(),
            cgroup_v2: self.confinement.host.cgroup_v2,
            daemon_in_userns: self.confinement.host.in_userns,
            annotations: host.annotations.clone().into_map(),
            ids: self.confinement.ids(record)?,
            selinux: self.confinement.selinux.labels(record).cloned(),
            namespaces,
            ..Input::default()
        })
    }

    fn shm(&self, record: &Record, namespaces: &Namespaces) -> Result<Shm> {
        if let Some(sandbox) = record.sandbox() {
            return Ok(Shm::Bind(sandbox.shm()));
        }
        let host = &record.host;
        Ok(match &namespaces.ipc {
            _ if host.ipc_mode == "none" => Shm::None,
            Ns::Host => Shm::Bind(PathBuf::from("/dev/shm")),
            Ns::Of(_) => {
                let reference = host.ipc_mode.trim_start_matches("container:");
                let pid = namespaces::running(&self.registry, record, reference, namespaces::IPC)?;
                Shm::Bind(namespaces::shm_of(pid))
            }
            Ns::Own => Shm::Own { bytes: host.shm_size },
        })
    }
}

pub(super) fn devices(record: &Record) -> Result<Vec<Device>> {
    let mut out = match record.host.privileged {
        true => devices::all()?,
        false => Vec::new(),
    };
    for mapping in record.host.resources.devices.iter() {
        out.extend(devices::asked(mapping)?);
    }
    Ok(out)
}

pub(super) fn open_layers(rootfs: &Rootfs) -> Result<Layers> {
    let layers = match rootfs {
        Rootfs::Overlay { lower, upper, .. } => {
            Layers::open(std::iter::once(upper.as_path()).chain(lower.iter().map(PathBuf::as_path)))
        }
        Rootfs::Directory(dir) => Layers::open([dir.as_path()]),
    };
    layers.map_err(|e| failed("open the layers of the root filesystem", e))
}
