//! The verbs as the contract names them.

use crate::client::Client;
use crate::locate::Locator;
use crate::{create, events, list, moving};
use async_trait::async_trait;
use shoal_api_backend::*;
use shoal_api_types::container::CreateResponse;
use shoal_api_types::event::EventMessage;
use shoal_api_types::message::JsonMessage;
use std::sync::Arc;

pub struct RemoteContainers {
    engines: Arc<dyn Engines>,
    locator: Locator,
    containers: Arc<dyn Containers>,
    system: Arc<dyn System>,
}

impl RemoteContainers {
    /// `containers` and `system` are this node's.
    pub fn new(engines: Arc<dyn Engines>, containers: Arc<dyn Containers>, system: Arc<dyn System>) -> Self {
        Self {
            locator: Locator::new(engines.clone()),
            engines,
            containers,
            system,
        }
    }
}

#[async_trait]
impl Remote for RemoteContainers {
    fn engines(&self) -> &dyn Engines {
        &*self.engines
    }

    async fn locate_container(&self, reference: &str) -> Option<Location> {
        self.locator.container(reference).await
    }

    async fn locate_exec(&self, id: &str) -> Option<Location> {
        self.locator.exec(id).await
    }

    fn remember(&self, id: &str, node: &ClusterNode) {
        self.locator.remember(id, node);
    }

    async fn create(&self, node: &str, request: CreateContainer) -> Result<CreateResponse> {
        // Not "not found": clients would take that for the image.
        let target = Client::named(&self.engines, node)
            .await
            .map_err(|e| match e.class {
                Class::NotFound => {
                    Error::invalid(format!("Invalid container name ({node}/{}): {e}", request.name))
                }
                _ => e,
            })?;
        let own = Client::named(&self.engines, "self").await?;
        let created = create::with_image(&own, &target, request).await?;
        self.locator.remember(&created.id, &target.node);
        Ok(created)
    }

    async fn list(&self, options: ListContainers) -> Result<ClusterList> {
        list::list(&self.engines, &self.locator, options).await
    }

    async fn events(&self, options: Events) -> Result<BoxStream<Result<EventMessage>>> {
        events::events(&self.engines, &*self.system, options).await
    }

    async fn move_container(
        &self,
        reference: &str,
        options: MoveContainer,
    ) -> Result<BoxStream<Result<JsonMessage>>> {
        let target = Client::named(&self.engines, &options.node).await?;
        let (source, reference) = if self.containers.contains(reference) {
            (Client::named(&self.engines, "self").await?, reference.to_owned())
        } else {
            let found = self.locator.container(reference).await;
            let found = found.ok_or_else(|| Error::not_found(format!("No such container: {reference}")))?;
            (Client::new(&self.engines, found.node), found.reference)
        };
        moving::begin(source, target, &reference, options).await
    }
}
