//! Parses and validates a plugin's `config.json`.

use shoal_api_types::plugin::PluginConfig;
use shoal_node_core_host::{binds, caps};

/// Real files have a few kilobytes.
pub const BYTES_MAX: u64 = 1 << 20;
const HTTP_PROTOCOL: &str = "moby.plugins.http/v1";

/// Refuses a configuration that could never be enabled.
pub fn parse(text: &[u8]) -> Result<PluginConfig, String> {
    let config = shoal_api_types::decode(text).map_err(|error| format!("failed to parse config: {error}"))?;
    validate(&config).map_err(|reason| format!("invalid plugin configuration: {reason}"))?;
    Ok(config)
}

/// The kinds that the plugin implements, such as `volumedriver`.
pub fn kinds(config: &PluginConfig) -> impl Iterator<Item = &str> {
    let types = config.interface.types.iter().filter_map(|text| split_type(text));
    types.filter_map(|(prefix, kind)| (prefix == "docker").then_some(kind))
}

/// Splits `PREFIX.KIND/VERSION`, in which only the kind is required.
fn split_type(text: &str) -> Option<(&str, &str)> {
    let name = text.split('/').next()?;
    let (prefix, kind) = name.rsplit_once('.').unwrap_or(("", name));
    (!kind.is_empty()).then_some((prefix, kind))
}

fn validate(config: &PluginConfig) -> Result<(), String> {
    let interface = &config.interface;
    if let Some(text) = interface.types.iter().find(|text| split_type(text).is_none()) {
        return Err(format!(
            "{text:?} is not an interface type such as docker.volumedriver/1.0"
        ));
    }
    if kinds(config).next().is_some() && kinds(config).all(|kind| kind.starts_with("csi")) {
        return Err("CSI plugins and cluster volumes are not supported; use a volume plugin".to_owned());
    }
    if !["", HTTP_PROTOCOL].contains(&interface.protocol_scheme.as_str()) {
        return Err(format!("unsupported protocol {:?}", interface.protocol_scheme));
    }
    if interface.socket.split('/').any(|part| part == "..") || !is_below_root(&interface.socket) {
        return Err(format!(
            "interface.socket must be a file name, not {:?}",
            interface.socket
        ));
    }
    if !config.propagated_mount.is_empty() && !is_below_root(&config.propagated_mount) {
        return Err(format!("invalid propagatedMount {:?}", config.propagated_mount));
    }
    if let Some(mount) = config
        .mounts
        .iter()
        .find(|mount| !is_below_root(&mount.destination))
    {
        return Err(format!("invalid mount destination {:?}", mount.destination));
    }
    // `ALL` is a word of the command line, not a capability.
    match config
        .linux
        .capabilities
        .iter()
        .find(|name| caps::parse(name).is_none())
    {
        Some(name) => Err(format!("unknown capability {name:?}")),
        None => Ok(()),
    }
}

/// A path in the plugin. A relative one starts at its root.
pub fn absolute(path: &str) -> String {
    binds::clean(&format!("/{path}"))
}

fn is_below_root(path: &str) -> bool {
    absolute(path) != "/" && !path.contains('\0')
}
