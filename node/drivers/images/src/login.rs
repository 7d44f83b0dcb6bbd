//! Whether a registry takes somebody's credentials.

use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::Result;
use shoal_node_drivers_registry as registry;

use crate::images::Images;

impl Images {
    /// Checks the credentials with the registry that they name. Keeps nothing: returns the token that the client may
    /// keep in their place, or nothing if the registry gives none.
    pub async fn login(&self, auth: AuthConfig) -> Result<String> {
        registry::login(auth, &self.registries()).await
    }
}
