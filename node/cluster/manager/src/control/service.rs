//! `/services`.

use super::{Control, label, labels, only, service_actions};
use crate::convert::service::{self as convert, invalid_argument};
use crate::error;
use crate::feature_level::{self, Scope};
use crate::ids::Ids;
use crate::images::deploy;
use crate::ledger::Ledger;
use async_trait::async_trait;
use shoal_api_backend::{Error, ReplicaMoves, Result, Services, UpdateService};
use shoal_api_types::labels::{BACKUP, VOLUME_LEAVE};
use shoal_api_types::swarm as api;
use shoal_api_types::{Filters, Slice};
use shoal_node_core_cluster::data::protection;
use shoal_node_core_cluster::standby::layout;
use shoal_node_core_cluster::{
    allocator, closed_ports, defaults, explain_at, keep_working_spec, node_loss, secret_versions, validate,
    volumes,
};
use shoal_node_core_ingress as ingress;
use shoal_raft_consensus::State;
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{
    Endpoint, FeatureLevel, Kind, Service, ServiceId, ServiceSpec, Time, UpdateStatus, Write,
};
use std::sync::Arc;

#[async_trait]
impl Services for Control {
    async fn services(&self, filters: Filters, status: bool) -> Result<Vec<api::Service>> {
        let state = self.manager.ledger.current().await?;
        let listed = state
            .services()
            .iter()
            .filter(|service| wanted(service, &filters));
        // Collected first, so that the list of converted services, some kilobytes each, is allocated once.
        Ok(listed
            .collect::<Vec<_>>()
            .into_iter()
            .map(|service| convert::service(service, status.then(|| convert::counts(&state, service)), false))
            .collect())
    }

    async fn service(&self, id: &str, insert_defaults: bool) -> Result<api::Service> {
        let state = self.manager.ledger.current().await?;
        let service = find_service(&state, id)?;
        Ok(convert::service(&service, None, insert_defaults))
    }

    fn last_known_service(&self, id: &str) -> Option<api::Service> {
        let service = find_service(&self.manager.ledger.state(), id).ok()?;
        Some(convert::service(&service, None, false))
    }

    async fn create_service(
        &self,
        spec: api::ServiceSpec,
        registry_auth: String,
        hold_history: bool,
    ) -> Result<api::ServiceCreateResponse> {
        let auth = Some(registry_auth).filter(|auth| !auth.is_empty());
        within_limits(&spec, None)?;
        let mut spec = convert::spec_from(spec, auth)?;
        if spec.name.is_empty() {
            spec.name = self.free_name().await?;
        }
        let id = ServiceId::draw(&mut Ids);
        let mut notes = crate::volumes::before_write(&self.manager, &spec).await?;
        // After the survey, so that data which was removed passes on no policy.
        let kept = protection::apply(&self.manager.ledger.current().await?, None, &mut spec, false);
        notes.extend(kept.map_err(|why| invalid_argument(&why))?);
        // It continues the backups of a removed service of its name.
        if hold_history {
            notes.extend(self.hold_history(&spec).await?);
        }
        self.provide_certificate(&id, &spec).await?;
        let decide = |state| self.creation(state, &id, spec.clone());
        let warning = deploy::write_service(&self.manager.images, decide).await?;
        notes.extend(ingress::check::warnings(&self.manager.ledger.state(), &id, None));
        notes.extend(closed_ports::warnings(&self.manager.ledger.state(), &spec));
        notes.extend(layout::warning(&self.manager.ledger.state(), &spec));
        notes.extend(ingress::certificates::warning(
            &self.manager.ledger.state(),
            &spec,
        ));
        Ok(api::ServiceCreateResponse {
            id: id.to_string(),
            warnings: with_warnings(labels::service_warnings(&spec, None), warning, notes),
        })
    }

    async fn update_service(
        &self,
        id: &str,
        options: UpdateService,
        mut spec: api::ServiceSpec,
    ) -> Result<api::ServiceUpdateResponse> {
        let state = self.manager.ledger.current().await?;
        let old = find_service(&state, id).ok();
        let mut previous = old.as_ref().and_then(|old| old.previous_spec.clone());
        let is_off = protection::turns_backups_off(&state, &spec);
        let mut kept = match (&old, options.rollback.as_str(), &mut previous) {
            (Some(old), "previous", Some(previous)) => {
                Vec::from_iter(protection::roll_back(&old.spec, previous))
            }
            (Some(old), "" | "none", _) => {
                protection::apply(&state, Some(&old.spec), &mut spec, options.end_protection)
                    .map_err(|why| invalid_argument(&why))?
            }
            _ => Vec::new(),
        };
        let is_chosen = options.end_protection || options.as_rollback || options.rollback == "previous";
        if let Some(old) = old.as_ref().filter(|_| !is_chosen) {
            kept.extend(ingress::guards::keep(&old.spec, &mut spec).map_err(|why| invalid_argument(&why))?);
            kept.extend(shoal_node_core_cluster::port_options::keep_private(
                &old.spec, &mut spec,
            ));
        }
        if let Some(previous) = &mut previous {
            take_confirmation(&spec, previous);
        }
        let next = match options.rollback.as_str() {
            "previous" => previous.as_ref(),
            _ => Some(&spec).filter(|spec| within_limits(spec, None).is_ok()),
        };
        let mut notes = match next {
            Some(next) => crate::volumes::before_write(&self.manager, next).await?,
            None => Vec::new(),
        };
        notes.extend(kept);
        if old.as_ref().is_some_and(|old| old.stopped) {
            notes.push("the service was stopped, and this update starts it".into());
        }
        if let Some(next) = next.filter(|_| options.hold_history) {
            notes.extend(self.hold_history(next).await?);
        }
        if let Some((old, next)) = old.as_ref().zip(next) {
            self.provide_certificate(&old.id, next).await?;
        }
        let decide = |state| self.change(state, id, &options, spec.clone());
        let warning = deploy::write_service(&self.manager.images, decide).await?;
        if let (Some(old), Some(next), false) = (&old, next, options.hold_history)
            && let Err(error) = self.release_history(&old.spec, next).await
        {
            notes.push(format!("could not update the retention of its backups: {error}"));
        }
        if let Some(old) = &old {
            notes.extend(ingress::check::warnings(
                &self.manager.ledger.state(),
                &old.id,
                Some(&old.spec),
            ));
            notes.extend(ingress::check::closed_logins(
                &state,
                &self.manager.ledger.state(),
                &old.id,
            ));
            let ends = is_off
                || (old.spec.labels.contains_key(BACKUP)
                    && next.is_some_and(|next| !next.labels.contains_key(BACKUP)));
            if ends && self.end_inherited_backups(&old.spec.name, &[]).await? {
                notes.push("the backups that its data had from a removed service end".into());
            }
        }
        notes.extend(
            next.into_iter()
                .flat_map(|next| closed_ports::warnings(&self.manager.ledger.state(), next)),
        );
        notes.extend(next.and_then(|next| layout::warning(&self.manager.ledger.state(), next)));
        notes.extend(
            next.and_then(|next| {
                shoal_node_core_cluster::unchecked_ports(&self.manager.ledger.state(), next)
            }),
        );
        notes
            .extend(next.and_then(|next| ingress::certificates::warning(&self.manager.ledger.state(), next)));
        Ok(api::ServiceUpdateResponse {
            warnings: with_warnings(
                match options.rollback.as_str() {
                    "previous" => Slice::nil(),
                    _ => labels::service_warnings(&spec, old.as_ref().map(|old| &old.spec)),
                },
                warning,
                notes,
            ),
        })
    }

    async fn explain_service(&self, id: &str) -> Result<api::ServiceExplanation> {
        let state = self.manager.ledger.current().await?;
        let (service, now) = (find_service(&state, id)?, self.manager.ledger.now());
        Ok(api::ServiceExplanation {
            moves: self.manager.moves.statuses(&state, Some(&service.id), now.clock),
            backups: super::backups::of_service(&state, &service.spec.name, now.wall),
            standbys: shoal_node_core_cluster::standby::statuses(&state, Some(&service.id), now),
            routes: ingress::status::routes(&state, &service, now.wall),
            ..explain_at(&state, &service, now.clock)
        })
    }

    fn project_files(&self) -> Result<&dyn shoal_api_backend::ProjectFiles> {
        Ok(self)
    }

    fn stacks(&self) -> Result<&dyn shoal_api_backend::Stacks> {
        Ok(self)
    }

    fn ingress(&self) -> Result<&dyn shoal_api_backend::Ingress> {
        Ok(self)
    }

    fn standbys(&self) -> Result<&dyn shoal_api_backend::Standbys> {
        Ok(self)
    }

    fn moves(&self) -> Result<&dyn ReplicaMoves> {
        Ok(self)
    }

    fn records(&self) -> Result<&dyn shoal_api_backend::VolumeRecords> {
        Ok(self)
    }

    async fn remove_service(&self, id: &str) -> Result<()> {
        // The tasks of a service from before the records are the last to know where its data is.
        let state = self.manager.ledger.state();
        if find_service(&state, id)
            .is_ok_and(|old| volumes::survey::of_services(&state, [&old.spec]).is_some())
        {
            crate::volumes::enable(&self.manager).await?;
        }
        let decide = |state| async move {
            let service = find_service(&state, id)?;
            ingress::check::removal(&state, &service).map_err(Error::conflict)?;
            Ok(Write::Delete {
                kind: Kind::Service,
                id: service.id.to_string(),
                touched: None,
            })
        };
        self.manager.ledger.decide_and_write(decide).await.map(drop)
    }
}

impl Control {
    pub(super) async fn creation(
        &self,
        state: State,
        id: &ServiceId,
        mut spec: ServiceSpec,
    ) -> Result<Write> {
        super::networks::resolve(&state, &mut spec)?;
        attach_certificate(&state, id, &mut spec)?;
        check(&self.manager.ledger, &state, &spec, None).await?;
        let service = Service {
            id: id.clone(),
            endpoint: endpoint(&state, id, &spec, &Default::default())?,
            image: deploy::unresolved(&self.manager.ledger, &state, &spec).await?,
            spec,
            ..Default::default()
        };
        Ok(Write::Create(service.into()))
    }

    async fn change(
        &self,
        state: State,
        id: &str,
        options: &UpdateService,
        spec: ServiceSpec,
    ) -> Result<Write> {
        let service = find_service(&state, id)?;
        volumes::restore_hold::check_free(&service).map_err(|why| {
            Error::conflict(format!("could not update service {}: {why}", service.spec.name))
        })?;
        let mut changed = Service::clone(&service);
        // Docker's clients know no other way to start it, and wait for its tasks after an update.
        changed.stopped = false;
        match options.rollback.as_str() {
            "" | "none" => {
                let auth = convert::pull_auth(
                    options.registry_auth.clone(),
                    &options.registry_auth_from,
                    &service,
                )?;
                within_limits(&spec, Some(&service.spec))?;
                let mut spec = convert::spec_from(spec, auth)?;
                super::networks::resolve(&state, &mut spec)?;
                attach_certificate(&state, &service.id, &mut spec)?;
                check(&self.manager.ledger, &state, &spec, Some(&service.spec)).await?;
                endpoint(&state, &service.id, &spec, &service.endpoint)?;
                validate::change(&service, &spec)
                    .map_err(|e| error::rpc(shoal_api_backend::Class::NotImplemented, "Unimplemented", e))?;
                super::volume_options::check(&state, &service, &spec)?;
                convert::carry_over(&service.spec, &mut spec);
                // Before `runs_anew`, whose new run of a job is no redeploy that a user forced.
                changed.image = match service.is_redeployed_by(&spec) {
                    true => deploy::unresolved(&self.manager.ledger, &state, &spec).await?,
                    false => deploy::carried_over(&service.image),
                };
                runs_anew(&service.spec, &mut spec);
                // After this write the leader would take an earlier version for the user's choice.
                secret_versions::adopt_new_versions(&state, &service, &mut spec.task_template);
                changed.spec = spec;
                if options.keep_previous
                    && options.version == service.meta.version
                    && differs_only_in_credentials_or_replicas(&service.spec, &changed.spec)
                {
                    return Ok(Write::Update {
                        touched: service.meta.touched,
                        object: changed.into(),
                    });
                }
                match options.as_rollback {
                    true => changed.update_status = rollback_status(&changed.spec, crate::ids::now()),
                    false => {
                        keep_working_spec(&state, &service, &mut changed, self.manager.ledger.now().clock)
                    }
                }
            }
            // The specs are exchanged here, under the same version check; the client's own copy may be older.
            "previous" => {
                changed.spec = service.previous_spec.clone().ok_or_else(|| {
                    error::rpc(
                        shoal_api_backend::Class::InvalidParameter,
                        "FailedPrecondition",
                        format!("service {} does not have a previous spec", service.id),
                    )
                })?;
                protection::roll_back(&service.spec, &mut changed.spec);
                // Nodes read it too. Without a new one, the previous spec returns unchanged.
                if spec
                    .labels
                    .get(VOLUME_LEAVE)
                    .is_some_and(|new| Some(new) != service.spec.labels.get(VOLUME_LEAVE))
                {
                    take_confirmation(&spec, &mut changed.spec);
                    within_limits(&changed.spec, service.previous_spec.as_ref())?;
                }
                attach_certificate(&state, &service.id, &mut changed.spec)?;
                validate::references(&state, &changed.spec.task_template)
                    .map_err(|e| invalid_argument(&e.to_string()))?;
                require_ingress(&state, &changed.spec, Some(&service.spec))?;
                service_actions::prepare_rollback(&state, &service, &mut changed.spec)?;
                changed.image =
                    deploy::carried_over(&service.image_after(&changed.spec, service.previous_image.clone()));
                changed.update_status = rollback_status(&changed.spec, crate::ids::now());
            }
            other => return Err(Error::invalid(format!("unrecognized rollback option {other}"))),
        }
        Ok(Write::Spec {
            object: changed.into(),
            version: options.version,
        })
    }

    /// A name for a service that nobody named, as Docker's daemon gives one.
    async fn free_name(&self) -> Result<String> {
        let state = self.manager.ledger.current().await?;
        let taken = |name: &str| state.services().named(name).next().is_some();
        let mut retry = 0;
        loop {
            let random = shoal_raft_objects::IdSource::next_u128(&mut Ids) as u64;
            let name = shoal_node_core_host::names::generate(random, retry);
            // With a number appended a free one is found soon, however many services there are.
            if !taken(&name) || retry > 100 {
                return Ok(name);
            }
            retry += 1;
        }
    }
}

/// None for a job, which has no rolling update that would ever complete the rollback.
pub fn rollback_status(spec: &ServiceSpec, now: Time) -> Option<UpdateStatus> {
    (!spec.mode.is_job()).then(|| UpdateStatus {
        state: UpdateState::RollbackStarted,
        started_at: Some(now),
        message: "manually requested rollback".into(),
        ..Default::default()
    })
}

/// Only its own request confirms a rollback. The previous spec's label was about the data as it was then.
fn take_confirmation(request: &ServiceSpec, previous: &mut ServiceSpec) {
    match request.labels.get(VOLUME_LEAVE) {
        Some(names) => previous.labels.insert(VOLUME_LEAVE.into(), names.clone()),
        None => previous.labels.remove(VOLUME_LEAVE),
    };
}

fn with_warnings(mut warnings: Slice<String>, trust: Option<String>, data: Vec<String>) -> Slice<String> {
    for warning in trust.into_iter().chain(data) {
        warnings.0.get_or_insert_default().push(warning);
    }
    warnings
}

fn differs_only_in_credentials_or_replicas(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let mut old = old.clone();
    old.mode.replicated.clone_from(&new.mode.replicated);
    old.task_template
        .set_pull_auth(new.task_template.pull_auth().cloned());
    // The daemon adds it to the spec of an earlier release.
    if let Some(keys) = new.labels.get(protection::DECLARED) {
        old.labels
            .entry(protection::DECLARED.into())
            .or_insert_with(|| keys.clone());
    }
    old == *new
}

/// A job that is to do something else, or another number of times, does it: a run of a job is told by `force_update`.
pub fn runs_anew(old: &ServiceSpec, new: &mut ServiceSpec) {
    // A scheduled job waits for its time.
    if !new.mode.is_job() || shoal_node_core_schedule::cron::is_scheduled(new) {
        return;
    }
    let mut old = old.clone();
    defaults::complete(&mut old);
    old.task_template
        .set_pull_auth(new.task_template.pull_auth().cloned());
    let same = old.task_template == new.task_template && old.mode == new.mode;
    if !same && old.task_template.force_update == new.task_template.force_update {
        new.task_template.force_update = new.task_template.force_update.wrapping_add(1);
    }
}

async fn check(ledger: &Ledger, state: &State, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<()> {
    let new_labels = labels::check_service(spec, old)?;
    validate::service(&new_labels).map_err(|e| invalid_argument(&e.to_string()))?;
    require_ingress(state, spec, old)?;
    shoal_node_core_cluster::one_off::check(state, spec).map_err(|why| invalid_argument(&why))?;
    closed_ports::check(state, spec, old).map_err(|why| invalid_argument(&why))?;
    service_actions::check_labels(state, spec, old)?;
    validate::protection(spec, old).map_err(|e| invalid_argument(&e.to_string()))?;
    node_loss::check(spec).map_err(|e| invalid_argument(&e.to_string()))?;
    labels::require_levels(ledger, spec, old).await?;
    crate::images::project_files::check(ledger, spec).await?;
    // A service that an earlier build accepted can still be scaled.
    let same_tasks = old.is_some_and(|old| {
        old.task_template == spec.task_template && old.endpoint_spec == spec.endpoint_spec
    });
    if !same_tasks {
        validate::task(&spec.task_template).map_err(|e| invalid_argument(&e.to_string()))?;
        if spec.task_template.plugin_spec.is_some() {
            return feature_level::require(ledger, Scope::Nodes, FeatureLevel::V2, "a plugin service").await;
        }
        shoal_node_core_host::task::check(spec).map_err(|why| invalid_argument(&why))?;
        validate::references(state, &spec.task_template).map_err(|e| invalid_argument(&e.to_string()))?;
        allocator::fixed::check(state, spec).map_err(|e| invalid_argument(&e.to_string()))?;
        if api::run_options::settings(&spec.task_template).is_ok_and(|all| !all.is_empty()) {
            feature_level::require(ledger, Scope::Managers, FeatureLevel::V1, "a shoal.run label").await?;
        }
    }
    Ok(())
}

fn attach_certificate(state: &State, id: &ServiceId, spec: &mut ServiceSpec) -> Result<()> {
    secret_versions::certificate::attach(state, id, spec).map_err(|why| invalid_argument(&why))
}

fn within_limits(spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<()> {
    validate::service_limits(spec, old).map_err(|e| invalid_argument(&e.to_string()))
}

fn require_ingress(state: &State, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<()> {
    ingress::check::service(state, spec, old, crate::ids::now()).map_err(|why| invalid_argument(&why))?;
    validate::ingress(state, spec, old).map_err(|e| {
        error::rpc(
            shoal_api_backend::Class::InvalidParameter,
            "FailedPrecondition",
            e,
        )
    })
}

/// Somebody else's port is refused when it is asked for, not when a task would need it.
fn endpoint(state: &State, id: &ServiceId, spec: &ServiceSpec, current: &Endpoint) -> Result<Endpoint> {
    allocator::endpoint(state, id, spec.endpoint_spec.as_ref(), current)
        .map_err(|e| invalid_argument(&e.to_string()))
}

/// By id, by name, or by an unambiguous prefix of the id.
pub(super) fn find_service(state: &State, asked: &str) -> Result<Arc<Service>> {
    if let Some(service) = state.service(&ServiceId::from(asked)) {
        return Ok(service.clone());
    }
    if let Some(service) = state.service_named(asked) {
        return Ok(service.clone());
    }
    let prefixed = state.services().with_prefix(asked).filter(|_| !asked.is_empty());
    only("service", asked, prefixed.cloned().collect())
}

fn wanted(service: &Service, filters: &Filters) -> bool {
    let mode = convert::mode_name(service.spec.mode.kind());
    filters.matches_prefix("id", service.id.as_str())
        && filters.matches_prefix("name", &service.spec.name)
        && filters.matches("mode", mode)
        && super::matches_runtime(filters, &service.spec.task_template)
        && filters.matches_labels("label", label(&service.spec.labels))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn spec(mode: serde_json::Value, image: &str, force: u64) -> ServiceSpec {
        let spec = json!({
            "Name": "job", "Mode": mode,
            "TaskTemplate": {"ContainerSpec": {"Image": image}, "ForceUpdate": force}
        });
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn a_changed_job_runs_anew_once() {
        let job = |count: u64| json!({"ReplicatedJob": {"MaxConcurrent": count, "TotalCompletions": count}});
        let run = |old: &ServiceSpec, mut new: ServiceSpec| {
            runs_anew(old, &mut new);
            new.task_template.force_update
        };
        let old = spec(json!({"ReplicatedJob": {}}), "a", 4);
        assert_eq!(run(&old, spec(job(1), "a", 4)), 4, "nothing changed");
        assert_eq!(run(&old, spec(job(1), "b", 4)), 5, "another image");
        assert_eq!(run(&old, spec(job(3), "a", 4)), 5, "another count");
        assert_eq!(run(&old, spec(job(1), "b", 5)), 5, "it was forced besides");
        let service = json!({"Replicated": {"Replicas": 1}});
        assert_eq!(run(&spec(service.clone(), "a", 0), spec(service, "b", 0)), 0);
    }
}
