//! Creates a removed stack again, from a backup of the cluster's state.

use super::Control;
use crate::ids::Ids;
use crate::images::deploy;
use shoal_api_backend::{ClusterNetworks, Error, Result};
use shoal_api_types::network::{ConfigReference, NetworkCreateRequest};
use shoal_node_core_cluster::recovery;
use shoal_node_core_cluster::secret_versions::{Versioned, certificate};
use shoal_raft_consensus::State;
use shoal_raft_objects::{
    Config, Network, NetworkId, Object, Secret, Service, ServiceId, ServiceSpec, Write,
};

impl Control {
    /// Creates a service of `saved` with the version and image that it ran. Its networks, secrets and configs are created unless their
    /// names exist. Returns whether it had completed work, which is not repeated.
    pub async fn recreate_service(&self, saved: &State, old: &Service) -> Result<bool> {
        let old = &recovery::working_version(saved, old);
        let mut spec = old.spec.clone();
        for attachment in &mut spec.task_template.networks {
            if let Some(network) = saved.networks().get(&NetworkId::new(&attachment.target)) {
                attachment.target = self.recreate_network(network).await?;
            }
        }
        certificate::detach(&mut spec);
        self.recreate_files::<Secret>(saved, &mut spec).await?;
        self.recreate_files::<Config>(saved, &mut spec).await?;
        crate::volumes::before_write(&self.manager, &spec).await?;
        let (id, spec) = (&ServiceId::draw(&mut Ids), &spec);
        self.provide_certificate(id, spec).await?;
        let done = recovery::completions(saved, old);
        let has_completed = !done.is_empty();
        let history = &match has_completed {
            true => done,
            false => Vec::from_iter(recovery::release(saved, old)),
        };
        let decide = |state| async move {
            let mut write = self.creation(state, id, spec.clone()).await?;
            if let Write::Create(Object::Service(service)) = &mut write {
                let service = std::sync::Arc::make_mut(service);
                service.image = deploy::carried_over(&old.image);
                service.stopped = !history.is_empty();
            }
            Ok(write)
        };
        deploy::write_service(&self.manager.images, decide).await?;
        if history.is_empty() {
            return Ok(false);
        }
        let start = |state: &State| {
            let writes = state
                .service(id)
                .map(|new| recovery::start_with_history(new, history, &mut Ids));
            Ok((writes.unwrap_or_default(), ()))
        };
        self.manager.ledger.change(start).await?;
        Ok(has_completed)
    }

    /// Returns its id.
    async fn recreate_network(&self, old: &Network) -> Result<String> {
        let (state, spec) = (self.manager.ledger.current().await?, old.spec.clone());
        if let Some(present) = state.networks().named(&spec.annotations.name).next() {
            return Ok(present.id.to_string());
        }
        let request = NetworkCreateRequest {
            name: spec.annotations.name,
            labels: spec.annotations.labels.into(),
            driver: spec.driver,
            options: spec.driver_options.into(),
            enable_ipv6: Some(spec.ipv6),
            ipam: spec
                .ipam
                .map(serde_json::from_value)
                .transpose()
                .map_err(Error::internal)?,
            internal: spec.internal,
            attachable: spec.attachable,
            config_from: Some(spec.config_from)
                .filter(|name| !name.is_empty())
                .map(|network| ConfigReference { network }),
            ..NetworkCreateRequest::default()
        };
        Ok(self.create_network(request).await?.id)
    }

    async fn recreate_files<T: Versioned + Send + Sync>(
        &self,
        saved: &State,
        spec: &mut ServiceSpec,
    ) -> Result<()> {
        let decide = |state: &State| {
            let (mut template, mut missing) = (spec.task_template.clone(), Vec::<T>::new());
            for id in T::referenced_ids_mut(&mut template) {
                let own = T::id_from(id);
                let Some(old) = T::table(saved)
                    .get(&own)
                    .filter(|_| T::table(state).get(&own).is_none())
                else {
                    continue;
                };
                match T::table(state).named(old.name()).next() {
                    Some(present) => *id = T::id_str(present.id()).to_owned(),
                    None if missing.contains(old) => {}
                    None => missing.push(T::clone(old)),
                }
            }
            Ok((
                missing
                    .into_iter()
                    .map(|object| Write::Create(object.into_object()))
                    .collect(),
                template,
            ))
        };
        spec.task_template = self.manager.ledger.change(decide).await?;
        Ok(())
    }
}
