//! Looking for images in a registry.

use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::Result;
use shoal_node_drivers_registry::{self as registry, Hit};

use crate::images::Images;

impl Images {
    /// Asks Docker Hub, or the registry that the term begins with.
    pub async fn search(&self, term: &str, limit: usize, auth: Option<AuthConfig>) -> Result<Vec<Hit>> {
        registry::search(term, limit, auth, &self.registries()).await
    }
}
