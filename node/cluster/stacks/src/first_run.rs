//! Ends the services that [have run once](first_run).

use crate::api::{self, stop_path};
use crate::applier::Applier;
use anyhow::{Context, Result};
use http::HeaderMap;
use shoal_api_types::swarm::Service;
use shoal_node_core_compose::first_run::{self, Next};
use shoal_node_core_compose::progress::Observation;
use std::collections::BTreeSet;

impl Applier<'_> {
    /// Returns whether one of the `candidates` is being ended, so that `seen` must not be judged.
    pub(crate) async fn end_first_runs(
        &self,
        candidates: Option<&BTreeSet<String>>,
        seen: &Observation,
    ) -> Result<bool> {
        let mut is_ending = false;
        for service in &seen.services {
            let name = &service.spec.name;
            if candidates.is_some_and(|names| names.contains(name))
                && let Some(next) = first_run::next(service, &seen.tasks)
            {
                is_ending = true;
                let ended = self.end_first_run(service, next).await;
                ended.with_context(|| format!("could not keep {name} from running again"))?;
            }
        }
        Ok(is_ending)
    }

    async fn end_first_run(&self, service: &Service, next: Next) -> Result<()> {
        match next {
            Next::Stop => match self.client.post(&stop_path(service)).await {
                // An earlier release can only scale it down.
                Err(error) if api::is_unavailable(&error) => {}
                stopped => return Ok(stopped?),
            },
            Next::AwaitStop => return Ok(()),
            Next::Finish => {}
        }
        let spec = first_run::finished(&service.spec);
        api::write(self.client, Some(service), &spec, HeaderMap::new()).await?;
        self.warn(format!("{}: {}", spec.name, first_run::NOTE));
        Ok(())
    }
}
