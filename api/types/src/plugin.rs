//! Managed plugins.

use crate::go::{Slice, empty};
use serde::{Deserialize, Serialize};

/// `GET /plugins/NAME/json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Plugin {
    pub config: PluginConfig,
    pub enabled: bool,
    #[serde(skip_serializing_if = "empty")]
    pub id: String,
    /// Always with a tag.
    pub name: String,
    /// The full reference that it was pulled from.
    #[serde(skip_serializing_if = "empty")]
    pub plugin_reference: String,
    pub settings: PluginSettings,
}

/// `GET /shoal/plugins/remote`: the version that a registry has under a name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RemotePlugin {
    /// Of the manifest, or of the index if there is one.
    pub digest: String,
    pub config: PluginConfig,
    pub privileges: Vec<PluginPrivilege>,
}

/// A plugin's `config.json`. Read it with [`crate::decode`]: real files spell the keys in any case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginConfig {
    pub args: PluginArgs,
    pub description: String,
    #[serde(skip_serializing_if = "empty")]
    pub docker_version: String,
    pub documentation: String,
    pub entrypoint: Slice<String>,
    pub env: Slice<PluginEnv>,
    pub interface: PluginInterface,
    pub ipc_host: bool,
    pub linux: PluginLinux,
    pub mounts: Slice<PluginMount>,
    pub network: PluginNetwork,
    pub pid_host: bool,
    pub propagated_mount: String,
    pub user: PluginUser,
    pub work_dir: String,
    #[serde(rename = "rootfs", skip_serializing_if = "empty")]
    pub rootfs: Option<PluginRootfs>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginArgs {
    pub description: String,
    pub name: String,
    pub settable: Slice<String>,
    pub value: Slice<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginEnv {
    pub description: String,
    pub name: String,
    pub settable: Slice<String>,
    pub value: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginInterface {
    #[serde(skip_serializing_if = "empty")]
    pub protocol_scheme: String,
    /// A file name in `/run/docker/plugins`.
    pub socket: String,
    /// Such as `docker.volumedriver/1.0`.
    pub types: Slice<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginLinux {
    pub allow_all_devices: bool,
    pub capabilities: Slice<String>,
    pub devices: Slice<PluginDevice>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginDevice {
    pub description: String,
    pub name: String,
    pub path: Option<String>,
    pub settable: Slice<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginMount {
    pub description: String,
    pub destination: String,
    pub name: String,
    pub options: Slice<String>,
    pub settable: Slice<String>,
    pub source: Option<String>,
    #[serde(rename = "Type")]
    pub kind: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginNetwork {
    #[serde(rename = "Type")]
    pub kind: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginUser {
    #[serde(rename = "GID", skip_serializing_if = "empty")]
    pub gid: u32,
    #[serde(rename = "UID", skip_serializing_if = "empty")]
    pub uid: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginRootfs {
    /// Unlike an image's, these are the digests of the compressed layers.
    #[serde(skip_serializing_if = "empty")]
    pub diff_ids: Vec<String>,
    #[serde(rename = "type", skip_serializing_if = "empty")]
    pub kind: String,
}

/// The values that the plugin runs with: the configuration's, changed by `plugin set`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginSettings {
    pub args: Vec<String>,
    pub devices: Vec<PluginDevice>,
    /// `KEY=value`
    pub env: Vec<String>,
    pub mounts: Vec<PluginMount>,
}

/// Access to the host that a user must grant at installation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PluginPrivilege {
    pub name: String,
    pub description: String,
    pub value: Slice<String>,
}

/// Compares two plugin names. The tag `latest` and Docker Hub's prefixes are implied.
pub fn same_name(one: &str, other: &str) -> bool {
    fn short(name: &str) -> &str {
        let name = name.strip_prefix("docker.io/").unwrap_or(name);
        let name = name.strip_prefix("library/").unwrap_or(name);
        name.strip_suffix(":latest").unwrap_or(name)
    }
    short(one) == short(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_equal_without_implied_parts() {
        assert!(same_name("rc", "docker.io/library/rc:latest"));
        assert!(same_name("host:5000/a/b:latest", "host:5000/a/b"));
        assert!(!same_name("rc", "rc:2"));
    }
}
