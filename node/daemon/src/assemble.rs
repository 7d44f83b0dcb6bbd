//! Puts the rooms together, in the order in which they need each other, and takes them down in the other one.

use crate::authz::Authorization;
use crate::builds;
use crate::cluster_cache::{self, PeerCaches};
use crate::config::{Config, Loaded};
use crate::host::{LocalAgents, NodeSystem, SwarmEvents, TunnelledApi, Warnings};
use crate::listen::{self, Sockets};
use crate::networks::AllNetworks;
use crate::offered_images::OfferedImages;
use crate::signals::{Action, Signals};
use crate::{host_shutdown, metrics, systemd_notify};
use anyhow::{Context, Result, anyhow};
use shoal_api_http::{Backends, Serving, router, serve};
use shoal_api_types::swarm::AllowList;
use shoal_node_builder::Builds;
use shoal_node_core_host::image_gc::Policy;
use shoal_node_core_host::task::generic;
use shoal_node_drivers_plugins::Plugins;
use shoal_node_engine::{
    Bridge, Config as EngineConfig, DEFAULT_BRIDGE, Defaults, Engine, ImageGc, Live, OWN_RUNTIMES, Proxies,
    Runtime, SeccompDefault,
};
use shoal_node_manager::{Config as SwarmConfig, Swarm};
use shoal_node_remote::RemoteContainers;
use shoal_node_tasks::{Attachments, TaskRunner, VolumeDrivers};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A seccomp profile is some ten kilobytes.
const PROFILE_BYTES_MAX: u64 = 1 << 20;
/// Replies under way may finish within this time when the daemon ends.
const GRACE: Duration = Duration::from_millis(500);
/// Work of the start that goes on in the background is usually over after this time.
const STARTUP_TAIL: Duration = Duration::from_millis(500);

/// From the configuration to the end of the daemon.
pub async fn run(loaded: Loaded, sockets: Sockets) -> Result<()> {
    let config = &loaded.config;
    // Signals first: an end that is asked for while containers are taken over must not be lost.
    let signals = Signals::new().context("listening for signals")?;
    if config.oom_score_adjust != 0 {
        // Containers and their shims have scores of their own.
        std::fs::write("/proc/self/oom_score_adj", config.oom_score_adjust.to_string())
            .with_context(|| format!("setting oom-score-adjust to {}", config.oom_score_adjust))?;
    }
    let mut engine = engine_config(config)?;
    // What lies beside the configuration file counts as well.
    if let Some(beside) = loaded
        .args
        .config_file
        .as_deref()
        .and_then(|file| Path::new(file).parent())
    {
        engine.registry_certificates.push(beside.join("certs.d"));
    }
    let attachments = Attachments::new(shoal_node_manager::is_member(&config.data_root.join("swarm")));
    engine.cluster = Some(attachments.as_cluster());
    let engine = Engine::start(engine).await.map_err(|e| anyhow!("{e}"))?;
    host_shutdown::save_data_root(config);
    let ended = serve_with(engine.clone(), attachments, signals, &loaded, sockets).await;
    // Also when the daemon could not serve.
    engine.release().await;
    ended
}

/// Serves what a started engine can do, until a signal ends the daemon.
async fn serve_with(
    mut engine: Engine,
    attachments: Attachments,
    signals: Signals,
    loaded: &Loaded,
    sockets: Sockets,
) -> Result<()> {
    let config = &loaded.config;
    attachments.serve(&engine);
    let oldest = config.min_api_version().map_err(anyhow::Error::msg)?;
    engine.system.serve_from(&format!("1.{oldest}"));
    let runner = Arc::new(TaskRunner {
        containers: Arc::new(engine.containers.clone()),
        files: engine.containers.task_files(),
        images: engine.images.clone(),
        system: Arc::new(engine.system.clone()),
        networks: Arc::new(engine.networks.clone()),
        overlays: engine.overlays.clone(),
        attachments,
        volume_drivers: VolumeDrivers::new(engine.volumes.clone()),
        generic: generic::parse(&config.node_generic_resources).map_err(anyhow::Error::msg)?,
        allowed: AllowList::parse(&config.service_allow).map_err(anyhow::Error::msg)?,
        credential_helpers: shoal_node_tasks::CredentialHelpers::parse(&config.credential_helpers)
            .map_err(anyhow::Error::msg)?,
        shares_images: config.cluster_access,
        others: Arc::default(),
    });
    let authorization = Authorization::new(Plugins::default(), config.authorization_plugins.clone());
    authorization.check().await?;
    let trust = config.builder.cluster_cache;
    let peer_caches = PeerCaches {
        runner: runner.clone(),
        trust,
    };
    let builder = builds::open(&engine, config, Arc::new(peer_caches)).await?;
    let offered_cache = cluster_cache::offered(&builder, trust);
    let swarm = Swarm::open(SwarmConfig {
        dir: config.data_root.join("swarm"),
        agents: Arc::new(LocalAgents::new(runner.clone())),
        events: Arc::new(SwarmEvents::new(engine.events.clone())),
        images: Some(Arc::new(OfferedImages::new(runner.clone(), offered_cache))),
        default_advertise_addr: config.swarm_default_advertise_addr.clone().unwrap_or_default(),
        timing: Default::default(),
    })
    .await;
    let warnings = Warnings::default();
    let cache = Arc::new(Builds::new(builder.clone()));
    let buildkit = builds::buildkit(builder, cache.clone(), &engine, config)?;
    let remote = Arc::new(RemoteContainers::new(
        Arc::new(swarm.clone()),
        Arc::new(engine.containers.clone()),
        Arc::new(engine.system.clone()),
        config.data_root.join("moves"),
    ));
    remote.resume_moves();
    let api = router(Backends {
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
        system: Arc::new(NodeSystem::new(
            engine.system.clone(),
            cache.clone(),
            swarm.clone(),
            warnings.clone(),
            config.experimental,
        )),
        swarm: Arc::new(swarm.clone()),
        forwarding: Arc::new(swarm.clone()),
        remote: Some(remote.clone()),
    })
    .serving_from(oldest)
    .authorized_by(Arc::new(authorization.clone()));
    swarm.serve_with(Arc::new(TunnelledApi {
        api: api.clone(),
        cluster_access: config.cluster_access,
    }));

    let shutdown = CancellationToken::new();
    if let Some(address) = config.metrics_addr.as_deref().filter(|a| !a.is_empty()) {
        metrics::serve(address, engine.clone(), shutdown.clone()).await?;
    }
    let bound = listen::bind(&sockets).await?;
    engine.containers.renew_sockets(sockets.files()).await;
    let serving = TaskTracker::new();
    let options = || Serving {
        shutdown: shutdown.clone(),
        grace: GRACE,
        ..Serving::default()
    };
    for listener in bound.listeners {
        serving.spawn(serve(listener, api.clone(), options()));
    }
    for port in bound.occupied {
        let (api, options, warnings) = (api.clone(), options(), warnings.clone());
        serving.spawn(async move {
            warnings.lock().push(port.reason.clone());
            let listener = tokio::select! {
                listener = port.bind_when_free() => listener,
                () = options.shutdown.cancelled() => return,
            };
            warnings.lock().retain(|reason| *reason != port.reason);
            serve(listener, api, options).await;
        });
    }
    serving.close();
    tracing::info!(id = engine.id(), "API listening on {:?}", sockets.list);

    tokio::spawn(swarm.clone().keep_resuming());
    systemd_notify::notify(systemd_notify::READY);
    tokio::spawn(async {
        tokio::time::sleep(STARTUP_TAIL).await;
        shoal_node_drivers_shim::release_program_pages();
    });
    let (signals, host_stops) = attend(signals, loaded, &engine, &authorization).await;
    systemd_notify::notify(systemd_notify::STOPPING);
    let done = CancellationToken::new();
    tokio::spawn(signals.impatient(done.clone()));
    tracing::info!("shutting down");
    shutdown.cancel();
    match host_stops {
        true => host_shutdown::stop_node(&swarm, &engine).await,
        false => swarm.shutdown().await,
    }
    engine.shutdown().await;
    serving.wait().await;
    done.cancel();
    tracing::info!("daemon shutdown complete");
    Ok(())
}

/// Serves signals until one of them ends the daemon. Also returns whether the host is shutting down.
async fn attend(
    mut signals: Signals,
    loaded: &Loaded,
    engine: &Engine,
    authorization: &Authorization,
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
                        crate::reload::tell(engine, &config);
                    }
                    Err(e) => tracing::error!("could not reload the configuration: {e:#}"),
                }
                systemd_notify::notify(systemd_notify::READY);
            }
            Action::Report => crate::report::write(&loaded.config.exec_root, engine).await,
        }
    }
}

fn engine_config(config: &Config) -> Result<EngineConfig> {
    let said = anyhow::Error::msg;
    let mut engine = EngineConfig::new(&config.data_root, &config.exec_root, shim()?);
    engine.commit = env!("SHOAL_COMMIT");
    fn network<T: std::str::FromStr>(flag: &str, value: &Option<String>) -> Result<Option<T>>
    where
        T::Err: std::error::Error + Send + Sync + 'static,
    {
        let parse = |text: &String| text.parse().with_context(|| format!("invalid --{flag} {text:?}"));
        value
            .as_ref()
            .filter(|text| !text.is_empty())
            .map(parse)
            .transpose()
    }
    engine.bridge = Bridge {
        name: config.bridge.clone(),
        of_user: ![DEFAULT_BRIDGE, "none"].contains(&config.bridge.as_str()),
        address: network("bip", &config.bip)?,
        fixed_cidr: network("fixed-cidr", &config.fixed_cidr)?,
        ipv6: config.ipv6,
        address_v6: network("bip6", &config.bip6)?,
        fixed_cidr_v6: network("fixed-cidr-v6", &config.fixed_cidr_v6)?,
        host_binding: network("ip", &config.ip)?,
        mtu: u32::try_from(config.mtu)?,
        icc: config.icc,
        masquerade: config.ip_masq,
        forward: config.ip_forward,
        drop_between_others: !config.ip_forward_no_drop,
        iptables: config.iptables,
        ip6tables: config.ip6tables,
        gateway: network("default-gateway", &config.default_gateway)?,
        gateway_v6: network("default-gateway-v6", &config.default_gateway_v6)?,
        host_gateways: host_gateways(&config.host_gateway_ips)?,
        network_options: config.default_network_opts.clone(),
        pass_on: config.userland_proxy,
        pools: config.address_pools().map_err(said)?,
    };
    engine.init_bin.clone_from(&config.init_path);
    engine.cgroup_parent = config.cgroup_parent.clone().unwrap_or_default();
    if config.features.get("cdi") == Some(&false.into()) {
        engine.cdi_dirs.clear();
    } else if !config.cdi_spec_dirs.is_empty() {
        engine.cdi_dirs.clone_from(&config.cdi_spec_dirs);
    }
    engine.userns_remap.clone_from(&config.userns_remap);
    engine.live = live(config)?;
    engine.proxies = Proxies {
        http: or_environment(&config.http_proxy, "HTTP_PROXY"),
        https: or_environment(&config.https_proxy, "HTTPS_PROXY"),
        no: or_environment(&config.no_proxy, "NO_PROXY"),
    };
    engine.defaults = Defaults {
        log_driver: config.log_driver.clone(),
        log_opts: config.log_opts.clone().into_iter().collect(),
        init: config.init,
        no_new_privileges: config.no_new_privileges,
        seccomp: seccomp(&config.seccomp_profile)?,
        ulimits: config.ulimits().map_err(said)?,
        dns: config.dns.clone(),
        dns_search: config.dns_search.clone(),
        dns_options: config.dns_opts.clone(),
    };
    Ok(engine)
}

/// One of each family at most, as in Docker.
fn host_gateways(given: &[String]) -> Result<Vec<IpAddr>> {
    let parse = |text: &String| {
        text.parse()
            .with_context(|| format!("invalid --host-gateway-ip {text:?}"))
    };
    let all: Vec<IpAddr> = given.iter().map(parse).collect::<Result<_>>()?;
    if [false, true]
        .iter()
        .any(|v6| all.iter().filter(|ip| ip.is_ipv6() == *v6).count() > 1)
    {
        return Err(anyhow!(
            "only one IPv4 and one IPv6 address can be --host-gateway-ip"
        ));
    }
    Ok(all)
}

/// What the configuration says, or the environment in capitals or not.
fn or_environment(configured: &str, name: &str) -> String {
    let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    match configured {
        "" => set(name)
            .or_else(|| set(&name.to_ascii_lowercase()))
            .unwrap_or_default(),
        value => value.to_owned(),
    }
}

/// What a SIGHUP may change.
fn live(config: &Config) -> Result<Live> {
    let or = |value: i64, default: i64| if value == 0 { default } else { value };
    let runtimes = config.runtimes.iter().map(|(name, runtime)| {
        // What containerd calls by its shim for runc is a program as well, where one is named.
        let named = runtime.options.get("BinaryName").and_then(|name| name.as_str());
        let path = match runtime.path.as_str() {
            "" => named.unwrap_or_default().to_owned(),
            path => path.to_owned(),
        };
        let (args, kind) = (runtime.runtime_args.clone(), runtime.runtime_type.clone());
        (name.clone(), Runtime { path, args, kind })
    });
    let default = config.default_runtime.as_str();
    if !OWN_RUNTIMES.contains(&default) && !config.runtimes.contains_key(default) {
        return Err(anyhow!("specified default runtime '{default}' does not exist"));
    }
    Ok(Live {
        debug: config.debug,
        labels: config.labels.clone(),
        insecure_registries: config.insecure_registries.clone(),
        registry_mirrors: config.registry_mirrors.clone(),
        downloads_max: usize::try_from(or(config.max_concurrent_downloads, 3))?,
        uploads_max: usize::try_from(or(config.max_concurrent_uploads, 5))?,
        download_attempts_max: u32::try_from(or(config.max_download_attempts, 5))?,
        live_restore: config.live_restore,
        shutdown_timeout: config.shutdown_timeout,
        authorization_plugins: config.authorization_plugins.clone(),
        runtimes: runtimes.collect(),
        default_runtime: config.default_runtime.clone(),
        shm_bytes: config.shm_bytes().map_err(anyhow::Error::msg)?,
        ipc_mode: config.default_ipc_mode.clone(),
        cgroupns_mode: config.default_cgroupns_mode.clone(),
        images: image_gc(config)?,
        classic_builder: config.features.get("buildkit") == Some(&false.into()),
    })
}

/// Which images leave the disk by themselves.
fn image_gc(config: &Config) -> Result<ImageGc> {
    let low = match config.image_gc_low {
        0 => (config.image_gc_high - 10).max(0),
        low => low,
    };
    Ok(ImageGc {
        policy: Policy {
            high: u8::try_from(config.image_gc_high)?,
            low: u8::try_from(low)?,
            keep_releases: usize::try_from(config.image_gc_keep_releases)?,
            spare_seconds: config.image_gc_spare,
        },
        every: Duration::from_secs(u64::try_from(config.image_gc_every.max(1))?),
    })
}

/// The daemon's own seccomp profile: read once, as a start of a container must not depend on a file.
fn seccomp(profile: &str) -> Result<SeccompDefault> {
    let path = match profile {
        "" | "builtin" => return Ok(SeccompDefault::Builtin),
        "unconfined" => return Ok(SeccompDefault::Unconfined),
        path => path,
    };
    let failed = || format!("opening seccomp profile ({path}) failed");
    let size = std::fs::metadata(path).with_context(failed)?.len();
    if size > PROFILE_BYTES_MAX {
        return Err(anyhow!(
            "opening seccomp profile ({path}) failed: it is larger than {PROFILE_BYTES_MAX} bytes"
        ));
    }
    let bytes = std::fs::read(path).with_context(failed)?;
    let text = shoal_api_types::text::decode(bytes).with_context(failed)?;
    let path = path.to_owned();
    Ok(SeccompDefault::Profile { path, text })
}

/// The shim stands beside the daemon, wherever that is installed.
fn shim() -> Result<PathBuf> {
    let own = std::env::current_exe().context("finding this program")?;
    let shim = own.with_file_name("shoal-shim");
    if !shim.exists() {
        return Err(anyhow!(
            "{} is missing: it is installed beside shoald",
            shim.display()
        ));
    }
    Ok(shim)
}
