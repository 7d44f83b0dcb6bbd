//! An engine without a builder.

use super::*;
use shoal_api_types::build::{BuildCache, BuildCachePruneReport};

#[async_trait]
impl Builds for Fake {
    async fn build(&self, _: BuildImage) -> Result<BoxStream<Result<JsonMessage>>> {
        Err(Error::not_implemented("building images"))
    }
    async fn cancel(&self, _: &str) -> Result<()> {
        Err(Error::not_implemented("building images"))
    }
    async fn prune(&self, _: PruneBuildCache) -> Result<BuildCachePruneReport> {
        Ok(BuildCachePruneReport::default())
    }
    async fn usage(&self) -> Result<Vec<BuildCache>> {
        Ok(Vec::new())
    }
}

#[async_trait]
impl BuildKit for Fake {
    async fn control(&self, _: Box<dyn Duplex>) -> Result<()> {
        Err(Error::not_implemented("building images with BuildKit"))
    }
    async fn session(&self, _: ClientSession, _: Box<dyn Duplex>) -> Result<()> {
        Err(Error::not_implemented("building images with BuildKit"))
    }
}
