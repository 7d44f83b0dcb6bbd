//! The builder's interface to the engine: processes for RUN, images in use, and events.

use std::collections::BTreeSet;

use async_trait::async_trait;
use bytes::Bytes;
use shoal_node_core_build::process::{Exit, Process, Stream};
use shoal_node_drivers_images::InUse;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::error::Result;

#[async_trait]
pub trait Runner: Send + Sync + 'static {
    /// Runs the process to its end. When this returns, it and all its children are gone. Whatever it
    /// writes goes to `output`, which holds it back while nobody reads.
    async fn run(
        &self,
        process: Process,
        output: mpsc::Sender<(Stream, Bytes)>,
        cancel: CancellationToken,
    ) -> Result<Exit>;

    /// The SELinux label of a socket to which steps may connect.
    fn socket_label(&self) -> Option<&str> {
        None
    }

    /// Names of the host's CDI devices. Blocks.
    fn devices(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }

    /// Images that containers have.
    fn images_in_use(&self) -> Vec<InUse> {
        Vec::new()
    }

    /// An image was made (`create`) or named (`tag`), by a user or by a deploy, for the engine's events.
    fn image_made(&self, action: &str, id: &str, name: &str, by_user: bool) {
        let _ = (action, id, name, by_user);
    }

    /// A deploy has built an image for `service`. Unless `is_new`, it was here before.
    async fn built_for(&self, service: &str, id: &str, is_new: bool) {
        let _ = (service, id, is_new);
    }

    /// A deploy's build uses an image as a base. If `is_new`, the build has pulled it.
    async fn base_used(&self, id: &str, is_new: bool) {
        let _ = (id, is_new);
    }

    /// A client has pruned the build cache, for the engine's events.
    fn cache_pruned(&self, reclaimed_bytes: u64) {
        let _ = reclaimed_bytes;
    }
}
