//! Starts the daemon's parts in dependency order, and stops them in reverse.

use crate::authz::Authorization;
use crate::builds;
use crate::config::{Config, Loaded};
use crate::engine_config::{engine_config, live, proxies};
use crate::host::{NodeSystem, SwarmEvents, TunnelledApi, Warnings};
use crate::listen::{self, Sockets};
use crate::networks::AllNetworks;
use crate::signals::{Action, Signals};
use crate::{dashboard, host_shutdown, systemd_notify};
use anyhow::{Context, Result, anyhow};
use shoal_api_backend::Audit;
use shoal_api_http::{Backends, router};
use shoal_api_types::swarm::AllowList;
use shoal_node_audit::AuditLog;
use shoal_node_builder::{Builder, Builds};
use shoal_node_conditions::Conditions;
use shoal_node_core_host::task::generic;
use shoal_node_cri::Endpoint;
use shoal_node_drivers_plugins::Plugins;
use shoal_node_engine::Engine;
use shoal_node_ingress_keeper::{Config as KeeperConfig, Keeper};
use shoal_node_membership::{Config as SwarmConfig, Swarm};
use shoal_node_monitor::{Config as MonitorConfig, Monitor};
use shoal_node_peers::{OfferedImages, PeerCaches};
use shoal_node_problems::{ProblemService, Proxies};
use shoal_node_remote::RemoteContainers;
use shoal_node_standby::{Config as StandbyConfig, StandbyService};
use shoal_node_tasks::{Attachments, Inventory, TaskRunner};
use shoal_node_users::{Config as UsersConfig, UserService};
use std::path::{Path, absolute};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How long containers' DNS queries wait for the cluster's saved names, after its state is opened.
const SAVED_NAMES_TIMEOUT: Duration = Duration::from_secs(3);
/// Covers the last calls to managed plugins and their stop, which take up to 45 s after the containers have stopped.
const PLUGINS_STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// From the configuration to the end of the daemon.
pub async fn run(loaded: Loaded, sockets: Sockets) -> Result<()> {
    let config = &loaded.config;
    // Signals first: an end that is asked for while containers are taken over must not be lost.
    let signals = Signals::new().context("could not install the signal handlers")?;
    if config.oom_score_adjust != 0 {
        // Containers and their shims have scores of their own.
        std::fs::write("/proc/self/oom_score_adj", config.oom_score_adjust.to_string())
            .with_context(|| format!("could not set oom-score-adjust to {}", config.oom_score_adjust))?;
    }
    let mut engine = engine_config(config)?;
    // The configuration file's directory may have certificates too.
    if let Some(beside) = loaded
        .args
        .config_file
        .as_deref()
        .and_then(|file| Path::new(file).parent())
    {
        engine.registry_certificates.push(beside.join("certs.d"));
    }
    engine.api_sockets = sockets.files();
    if engine.rootless {
        engine.docker_socket = crate::plugins::api_socket(&sockets)?;
    }
    let is_member = shoal_node_membership::is_member(&config.data_root.join("swarm"));
    let attachments = Attachments::new(is_member);
    engine.cluster = Some(attachments.as_cluster());
    let registry = engine.plugins.clone();
    let program = engine.shim_bin.with_file_name("shoal-proxy");
    let engine = Engine::open(engine).await.map_err(|e| anyhow!("{e}"))?;
    host_shutdown::save_data_root(config);
    let fallback = engine.overlays.0.keep_fallback_resolver(&config.exec_root);
    fallback.map_err(|e| anyhow!("{e}"))?;
    if let Some(node) = crate::rootless::node() {
        node.save_ids()?;
    }
    engine
        .images
        .trust()
        .set_host_policy(config.trust_policy().as_deref());
    let ingress = Keeper::new(KeeperConfig {
        engine: engine.clone(),
        program,
        data_root: absolute(&config.data_root)?,
        exec_root: absolute(&config.exec_root)?,
    });
    if !is_member {
        // The daemon may have been killed while it left its swarm.
        engine.images.trust().set_cluster_policy("");
        ingress.remove().await;
    }
    let discovery = crate::discovery::bind(config, &sockets)?;
    let monitor = Monitor::new(&engine, monitor_config(config, ingress.clone()));
    let managed = crate::plugins::open(&engine, &monitor, registry.clone(), config, &sockets).await?;
    let engine = engine.recover().await.map_err(|e| anyhow!("{e}"))?;
    let ended = serve_with(
        engine.clone(),
        registry,
        managed,
        monitor,
        ingress,
        attachments,
        signals,
        &loaded,
        sockets,
        discovery,
    )
    .await;
    // Also when the daemon could not serve.
    engine.release().await;
    crate::rootless::release();
    ended
}

/// Serves what a started engine can do, until a signal ends the daemon.
async fn serve_with(
    mut engine: Engine,
    plugins: Plugins,
    managed: shoal_node_plugins::Manager,
    monitor: Monitor,
    ingress: Keeper,
    attachments: Attachments,
    signals: Signals,
    loaded: &Loaded,
    sockets: Sockets,
    discovery: Option<shoal_api_http::Listener>,
) -> Result<()> {
    let config = &loaded.config;
    attachments.serve(&engine);
    let points = shoal_node_points::Points::new(&engine);
    let audit = audit_log(config)?;
    let oldest = config.min_api_version().map_err(anyhow::Error::msg)?;
    engine.system.serve_from(&format!("1.{oldest}"));
    let runner = Arc::new(task_runner(&engine, attachments, &plugins, &managed, config)?);
    let conditions = runner.conditions.clone();
    let description = runner.description.clone();
    let authorization = Authorization::new(plugins.clone(), config.authorization_plugins.clone());
    authorization.check().await?;
    let trust = config.builder.cluster_cache;
    let peer_caches = PeerCaches {
        peers: runner.others.clone(),
        trust,
    };
    let builder = builds::open(&engine, config, Arc::new(peer_caches)).await?;
    let offered = OfferedImages::new(
        engine.images.exchange().clone(),
        engine.images.trust().clone(),
        runner.others.clone(),
        config.cluster_access,
    );
    let standby = StandbyService::new(StandbyConfig {
        volumes: engine.volumes.table().clone(),
        containers: engine.containers.clone(),
        points: points.clone(),
        cluster_access: config.cluster_access,
    });
    let standby = Arc::new(standby);
    let proxies = proxies(config);
    let outbound = Proxies::new(&proxies.http, &proxies.https, &proxies.no)?;
    let swarm = Swarm::open(SwarmConfig {
        dir: config.data_root.join("swarm"),
        users_file: config.data_root.join("users.json"),
        executor: runner,
        standby: Some(standby.clone()),
        ingress: Some(Arc::new(ingress.clone())),
        events: Arc::new(SwarmEvents(engine.events.clone())),
        images: Arc::new(offered.with_build_cache(&builder, trust)),
        default_advertise_addr: config.swarm_default_advertise_addr.clone().unwrap_or_default(),
        plugins: plugins.clone(),
        certificates: Some(Arc::new(shoal_node_ingress_certificates::Certificates {
            proxies: outbound.clone(),
        })),
        timing: Default::default(),
    })
    .await;
    let membership = swarm.clone();
    engine.volumes.keep_while(move || membership.is_detached());
    shoal_node_spawn::spawn(limit_wait_for_names(engine.overlays.clone()));
    let warnings = Warnings::default();
    let mut backends = backends(
        &engine,
        &managed,
        builder,
        &swarm,
        &warnings,
        conditions.clone(),
        &audit,
        config,
    )?;
    let users = UserService::new(UsersConfig {
        swarm: swarm.clone(),
        remote: backends.remote.clone(),
        audit: audit.clone(),
        certificate_file: config.data_root.join("users-tls.json"),
    });
    backends.users = Some(users.clone());
    let shutdown = CancellationToken::new();
    let web = dashboard::open(config, &audit, &shutdown)?;
    backends.dashboard = Some(Arc::new(web.clone()));
    backends.monitor = Some(Arc::new(monitor.clone()));
    backends.ingress_log = Some(Arc::new(ingress.clone()));
    let backup_jobs = shoal_node_backups_jobs::Jobs::new(
        &engine,
        points.clone(),
        swarm.clone(),
        &config.data_root,
        &config.exec_root,
        [&proxies.http, &proxies.https, &proxies.no].map(String::clone),
    );
    backends.backup_jobs = Some(Arc::new(backup_jobs.clone()));
    let backups =
        shoal_node_backups_scheduler::Scheduler::new(swarm.clone(), backup_jobs.clone(), &config.data_root);
    backends.backups = Some(Arc::new(backups.clone()));
    let problems = Arc::new(ProblemService {
        overlays: engine.overlays.clone(),
        swarm: swarm.clone(),
        containers: engine.containers.clone(),
        plugins: managed.clone(),
        conditions,
        ingress: ingress.clone(),
        backups: backups.clone(),
        monitor: Arc::new(monitor.clone()),
        proxies: outbound,
        swarm_dir: config.data_root.join("swarm"),
    });
    backends.problems = Some(problems.clone());
    let api = router(backends)
        .serving_from(oldest)
        .authorized_by(Arc::new(authorization.clone()));
    swarm.serve_with(Arc::new(TunnelledApi {
        api: api.clone(),
        cluster_access: config.cluster_access,
    }));

    dashboard::serve(&web, &api, &users, config).await?;
    monitor.start(swarm.clone(), warnings.clone(), &shutdown).await?;
    let mut cri = Endpoint::new(engine.clone(), config.data_root.clone(), config.exec_root.clone());
    crate::cri::configure(&mut cri, config).await?;
    let mut bound = listen::bind(&sockets).await?;
    bound.listeners.extend(discovery);
    engine.containers.renew_sockets(sockets.files()).await;
    managed.renew_sockets().await;
    let users_address = shoal_node_users::listen_address(&config.users_addr, &bound.ports());
    let users_address = users_address.map_err(anyhow::Error::msg)?;
    let ports = listen::all_ports(config, &bound, users_address);
    description.set_daemon_ports(ports.clone());
    api.reserve_ports(ports);
    let serving = bound.serve(&api, &warnings, &shutdown);
    serving.spawn(users.serve(users_address, api.clone(), listen::serving_until(&shutdown)));
    tracing::info!(id = engine.id(), "API listening on {:?}", sockets.list);

    shoal_node_spawn::spawn(crate::memory::keep_trimming());
    shoal_node_spawn::spawn(swarm.clone().keep_resuming());
    let restores = backups.clone().keep_restoring();
    shoal_node_spawn::spawn(shutdown.clone().run_until_cancelled_owned(restores));
    let notifier = shoal_node_problems::notify(problems);
    shoal_node_spawn::spawn(shutdown.clone().run_until_cancelled_owned(notifier));
    shoal_node_spawn::spawn(
        shutdown
            .clone()
            .run_until_cancelled_owned(backups.keep_scheduling()),
    );
    systemd_notify::notify(systemd_notify::READY);
    shoal_node_spawn::spawn(crate::watchdog::keep_alive(engine.clone()));
    let (signals, host_stops) = handle_signals(signals, loaded, &engine, &authorization, cri).await;
    systemd_notify::notify(systemd_notify::STOPPING);
    let done = CancellationToken::new();
    shoal_node_spawn::spawn(signals.impatient(done.clone()));
    tracing::info!("shutting down");
    shutdown.cancel();
    match host_stops {
        true => host_shutdown::stop_node(&swarm, &engine, &ingress).await,
        false => {
            if engine.system.live().live_restore {
                swarm.announce_restart().await;
            }
            swarm.shutdown().await;
            if !engine.system.live().live_restore {
                ingress.stop().await;
            }
        }
    }
    engine.shutdown().await;
    let stops_containers = host_stops || !engine.system.live().live_restore;
    if stops_containers {
        systemd_notify::extend_timeout(StandbyService::LAST_POINTS_TIMEOUT + PLUGINS_STOP_TIMEOUT);
        standby.send_last_points().await;
    }
    serving.wait().await;
    if stops_containers && plugins.has_managed() {
        systemd_notify::extend_timeout(PLUGINS_STOP_TIMEOUT);
        engine.finish_plugin_calls().await;
    }
    managed.shutdown(stops_containers).await;
    done.cancel();
    tracing::info!("daemon shutdown complete");
    Ok(())
}

/// A running agent applies the cluster's saved names at once. A locked manager has no agent, and leaves its containers to the
/// previous daemon's fallback resolver, which knows those names.
async fn limit_wait_for_names(overlays: shoal_node_engine::OverlayNetworks) {
    tokio::time::sleep(SAVED_NAMES_TIMEOUT).await;
    while overlays.0.has_earlier_resolver() {
        tokio::time::sleep(SAVED_NAMES_TIMEOUT).await;
    }
    shoal_node_spawn::spawn_blocking(move || overlays.stop_waiting_for_names());
}

fn audit_log(config: &Config) -> Result<Option<Arc<dyn Audit>>> {
    let bytes_max = config.audit_bytes().map_err(anyhow::Error::msg)?;
    let open = || Arc::new(AuditLog::new(config.data_root.join("audit"), bytes_max)) as Arc<dyn Audit>;
    Ok(config.audit.then(open))
}

fn monitor_config(config: &Config, ingress: Keeper) -> MonitorConfig {
    MonitorConfig {
        address: config.metrics_addr.clone().filter(|address| !address.is_empty()),
        container_labels: config.metrics_container_labels.clone(),
        history: config.metrics_history,
        ingress,
        data_root: config.data_root.clone(),
    }
}

fn task_runner(
    engine: &Engine,
    attachments: Attachments,
    plugins: &Plugins,
    managed: &shoal_node_plugins::Manager,
    config: &Config,
) -> Result<TaskRunner> {
    Ok(TaskRunner {
        containers: Arc::new(engine.containers.clone()),
        engine: engine.containers.clone(),
        execs: Arc::new(engine.execs.clone()),
        files: engine.containers.task_files(),
        images: engine.images.clone(),
        system: Arc::new(engine.system.clone()),
        networks: Arc::new(engine.networks.clone()),
        overlays: engine.overlays.clone(),
        attachments,
        inventory: Inventory::new(engine.volumes.clone(), plugins.clone()),
        managed_plugins: Arc::new(managed.clone()),
        generic: generic::parse(&config.node_generic_resources).map_err(anyhow::Error::msg)?,
        allowed: AllowList::parse(&config.service_allow).map_err(anyhow::Error::msg)?,
        credential_helpers: shoal_node_tasks::CredentialHelpers::parse(&config.credential_helpers)
            .map_err(anyhow::Error::msg)?,
        shares_images: config.cluster_access,
        others: Default::default(),
        conditions: Conditions::open(&config.data_root, &config.exec_root),
        description: Default::default(),
    })
}

/// The implementations behind the API.
fn backends(
    engine: &Engine,
    managed: &shoal_node_plugins::Manager,
    builder: Builder,
    swarm: &Swarm,
    warnings: &Warnings,
    conditions: Conditions,
    audit: &Option<Arc<dyn Audit>>,
    config: &Config,
) -> Result<Backends> {
    let cache = Arc::new(Builds::new(builder.clone()));
    let buildkit = builds::buildkit(builder, cache.clone(), engine, config)?;
    let remote = Arc::new(RemoteContainers::new(
        Arc::new(swarm.clone()),
        Arc::new(engine.containers.clone()),
        Arc::new(engine.system.clone()),
        config.data_root.join("moves"),
    ));
    remote.resume_moves();
    Ok(Backends {
        containers: Arc::new(engine.containers.clone()),
        execs: Arc::new(engine.execs.clone()),
        images: Arc::new(engine.images.clone()),
        builds: Arc::new(cache.with_sessions(Arc::new(buildkit.clone()))),
        buildkit: Arc::new(buildkit),
        networks: Arc::new(AllNetworks::new(
            Arc::new(engine.networks.clone()),
            engine.overlays.clone(),
            swarm.clone(),
            config
                .default_network_opts
                .get("overlay")
                .cloned()
                .unwrap_or_default(),
        )),
        volumes: Arc::new(engine.volumes.clone()),
        plugins: Arc::new(managed.clone()),
        system: Arc::new(NodeSystem::new(
            engine.system.clone(),
            cache.clone(),
            swarm.clone(),
            warnings.clone(),
            conditions,
            config.experimental,
        )),
        swarm: Arc::new(swarm.clone()),
        trust: Arc::new(engine.images.trust().clone()),
        forwarding: Arc::new(swarm.clone()),
        windows_drives: shoal_api_http::WindowsDrives(config.guest.windows_drives().map(str::to_owned)),
        audit: audit.clone(),
        users: None,
        dashboard: None,
        monitor: None,
        problems: None,
        backups: None,
        backup_jobs: None,
        ingress_log: None,
        remote: Some(remote.clone()),
    })
}

/// Serves signals until one of them ends the daemon. Also returns whether the host is shutting down. The CRI
/// socket closes then, so that kubelet replaces no container that the shutdown stops.
async fn handle_signals(
    mut signals: Signals,
    loaded: &Loaded,
    engine: &Engine,
    authorization: &Authorization,
    mut cri: Endpoint,
) -> (Signals, bool) {
    loop {
        match signals.next().await {
            Action::Stop => return (signals, host_shutdown::is_in_progress().await),
            Action::HostShutdown => return (signals, true),
            Action::Reload => {
                tracing::info!("reloading the configuration");
                systemd_notify::notify(systemd_notify::RELOADING);
                let done = crate::config::reload(loaded)
                    .map_err(anyhow::Error::from)
                    .and_then(|config| Ok((live(&config)?, config)));
                match done {
                    Ok((live, config)) => {
                        crate::logging::reload(&config);
                        authorization.set(live.authorization_plugins.clone());
                        engine.reload(live);
                        engine
                            .images
                            .trust()
                            .set_host_policy(config.trust_policy().as_deref());
                        if let Err(error) = crate::cri::configure(&mut cri, &config).await {
                            tracing::error!("{error:#}");
                        }
                        crate::reload::emit_event(engine, &config);
                    }
                    Err(e) => tracing::error!("could not reload the configuration: {e:#}"),
                }
                systemd_notify::notify(systemd_notify::READY);
            }
            Action::Report => crate::report::write(&loaded.config.exec_root, engine).await,
        }
    }
}
