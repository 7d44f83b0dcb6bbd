//! The container of a service's tasks.

use super::Hooks;
use super::stored::{Unknown, keeps_unknown, without_nulls, without_zeros};
use crate::container::{HealthConfig, Ulimit};
use crate::go::{Empty, empty};
use crate::mount::Mount;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, remote = "Self")]
pub struct ContainerSpec {
    #[serde(skip_serializing_if = "empty")]
    pub image: String,
    #[serde(skip_serializing_if = "empty")]
    pub labels: BTreeMap<String, String>,
    /// Replaces the image's entrypoint.
    #[serde(skip_serializing_if = "empty")]
    pub command: Vec<String>,
    /// Replaces the image's command.
    #[serde(skip_serializing_if = "empty")]
    pub args: Vec<String>,
    #[serde(skip_serializing_if = "empty")]
    pub hostname: String,
    #[serde(skip_serializing_if = "empty")]
    pub env: Vec<String>,
    #[serde(skip_serializing_if = "empty")]
    pub dir: String,
    #[serde(skip_serializing_if = "empty")]
    pub user: String,
    #[serde(skip_serializing_if = "empty")]
    pub groups: Vec<String>,
    #[serde(skip_serializing_if = "empty", serialize_with = "without_nulls")]
    pub privileges: Option<Privileges>,
    #[serde(skip_serializing_if = "empty")]
    pub init: Option<bool>,
    #[serde(skip_serializing_if = "empty")]
    pub stop_signal: String,
    #[serde(rename = "TTY", skip_serializing_if = "empty")]
    pub tty: bool,
    #[serde(skip_serializing_if = "empty")]
    pub open_stdin: bool,
    #[serde(skip_serializing_if = "empty")]
    pub read_only: bool,
    #[serde(skip_serializing_if = "empty")]
    pub mounts: Vec<Mount>,
    /// Nanoseconds.
    #[serde(skip_serializing_if = "empty")]
    pub stop_grace_period: Option<i64>,
    #[serde(skip_serializing_if = "empty")]
    pub healthcheck: Option<HealthConfig>,
    /// As lines of `/etc/hosts`: address first.
    #[serde(skip_serializing_if = "empty")]
    pub hosts: Vec<String>,
    #[serde(rename = "DNSConfig", skip_serializing_if = "empty")]
    pub dns_config: Option<DnsConfig>,
    #[serde(skip_serializing_if = "empty", serialize_with = "without_nulls")]
    pub secrets: Vec<SecretReference>,
    #[serde(skip_serializing_if = "empty")]
    pub configs: Vec<ConfigReference>,
    #[serde(skip_serializing_if = "empty")]
    pub isolation: String,
    #[serde(skip_serializing_if = "empty")]
    pub sysctls: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "empty")]
    pub capability_add: Vec<String>,
    #[serde(skip_serializing_if = "empty")]
    pub capability_drop: Vec<String>,
    #[serde(skip_serializing_if = "empty", serialize_with = "without_zeros")]
    pub ulimits: Vec<Ulimit>,
    #[serde(skip_serializing_if = "empty")]
    pub oom_score_adj: i64,
    #[serde(rename = "ShoalHooks", skip_serializing_if = "empty")]
    pub hooks: Option<Hooks>,
    /// Registry credentials for the image, from `X-Registry-Auth`. Managers neither take it from a body nor show it.
    #[serde(rename = "ShoalPullAuth", skip_serializing_if = "empty")]
    pub pull_auth: Option<String>,
    #[serde(flatten, skip_deserializing)]
    pub unknown: Unknown,
}
keeps_unknown!(ContainerSpec);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Privileges {
    #[serde(rename = "CredentialSpec")]
    pub credential_spec: Option<CredentialSpec>,
    #[serde(rename = "SELinuxContext")]
    pub selinux_context: Option<SeLinuxContext>,
    #[serde(rename = "Seccomp", skip_serializing_if = "empty")]
    pub seccomp: Option<SeccompOpts>,
    #[serde(rename = "AppArmor", skip_serializing_if = "empty")]
    pub app_armor: Option<AppArmorOpts>,
    #[serde(rename = "NoNewPrivileges")]
    pub no_new_privileges: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CredentialSpec {
    pub config: String,
    pub file: String,
    pub registry: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SeLinuxContext {
    pub disable: bool,
    pub user: String,
    pub role: String,
    #[serde(rename = "Type")]
    pub kind: String,
    pub level: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SeccompOpts {
    /// `default`, `unconfined` or `custom`.
    #[serde(skip_serializing_if = "empty")]
    pub mode: String,
    /// base64 of a profile.
    #[serde(skip_serializing_if = "empty")]
    pub profile: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AppArmorOpts {
    /// `default` or `disabled`.
    #[serde(skip_serializing_if = "empty")]
    pub mode: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DnsConfig {
    #[serde(skip_serializing_if = "empty")]
    pub nameservers: Vec<String>,
    #[serde(skip_serializing_if = "empty")]
    pub search: Vec<String>,
    #[serde(skip_serializing_if = "empty")]
    pub options: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SecretReference {
    #[serde(rename = "File")]
    pub file: Option<SecretFile>,
    #[serde(rename = "SecretID")]
    pub secret_id: String,
    #[serde(rename = "SecretName")]
    pub secret_name: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SecretFile {
    #[serde(rename = "Name")]
    pub name: String,
    #[serde(rename = "UID")]
    pub uid: String,
    #[serde(rename = "GID")]
    pub gid: String,
    /// Permission bits.
    #[serde(rename = "Mode")]
    pub mode: u32,
}

/// Shaped as a secret's file.
pub type ConfigFile = SecretFile;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConfigReference {
    #[serde(rename = "File", skip_serializing_if = "empty")]
    pub file: Option<ConfigFile>,
    #[serde(rename = "Runtime", skip_serializing_if = "empty")]
    pub runtime: Option<Empty>,
    #[serde(rename = "ConfigID")]
    pub config_id: String,
    #[serde(rename = "ConfigName")]
    pub config_name: String,
}
