//! Images of failed steps, removed after a while.

use std::time::Duration;

use shoal_node_drivers_images::{Images, InUse};

use crate::runner::Runner;
use std::sync::Arc;

/// The label of images that are a failed step's files.
pub(crate) const FAILED: &str = shoal_api_types::labels::FAILED_STEP;
const KEPT: Duration = Duration::from_secs(3600);

pub(crate) struct FailedSteps {
    runner: Arc<dyn Runner>,
}

impl FailedSteps {
    pub fn new(runner: Arc<dyn Runner>) -> FailedSteps {
        FailedSteps { runner }
    }

    pub fn remove_later(&self, images: &Images, id: String) {
        let (images, runner) = (images.clone(), self.runner.clone());
        shoal_node_spawn::spawn(async move {
            tokio::time::sleep(KEPT).await;
            remove(&images, &id, &runner.images_in_use()).await;
        });
    }

    /// Removes those of an earlier run of the daemon, whose timers are lost.
    pub fn remove_old(&self, images: &Images) {
        let old = images.list().into_iter();
        let old: Vec<String> = old
            .filter(|image| image.config.config.labels.get(FAILED).is_some() && image.repo_tags.is_empty())
            .map(|image| image.id)
            .collect();
        let (images, in_use) = (images.clone(), self.runner.images_in_use());
        shoal_node_spawn::spawn(async move {
            for id in old {
                remove(&images, &id, &in_use).await;
            }
        });
    }
}

/// Keeps an image that has a tag or a container.
async fn remove(images: &Images, id: &str, in_use: &[InUse]) {
    if let Err(error) = images.remove_dangling(id, in_use).await {
        tracing::debug!(id, %error, "could not remove the image of a failed build step; it may already be removed");
    }
}
