//! The whole of it: opened, handed out as small services, shut down. Starting is recovering; there is no other way up.

use crate::backing_fs::BackingFs;
use crate::blocking::blocking;
use crate::config::{Config, Live, Settings};
use crate::containers::{Checks, Containers, Creator, Describer, Directories, Services};
use crate::control_groups::ControlGroups;
use crate::error::{Result, internal, io};
use crate::events::Events;
use crate::execs::{self, Execs};
use crate::files;
use crate::home::Home;
use crate::host::Host;
use crate::images::{Collecting, ImagesService};
use crate::launch::{Confinement, Init, Preparer, Profiles, Starter};
use crate::logging::Maintenance;
use crate::networks::Networks;
use crate::pods::Pods;
use crate::processes::Processes;
use crate::rootfs::Files;
use crate::roots::Roots;
use crate::selinux::Selinux;
use crate::state::Registry;
use crate::steps::{self, Steps};
use crate::subids::Subids;
use crate::system::{Answers, System};
use crate::views::Views;
use crate::volumes::{Foreign, VolumeTable, Volumes};
use shoal_node_drivers_cgroup::Hierarchy;
use shoal_node_drivers_images::Images;
use shoal_node_drivers_runtime::quota::Quotas;
use shoal_node_drivers_shim::Launcher;
use shoal_node_drivers_volumes::Quota;
use shoal_node_networks::OverlayNetworks;
use std::path::Path;
use std::sync::Arc;

/// One node's Docker. Cheap to clone; every service in it can be used without HTTP.
#[derive(Clone)]
pub struct Engine {
    pub containers: Containers,
    pub execs: Execs,
    pub images: ImagesService,
    pub networks: Networks,
    /// The cluster's networks on this host.
    pub overlays: OverlayNetworks,
    pub volumes: Volumes,
    /// Processes without a container, for builds.
    pub steps: Steps,
    /// Long-lived processes without a container, for managed plugins.
    pub processes: Processes,
    /// Sandboxes and their containers, for Kubernetes.
    pub pods: Pods,
    pub system: System,
    pub events: Events,
    home: Arc<Home>,
    _collecting: Option<Collecting>,
}

impl Engine {
    /// Locks and opens the data root. Only `processes` and `events` may be used before [`Engine::recover`].
    pub async fn open(mut config: Config) -> Result<Engine> {
        // Shims and specifications are read elsewhere than where we were started.
        for path in [&mut config.shim_bin, &mut config.data_root, &mut config.exec_root] {
            *path = std::path::absolute(&*path).map_err(io("find", path.display()))?;
        }
        let config = Arc::new(config);
        blocking(move || assemble(&config)).await
    }

    /// Takes over what is there. When this returns every container is known and in its true state; restart policies work
    /// from then on.
    pub async fn recover(self) -> Result<Engine> {
        let mut engine = self;
        engine.containers.recover().await?;
        engine.steps.recover().await;
        let services = engine.containers.actors.clone();
        services.volumes().sweep().await;
        blocking(move || {
            shoal_node_networks::finish_recovery(services.networks())?;
            shoal_node_networks::watch(services.networks())?;
            // Last of what can fail: a start that is refused leaves no control group behind.
            services.groups.prepare()
        })
        .await?;
        engine._collecting = Some(engine.images.collect_images(engine.system.settings.clone()));
        engine.containers.actors.starter.reserve.keep_filled();
        // The previous daemon was killed, or had the option on.
        engine.stop_unless_live_restore().await;
        engine.containers.follow_networks().await;
        engine.containers.boot().await;
        Ok(engine)
    }

    async fn stop_unless_live_restore(&self) {
        let live = self.system.live();
        if !live.live_restore {
            self.containers
                .stop_all(u64::try_from(live.shutdown_timeout).ok())
                .await;
        }
    }

    /// The daemon goes down. Containers run on with `live-restore`; without it they are stopped, all at once.
    pub async fn shutdown(&self) {
        self.stop_unless_live_restore().await;
        self.containers.save_states().await;
        self.containers.actors.networks().wait_for_plugins().await;
        if let Err(error) = self.images.store().sync_layers().await {
            tracing::warn!("could not sync layers; the next start may unpack them again: {error}");
        }
    }

    /// Completes the calls to plugins that stopped containers still need: unmounts and log delivery.
    pub async fn finish_plugin_calls(&self) {
        let services = &self.containers.actors;
        tokio::join!(services.volumes().wait_for_unmounts(), services.logs.flush());
    }

    /// Removes the daemon's cgroup, nftables rules and bridges at shutdown, unless containers keep running. A cgroup that
    /// `--cgroup-parent` names is the user's.
    pub async fn release(&self) {
        self.containers.actors.logs.flush().await;
        let services = self.containers.actors.clone();
        let live = |handle: &crate::state::Handle| handle.view().phase().is_live();
        if services.registry().all().iter().any(live) {
            return;
        }
        // Side by side: the kernel takes tens of milliseconds to delete a bridge.
        let (networks, cgroups) = tokio::join!(
            blocking({
                let services = services.clone();
                move || services.networks().release_all()
            }),
            blocking(move || services.groups.release()),
        );
        if let Err(error) = networks.and(cgroups) {
            tracing::warn!(%error, "could not remove the daemon's networks or cgroups at shutdown");
        }
    }

    /// From now on these settings count.
    pub fn reload(&self, live: Live) {
        let store = self.images.store();
        let now = (*store.registries()).clone();
        store.set_registries(crate::images::with_live(now, &live));
        self.system.set_live(live);
    }

    /// 32 hex digits, the same for as long as the data root lives.
    pub fn id(&self) -> &str {
        &self.home.engine_id
    }

    /// The part of the id that names this daemon's things in the kernel.
    pub fn sid(&self) -> &str {
        self.home.sid()
    }
}

/// Volumes, held to a size where the file system can do that.
fn volumes(config: &Config, quotas: Option<Arc<Quotas>>) -> Result<shoal_node_drivers_volumes::Volumes> {
    let dir = config.data_root.join("volumes");
    let volumes = shoal_node_drivers_volumes::Volumes::open(&dir).map_err(internal)?;
    Ok(volumes.with_quota(
        quotas.map(|quotas| Quota(Arc::new(move |dir: &Path, bytes| quotas.limit(&[dir], bytes)))),
    ))
}

/// Opens the data root, the kernel and the stores, and gives each service what it uses. Blocks.
fn assemble(config: &Arc<Config>) -> Result<Engine> {
    let home = Home::open(&config.data_root).map_err(internal)?;
    let hierarchy = Hierarchy::detect().map_err(internal)?;
    let hierarchy = hierarchy.only_delegated();
    files::make_dir(&config.exec_root, 0o711).map_err(io("create", config.exec_root.display()))?;
    let host = Host::read(&hierarchy, &config.exec_root, config.rootless)?;
    let backing_fs = BackingFs::check(&config.data_root, &home.tmp(), &config.exec_root)?;
    let subids = Subids::open(&config.userns_remap, &host)?;
    let directories = Directories {
        containers: home.containers(),
        runs: config.exec_root.join("c"),
        tmp: home.tmp(),
    };
    let (profiles, step_dir) = (config.exec_root.join("seccomp"), config.exec_root.join("steps"));
    for (dir, mode) in [(&directories.runs, 0o700), (&step_dir, 0o700), (&profiles, 0o700)] {
        files::make_dir(dir, mode).map_err(io("create", dir.display()))?;
    }
    let launcher = Launcher::open(&config.shim_bin).map_err(internal)?;
    let groups = ControlGroups::new(hierarchy, &config.cgroup_parent, home.sid());
    let registries = crate::images::registries(config)?;
    let proxies = registries.proxies.clone();
    let images = Images::open(&config.data_root, registries).map_err(crate::images::error)?;
    let homes = ["snapshots", "volumes"].map(|name| config.data_root.join(name));
    let quotas = Quotas::open(&config.data_root, &homes).map(Arc::new);
    let foreign = Foreign::open(&config.data_root.join("volumes"), config.plugins.clone())?;
    let (events, registry) = (Events::default(), Registry::default());
    let volumes = VolumeTable::new(
        volumes(config, quotas.clone())?,
        foreign,
        registry.clone(),
        events.clone(),
    )
    .with_exec_root(&config.exec_root);
    let networks = shoal_node_networks::open(
        home.sid(),
        &config.data_root,
        &config.exec_root,
        config.plugins.clone(),
        &config.bridge,
        registry.clone(),
        config.cluster.clone(),
    )?;

    let settings = Settings::new(config.live.clone());
    let roots = Roots::new(images.clone(), config);
    let views = Views::default();
    let confinement = Arc::new(Confinement {
        profiles: Profiles::new(profiles, host.kernel, config.defaults.seccomp.clone()),
        host,
        subids,
        selinux: Selinux::open(config, &home, registry.clone()),
    });
    let execs = Execs {
        registry: registry.clone(),
        events: events.clone(),
        table: execs::Table::default(),
        groups: groups.clone(),
        confinement: confinement.clone(),
    };
    let preparer = Preparer {
        registry: registry.clone(),
        networks: networks.clone(),
        roots: roots.clone(),
        groups: groups.clone(),
        confinement: confinement.clone(),
        settings: settings.clone(),
        volumes: volumes.clone(),
        task_files: Default::default(),
        task_leases: Default::default(),
        cdi_dirs: config.cdi_dirs.clone(),
        init: Init {
            program: config.init_bin.clone().unwrap_or_else(|| config.shim_bin.clone()),
            own: config.shim_bin.clone(),
            default: config.defaults.init,
        },
    };
    let processes = Processes {
        settings: settings.clone(),
        launcher: launcher.clone(),
        groups: groups.clone(),
        confinement: confinement.clone(),
    };
    let steps = Steps(Arc::new(steps::Runner {
        launcher: launcher.clone(),
        networks: networks.clone(),
        groups: groups.clone(),
        preparer: Arc::new(steps::Preparer {
            registry: registry.clone(),
            networks: networks.clone(),
            roots: roots.clone(),
            groups: groups.clone(),
            confinement: confinement.clone(),
            settings: settings.clone(),
            defaults: config.defaults.clone(),
            cdi_dirs: config.cdi_dirs.clone(),
            tmp: home.tmp(),
            init: preparer.init.program.clone(),
        }),
        dir: step_dir,
    }));
    let actors = Arc::new(Services {
        starter: Starter {
            launcher,
            networks: networks.clone(),
            volumes: volumes.clone(),
            images: images.clone(),
            views: views.clone(),
            events: events.clone(),
            reserve: crate::reserve::Reserve::open(&config.data_root),
            preparer: Arc::new(preparer),
        },
        groups: groups.clone(),
        volume_writes: Default::default(),
        execs: execs.clone(),
        images: images.clone(),
        logs: Maintenance::new(events.clone(), proxies, config.plugins.clone(), &config.data_root),
        events: events.clone(),
        directories,
    });
    actors.logs.resume_removed();
    let trust = shoal_node_trust::Trust::open(&config.data_root, images.clone());
    let trust = trust.map_err(io("read the trust policy in", config.data_root.display()))?;
    let creator = Creator {
        trust: trust.clone(),
        checks: Checks {
            groups: groups.clone(),
            confinement: confinement.clone(),
            settings: settings.clone(),
            defaults: config.defaults.clone(),
            has_quotas: quotas.is_some(),
        },
        registry: registry.clone(),
        images: images.clone(),
        networks: networks.clone(),
        volumes: volumes.clone(),
        roots: roots.clone(),
        quotas,
        actors: actors.clone(),
    };
    let describer = Describer {
        registry: registry.clone(),
        images: images.clone(),
        networks: networks.clone(),
        execs: execs.table.clone(),
        roots: roots.clone(),
        groups: groups.clone(),
        confinement: confinement.clone(),
    };
    let containers = Containers {
        registry: registry.clone(),
        events: events.clone(),
        images: images.clone(),
        files: Arc::new(Files {
            registry: registry.clone(),
            views,
            roots,
            volumes: volumes.clone(),
            confinement: confinement.clone(),
        }),
        creator: Arc::new(creator),
        describer: Arc::new(describer),
        actors,
    };
    let images = ImagesService::new(images, trust, registry.clone(), events.clone(), &config.data_root);
    let volumes = Volumes::new(volumes).with_restrictions(confinement.host.restrictions.clone());
    let system = System {
        config: config.clone(),
        settings,
        engine_id: home.engine_id.clone(),
        events: events.clone(),
        containers: containers.clone(),
        images: images.clone(),
        volumes: volumes.clone(),
        networks: networks.clone(),
        groups,
        backing_fs,
        answers: Answers::new(&confinement.host, config.commit),
        confinement: confinement.clone(),
    };
    Ok(Engine {
        pods: Pods {
            containers: containers.clone(),
        },
        containers,
        execs,
        images,
        networks: Networks::new(
            networks.clone(),
            registry,
            events.clone(),
            confinement.host.clone(),
        ),
        overlays: OverlayNetworks(networks),
        volumes,
        steps,
        processes,
        system,
        events,
        home: Arc::new(home),
        _collecting: None,
    })
}
