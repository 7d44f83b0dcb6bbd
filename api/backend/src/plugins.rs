//! Managed plugins.

use crate::error::Result;
use crate::stream::BoxStream;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_types::Filters;
use shoal_api_types::auth::AuthConfig;
use shoal_api_types::message::JsonMessage;
use shoal_api_types::plugin::{Plugin, PluginPrivilege, RemotePlugin};
use std::time::Duration;

/// An installation or an upgrade from a registry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PullPlugin {
    pub remote: String,
    /// The local name. If empty, an installation uses `remote`.
    pub name: String,
    /// Must equal those that the plugin requests, apart from order.
    pub privileges: Vec<PluginPrivilege>,
    pub auth: Option<AuthConfig>,
    /// The id of the service that installs it. An upgrade keeps the stored one.
    pub service: Option<String>,
    /// A service's settings: `KEY=value` for any declared variable, and whatever `set` takes.
    pub env: Vec<String>,
}

/// `name` is a name, with or without `:latest`, an id or an unambiguous prefix of one. Dropping a stream cancels its work.
#[async_trait]
pub trait Plugins: Send + Sync + 'static {
    async fn list(&self, filters: Filters) -> Result<Vec<Plugin>>;
    async fn inspect(&self, name: &str) -> Result<Plugin>;
    /// The id of the service that installed it, if one did.
    async fn service_of(&self, name: &str) -> Result<Option<String>>;
    async fn inspect_remote(&self, remote: &str, auth: Option<AuthConfig>) -> Result<RemotePlugin>;
    /// Installs it, disabled.
    async fn pull(&self, request: PullPlugin) -> Result<BoxStream<Result<JsonMessage>>>;
    /// Replaces a disabled plugin's files and configuration, and keeps its id, name and settings. For a service it also takes
    /// an enabled one, which it disables after the download.
    async fn upgrade(&self, request: PullPlugin) -> Result<BoxStream<Result<JsonMessage>>>;
    /// `tar` holds `config.json` and `rootfs/`.
    async fn create(&self, name: &str, tar: BoxStream<Result<Bytes>>) -> Result<()>;
    async fn push(&self, name: &str, auth: Option<AuthConfig>) -> Result<BoxStream<Result<JsonMessage>>>;
    /// Each setting is `KEY=value` or `KEY.field=value`.
    async fn set(&self, name: &str, settings: Vec<String>) -> Result<()>;
    /// `timeout` limits the wait for the plugin's socket; zero selects the default.
    async fn enable(&self, name: &str, timeout: Duration) -> Result<()>;
    async fn disable(&self, name: &str, force: bool) -> Result<()>;
    async fn remove(&self, name: &str, force: bool) -> Result<()>;
}
