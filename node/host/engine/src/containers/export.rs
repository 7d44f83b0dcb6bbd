//! `docker export`.

use super::Containers;
use crate::error::Result;
use crate::rootfs::{Show, error};
use crate::state::attributes;
use shoal_api_backend::{BoxStream, Bytes};
use shoal_node_drivers_archive as driver;
use shoal_node_volumes::pipe;

impl Containers {
    pub async fn export(&self, reference: &str) -> Result<BoxStream<Result<Bytes>>> {
        let place = self
            .files
            .open(&self.registry.get(reference)?, Show::RootOnly)
            .await?;
        let record = place.record.clone();
        let stream = pipe::produce(place.ending(), move |writer| {
            driver::export(place.root(), place.shift(), writer).map_err(|e| error(e, "/", ""))?;
            Ok(())
        })?;
        self.events
            .publish("container", "export", &record.id, attributes(&record));
        Ok(stream)
    }
}
