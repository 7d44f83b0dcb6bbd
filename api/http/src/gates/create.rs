//! What each API version may ask of `POST /containers/create`.

use shoal_api_backend::{ApiVersion, Error};
use shoal_api_types::container::{CreateRequest, HostConfig};
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::network::EndpointSettings;

const ENDPOINT_SYSCTLS: &str = "com.docker.network.endpoint.sysctls";

/// Converts a request to its form in the newest version. Returns warnings for the client.
pub(crate) fn create(request: &mut CreateRequest, version: ApiVersion) -> Result<Vec<String>, Error> {
    host_config(&mut request.host_config, version);
    for mount in request.host_config.mounts.0.iter_mut().flatten() {
        self::mount(mount, version)?;
    }
    if let (Some(check), false) = (&mut request.config.healthcheck, version.at_least(44)) {
        check.start_interval = 0;
    }
    endpoints(request, version)?;
    let warnings = [
        unused_volume_driver(&request.host_config, version),
        mac_address(request, version)?,
        interface_sysctls(request)?,
    ];
    Ok(warnings.into_iter().flatten().collect())
}

fn host_config(host: &mut HostConfig, version: ApiVersion) {
    if !version.at_least(25) {
        // Those clients remove the container themselves.
        host.auto_remove = false;
    }
    if !version.at_least(40) {
        host.resources.kernel_memory_tcp = 0;
        if host.ipc_mode.is_empty() {
            host.ipc_mode = "shareable".into();
        }
    }
    match version.at_least(42) {
        true => host.resources.kernel_memory = 0,
        false => host.console_size = [0, 0],
    }
    if !version.at_least(43) {
        host.annotations = Default::default();
    }
}

fn mount(mount: &mut Mount, version: ApiVersion) -> Result<(), Error> {
    if let Some(bind) = &mut mount.bind_options {
        bind.non_recursive &= version.at_least(40);
        bind.create_mountpoint &= version.at_least(42);
    }
    if !version.at_least(42) && mount.kind != MountType::Tmpfs {
        mount.tmpfs_options = None;
    }
    if !version.at_least(44)
        && mount.kind == MountType::Bind
        && (mount.read_only || mount.bind_options.is_some())
    {
        let bind = mount.bind_options.get_or_insert_default();
        if bind.read_only_force_recursive {
            return Err(Error::invalid(
                "BindOptions.ReadOnlyForceRecursive needs API v1.44 or newer",
            ));
        }
        // Before, read-only binds left the mounts below them writable.
        bind.read_only_non_recursive = true;
    }
    if !version.at_least(45)
        && mount
            .volume_options
            .as_ref()
            .is_some_and(|o| !o.subpath.is_empty())
    {
        return Err(Error::invalid("VolumeOptions.Subpath needs API v1.45 or newer"));
    }
    if !version.at_least(48) && mount.kind == MountType::Image {
        return Err(Error::invalid("Mount type \"Image\" needs API v1.48 or newer"));
    }
    Ok(())
}

fn endpoints(request: &mut CreateRequest, version: ApiVersion) -> Result<(), Error> {
    let Some(endpoints) = &mut request.networking_config.endpoints_config.0 else {
        return Ok(());
    };
    if !version.at_least(44) && endpoints.len() > 1 {
        let names: Vec<&str> = endpoints.keys().map(String::as_str).collect();
        return Err(Error::invalid(format!(
            "Container cannot be created with multiple network endpoints: {}",
            names.join(", ")
        )));
    }
    for endpoint in endpoints.values_mut().flatten() {
        if !version.at_least(44) {
            // These clients copy it from inspect with the rest of an endpoint, and do not mean to pin it.
            endpoint.mac_address.clear();
        }
        if !version.at_least(48) {
            endpoint.gw_priority = 0;
        }
    }
    Ok(())
}

/// Before 1.48 the CLI printed this warning itself.
fn unused_volume_driver(host: &HostConfig, version: ApiVersion) -> Option<String> {
    let has_no_driver = |mount: &Mount| {
        let driver = mount
            .volume_options
            .as_ref()
            .and_then(|o| o.driver_config.as_ref());
        mount.kind == MountType::Volume && driver.is_none_or(|driver| driver.name.is_empty())
    };
    let is_unused =
        version.at_least(48) && !host.volume_driver.is_empty() && host.mounts.iter().any(has_no_driver);
    is_unused.then(|| {
        "WARNING: the container-wide volume-driver configuration is ignored for volumes specified via 'mount'. \
         Use '--mount type=volume,volume-driver=...' instead"
            .into()
    })
}

/// The endpoint that container-wide settings apply to. `None` where the container gets no interface of its own.
fn main_endpoint(request: &mut CreateRequest) -> Option<&mut EndpointSettings> {
    let mode = match request.host_config.network_mode.as_str() {
        "" | "default" => "bridge",
        "host" | "none" => return None,
        mode if mode.starts_with("container:") => return None,
        mode => mode,
    };
    let endpoints = request.networking_config.endpoints_config.to_mut();
    let only = endpoints.keys().next().filter(|_| endpoints.len() == 1);
    let name = only.map_or(mode, String::as_str).to_owned();
    Some(endpoints.entry(name).or_default().get_or_insert_default())
}

/// The address moved from the container to the endpoint in 1.44. The old field is ignored since 1.52.
fn mac_address(request: &mut CreateRequest, version: ApiVersion) -> Result<Option<String>, Error> {
    let wide = request.config.mac_address.clone();
    if version.at_least(44) {
        request.config.mac_address.clear();
    }
    if wide.is_empty() || version.at_least(52) {
        return Ok(None);
    }
    match main_endpoint(request) {
        Some(endpoint) if endpoint.mac_address.is_empty() => endpoint.mac_address = wide,
        Some(endpoint) if endpoint.mac_address != wide => {
            return Err(Error::invalid(
                "the container-wide MAC address must match the endpoint-specific MAC address for the main network, or be left empty",
            ));
        }
        None if !version.at_least(44) => {
            return Err(Error::invalid(
                "conflicting options: mac-address and the network mode",
            ));
        }
        _ => {}
    }
    let warning = "The container-wide MacAddress field is now deprecated. It should be specified in EndpointsConfig instead.";
    Ok(version.at_least(44).then(|| warning.into()))
}

/// Moves sysctls of `eth0` to the main endpoint: the container's own are written before its interfaces exist.
fn interface_sysctls(request: &mut CreateRequest) -> Result<Option<String>, Error> {
    let (mut names, mut settings) = (Vec::new(), Vec::new());
    for (name, value) in request.host_config.sysctls.iter() {
        if let ["net", family, group, interface, key] = name.splitn(5, '.').collect::<Vec<_>>()[..]
            && interface.starts_with("eth")
        {
            names.push((name.clone(), interface == "eth0"));
            settings.push(format!("net.{family}.{group}.IFNAME.{key}={value}"));
        }
    }
    if names.is_empty() {
        return Ok(None);
    }
    let Some(endpoint) = main_endpoint(request) else {
        return Ok(None);
    };
    if let Some((name, _)) = names.iter().find(|(_, is_first)| !is_first) {
        return Err(Error::invalid(format!(
            "unable to determine network endpoint for sysctl {name}, use driver option '{ENDPOINT_SYSCTLS}' to set per-interface sysctls"
        )));
    }
    let moved = settings.join(",");
    // The endpoint's own settings come last, so they win.
    settings.extend(endpoint.driver_opts.get(ENDPOINT_SYSCTLS).cloned());
    endpoint.driver_opts.insert(ENDPOINT_SYSCTLS, settings.join(","));
    let names: Vec<String> = names.into_iter().map(|(name, _)| name).collect();
    for name in &names {
        request.host_config.sysctls.to_mut().remove(name);
    }
    Ok(Some(format!(
        "Migrated sysctl {:?} to DriverOpts{{{ENDPOINT_SYSCTLS:?}:{moved:?}}}.",
        names.join(",")
    )))
}
