//! Converts the daemon's configuration to the engine's.

use crate::config::Config;
use anyhow::{Context, Result, anyhow};
use shoal_node_core_host::image_gc::Policy;
use shoal_node_engine::{
    Bridge, Config as EngineConfig, DEFAULT_BRIDGE, Defaults, ImageGc, Live, OWN_RUNTIMES, Proxies, Runtime,
    SeccompDefault,
};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// A seccomp profile is some ten kilobytes.
const PROFILE_BYTES_MAX: u64 = 1 << 20;

pub fn engine_config(config: &Config) -> Result<EngineConfig> {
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

        drop_between_others: !config.ip_forward_no_drop && !crate::cri::needs_routing(config),
        iptables: config.iptables,
        ip6tables: config.ip6tables,
        gateway: network("default-gateway", &config.default_gateway)?,
        gateway_v6: network("default-gateway-v6", &config.default_gateway_v6)?,
        host_gateways: host_gateways(&config.host_gateway_ips)?,
        host_gateway_names: config.guest.host_gateway_names.clone(),
        network_options: config.default_network_opts.clone(),
        userland_proxy: config.userland_proxy,
        pools: config.address_pools().map_err(anyhow::Error::msg)?,
    };
    engine
        .shared_folders
        .folders
        .clone_from(&config.guest.shared_folders);
    engine.shared_folders.drives = config.guest.windows_drives().map(PathBuf::from);
    engine.init_bin.clone_from(&config.init_path);
    engine.cgroup_parent = config.cgroup_parent.clone().unwrap_or_default();
    engine.rootless = config.rootless && shoal_node_os::userns::is_inside();
    crate::rootless::configure(&mut engine);
    if config.features.get("cdi") == Some(&false.into()) {
        engine.cdi_dirs.clear();
    } else if let Some(dirs) = &config.cdi_spec_dirs {
        engine.cdi_dirs.clone_from(dirs);
        // `--cdi-spec-dir=` is the empty list.
        engine.cdi_dirs.retain(|dir| !dir.as_os_str().is_empty());
    }
    engine.selinux_enabled = config.selinux_enabled;
    engine.userns_remap.clone_from(&config.userns_remap);
    engine.live = live(config)?;
    engine.proxies = proxies(config);
    engine.defaults = Defaults {
        log_driver: config.log_driver.clone(),
        log_opts: config.log_opts.clone().into_iter().collect(),
        init: config.init,
        no_new_privileges: config.no_new_privileges,
        seccomp: seccomp(&config.seccomp_profile)?,
        ulimits: config.ulimits().map_err(anyhow::Error::msg)?,
        dns: config.dns.clone(),
        dns_search: config.dns_search.clone(),
        dns_options: config.dns_opts.clone(),
    };
    Ok(engine)
}

pub fn proxies(config: &Config) -> Proxies {
    Proxies {
        http: or_environment(&config.http_proxy, "HTTP_PROXY"),
        https: or_environment(&config.https_proxy, "HTTPS_PROXY"),
        no: or_environment(&config.no_proxy, "NO_PROXY"),
    }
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

/// The configured value, or else the environment variable in upper or lower case.
fn or_environment(configured: &str, name: &str) -> String {
    let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    match configured {
        "" => set(name)
            .or_else(|| set(&name.to_ascii_lowercase()))
            .unwrap_or_default(),
        value => value.to_owned(),
    }
}

/// The settings that a SIGHUP reloads.
pub fn live(config: &Config) -> Result<Live> {
    let or = |value: i64, default: i64| if value == 0 { default } else { value };
    let runtimes = config.runtimes.iter().map(|(name, runtime)| {
        // containerd's runc shim names its program in `BinaryName`.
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

/// The policy of automatic image removal.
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

/// The shim is installed in the daemon's directory.
fn shim() -> Result<PathBuf> {
    let own = std::env::current_exe().context("could not find the path of shoald")?;
    let shim = own.with_file_name("shoal-shim");
    if !shim.exists() {
        return Err(anyhow!(
            "{} is missing: it must be in the same directory as shoald",
            shim.display()
        ));
    }
    Ok(shim)
}
