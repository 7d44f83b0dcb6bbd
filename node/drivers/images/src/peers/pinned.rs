//! The image that a version of a service is pinned to: from here, from another node, or from its registry.

use std::sync::Arc;

use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::{Digest, Error, Reference, Result};
use shoal_node_drivers_registry::Sink;

use crate::peers::offer::Asked;
use crate::peers::{Brought, Exchange, Transport};

/// One image, by its id, by its digest in the repository of `name`, or by both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pin {
    pub name: Reference,
    pub id: Option<Digest>,
    pub digest: Option<Digest>,
}

impl Exchange {
    /// Makes sure that the image is here, whatever its tag means on any node by now, and returns its id.
    pub async fn bring_pinned(
        self: &Arc<Self>,
        pin: &Pin,
        earlier: &[Digest],
        auth: Option<AuthConfig>,
        transport: Arc<dyn Transport>,
    ) -> Result<(Digest, Brought)> {
        let sink = Sink::none();
        let by_digest = pin.digest.clone().map(|digest| pin.name.with_digest(digest));
        let mut error = Error::no_such_image(pin.name.familiar());
        if let Some(id) = &pin.id {
            if self.images.get(id.as_str()).is_ok() {
                return Ok((id.clone(), Brought::WasHere));
            }
            // A copy by digest keeps the index and the repository digest. An image that was built and then pushed is offered by
            // id only, since its node does not keep the pushed manifest.
            if let Some(name) = &by_digest {
                let copied = self.bring_name(name, earlier, Registry::Skip, transport.clone(), &sink);
                match copied.await {
                    Ok(_) if self.images.get(id.as_str()).is_ok() => {
                        return Ok((id.clone(), Brought::Copied));
                    }
                    Err(error @ Error::Storage { .. }) => return Err(error),
                    _ => {}
                }
            }
            match self
                .bring_id(&Asked::Id(id.hex().to_owned()), earlier, &transport, &sink)
                .await
            {
                Ok(brought) => return Ok((id.clone(), brought)),
                Err(Error::NotFound(_)) => error = Error::NotFound(format!("no reachable node offers {id}")),
                // Another source would fill the disk again, and its error could hide this one.
                Err(error @ Error::Storage { .. }) => return Err(error),
                Err(other) => error = other,
            }
        }
        let Some(name) = by_digest else { return Err(error) };
        let brought = self
            .bring_name(&name, earlier, Registry::Pull(auth), transport, &sink)
            .await?;
        Ok((Digest::parse(&self.images.get(&name.to_string())?.id)?, brought))
    }
}

/// Whether the registry is the last resort.
pub(super) enum Registry {
    Pull(Option<AuthConfig>),
    Skip,
}
