//! No plugin is installed, and no registry has one.

use super::*;
use shoal_api_types::plugin::{Plugin, RemotePlugin};

fn missing<T>(name: &str) -> Result<T> {
    Err(Error::not_found(format!("plugin {name:?} not found")))
}

#[async_trait]
impl Plugins for Fake {
    async fn list(&self, _: Filters) -> Result<Vec<Plugin>> {
        Ok(Vec::new())
    }
    async fn inspect(&self, name: &str) -> Result<Plugin> {
        missing(name)
    }
    async fn service_of(&self, name: &str) -> Result<Option<String>> {
        missing(name)
    }
    async fn inspect_remote(&self, remote: &str, _: Option<AuthConfig>) -> Result<RemotePlugin> {
        missing(remote)
    }
    async fn pull(&self, request: PullPlugin) -> Result<BoxStream<Result<JsonMessage>>> {
        missing(&request.remote)
    }
    async fn upgrade(&self, request: PullPlugin) -> Result<BoxStream<Result<JsonMessage>>> {
        missing(&request.name)
    }
    async fn create(&self, _: &str, _: BoxStream<Result<Bytes>>) -> Result<()> {
        Err(Error::invalid("config not found"))
    }
    async fn push(&self, name: &str, _: Option<AuthConfig>) -> Result<BoxStream<Result<JsonMessage>>> {
        missing(name)
    }
    async fn set(&self, name: &str, _: Vec<String>) -> Result<()> {
        missing(name)
    }
    async fn enable(&self, name: &str, _: Duration) -> Result<()> {
        missing(name)
    }
    async fn disable(&self, name: &str, _: bool) -> Result<()> {
        missing(name)
    }
    async fn remove(&self, name: &str, _: bool) -> Result<()> {
        missing(name)
    }
}
