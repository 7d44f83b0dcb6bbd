//! The writes of a deploy: networks, secrets and configs, and then services.

use crate::api::start_path;
use crate::applier::{Applier, Awaited, Checkpoint, Ports};
use crate::{api, changes};
use anyhow::{Context, Result, ensure};
use http::HeaderMap;
use serde::{Deserialize, Serialize};
use serde_json::json;
use shoal_api_types::labels::{http_key, http_labels, http_secret};
use shoal_api_types::swarm::{PlannedRequest, Service, Task};
use shoal_node_core_compose::progress::deploy_label;
use shoal_node_core_compose::{
    Action, Cluster, ContentKind, Plan, Stack, Step, differences, jobs, plan, plan_before_handover, removal,
    undo,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Deploy {
    pub stack: Stack,
    pub prune: bool,
    /// A failed deploy does not return.
    pub keep_failed: bool,
    /// `X-Registry-Auth` by the service's name.
    pub logins: BTreeMap<String, String>,
}

impl Deploy {
    fn login(&self, step: &Step<'_>) -> HeaderMap {
        api::login(self.logins.get(&step.spec.name).map_or("", String::as_str))
    }
}

/// A network, secret or config to write.
struct Resource {
    request: PlannedRequest,
    kind: String,
    name: String,
    is_new: bool,
}

impl Applier<'_> {
    /// The requests of [`Applier::deploy`] if it ran now, for the checks of roles and plugins.
    pub async fn rehearse_deploy(&self, deploy: &Deploy) -> Result<Vec<PlannedRequest>> {
        let (cluster, tasks) = self.read().await?;
        let resources = resources(&deploy.stack, &cluster)?.into_iter();
        let mut requests: Vec<_> = resources.map(|resource| resource.request).collect();
        let plan = plan(&deploy.stack, &cluster, &tasks, deploy.prune);
        for step in &plan.steps {
            let subject = format!("services.{}", step.service.key);
            match (step.action, step.deployed) {
                (Action::Keep, Some(old)) => {
                    if !deploy.login(step).is_empty() {
                        requests.push(post(api::renewal_path(old), Some(json!(old.spec)), &subject));
                    }
                    if old.stopped {
                        requests.push(post(start_path(old), None, &subject));
                    }
                }
                _ => requests.push(post(
                    api::write_path(step.deployed),
                    Some(json!(step.spec)),
                    &subject,
                )),
            }
        }
        requests.extend(plan.pruned.iter().copied().map(delete));
        Ok(requests)
    }

    /// Stores the networks, secrets and configs, and waits until the services may be written.
    pub(crate) async fn prepare(&self, deploy: &Deploy, checkpoint: &mut Checkpoint) -> Result<()> {
        let stack = &deploy.stack;
        let before = self.retry(async || api::cluster(self.client).await).await?;
        self.retry(async || self.write_resources(stack).await).await?;
        // Only now is it known whose secrets have changed.
        let (cluster, tasks) = self.retry(async || self.read().await).await?;
        for (name, content) in renewed_secrets(stack, &before, &cluster) {
            self.host.print(changes::renewed(name, content));
            checkpoint.renews_certificate = true;
        }
        let stopped = jobs::stopped_by(&plan(stack, &cluster, &tasks, deploy.prune));
        self.until_jobs_end(&stopped).await
    }

    async fn read(&self) -> Result<(Cluster, Vec<Task>)> {
        tokio::try_join!(
            api::cluster(self.client),
            api::up_to_date_tasks(self.client, self.stack)
        )
    }

    async fn write_resources(&self, stack: &Stack) -> Result<()> {
        for Resource {
            request,
            kind,
            name,
            is_new,
        } in resources(stack, &api::cluster(self.client).await?)?
        {
            let sent = self.client.post_json(&request.path, &request.body).await;
            sent.with_context(|| format!("{}: could not store the {kind} {name}", request.subject))?;
            if is_new {
                self.host.print(changes::created(kind, &name));
            }
        }
        Ok(())
    }

    pub(crate) async fn write_services(
        &self,
        deploy: &Deploy,
        checkpoint: &mut Checkpoint,
    ) -> Result<Vec<Awaited>> {
        let (cluster, tasks) = self.read().await?;
        let whole = || plan(&deploy.stack, &cluster, &tasks, deploy.prune);
        let mut plan = match self.detach || !self.host.hands_over() || checkpoint.ports == Ports::Due {
            true => whole(),
            false => plan_before_handover(&deploy.stack, &cluster, &tasks, deploy.prune),
        };
        let whole = (!plan.handovers.is_empty()).then(whole);
        if whole.is_some() {
            checkpoint.ports = Ports::Postponed;
        }
        checkpoint.route_owners = plan.route_owners().map(|step| step.spec.name.clone()).collect();
        if record_plan(&mut plan, whole.as_ref(), &cluster, checkpoint) {
            self.host.save(checkpoint).await;
        }
        let mut pruned = plan.pruned.clone();
        let owners = plan
            .handovers
            .iter()
            .filter_map(|it| cluster.service(it.services().0));
        let owners = Vec::from_iter(owners);
        for step in &plan.steps {
            // A job that was waiting for its dependencies may have started during the writes.
            if step.spec.mode.is_job() && matches!(step.action, Action::RunAgain | Action::Retry) {
                self.until_jobs_end(&[step.spec.name.clone()].into()).await?;
            }
            let is_in_the_way = |old: &mut &Service| {
                (step.action != Action::Keep || step.deployed.is_some_and(|own| own.stopped))
                    && removal::must_precede(old, &step.spec)
            };
            let replaced: Vec<&Service> = pruned.extract_if(.., is_in_the_way).collect();
            self.make_room(&replaced, &cluster.nodes).await?;
            if step.action != Action::Keep {
                self.host.print(changes::headline(step));
            }
            // Any other action starts the service with its new spec.
            if let (Action::Keep | Action::Retry, Some(stopped)) =
                (step.action, step.deployed.filter(|old| old.stopped))
            {
                self.client.post(&start_path(stopped)).await?;
                self.host.print(changes::started(&step.spec.name));
                checkpoint.starts_service = true;
            }
            match self.write_service(step, deploy.login(step)).await {
                Ok(warnings) => self.warn_of(&step.spec.name, warnings, &[&pruned[..], &owners].concat()),
                Err(error) => {
                    self.undo_removal(&replaced, &error).await;
                    let key = &step.service.key;
                    return Err(error.context(format!("services.{key}: could not write the service")));
                }
            }
        }
        let creates_service = checkpoint.planned.values().any(|writes| *writes == 0);
        pruned.retain(|old| self.detach || !removal::awaits_successor(old, &plan.steps, creates_service));
        self.remove(&pruned).await?;
        let has_writes = plan.steps.iter().any(|step| step.action != Action::Keep);
        // A range of ports gets one line.
        plan.handovers.dedup_by(|a, b| a.services() == b.services());
        for handover in plan.handovers.iter().filter(|_| has_writes) {
            self.host.print(changes::postponed(handover));
        }
        let awaited = |step: &Step<'_>| Awaited {
            name: step.spec.name.clone(),
            label: deploy_label(&step.spec),
            written: checkpoint.planned.contains_key(&step.spec.name),
        };
        Ok(plan.steps.iter().map(awaited).collect())
    }

    /// A retry keeps the previous spec where it can, so that a rollback still leads to the version that worked.
    async fn write_service(&self, step: &Step<'_>, login: HeaderMap) -> Result<Vec<String>> {
        let client = self.client;
        let is_paused = |service: &Service| {
            service
                .update_status
                .as_ref()
                .is_some_and(|status| status.state == "paused")
        };
        let first = step
            .deployed
            .and_then(|old| undo::before_takeover(&old.spec, &step.spec));
        let service = match (step.action, step.deployed, first) {
            (Action::Keep, Some(service), _) if !login.is_empty() => {
                return api::renew_login(client, service, login)
                    .await
                    .map(|()| Vec::new());
            }
            (Action::Keep, ..) => return Ok(Vec::new()),
            (Action::Retry, Some(job), _) if job.spec.mode.is_job() => {
                if !login.is_empty() {
                    api::renew_login(client, job, login).await?;
                }
                client
                    .post(&format!("/shoal/services/{}/run?replace=1", job.id))
                    .await?;
                return Ok(Vec::new());
            }
            (Action::Retry, Some(service), _)
                if is_paused(service) && self.allows_previous(service).await? =>
            {
                match api::roll_back(client, service, &[]).await {
                    // The previous spec has other data, and must not run even for a moment.
                    Err(error) if api::needs_confirmation(&error) || api::doubts_previous(&error) => {}
                    result => drop(result?),
                }
                service
            }
            (Action::Restart, Some(service), Some(first)) => {
                api::write(client, Some(service), &first, HeaderMap::new()).await?;
                service
            }
            _ => return api::write(client, step.deployed, &step.spec, login).await,
        };
        let service = client.get(&format!("/services/{}", service.id)).await?;
        api::write(client, Some(&service), &step.spec, login).await
    }
}

/// Adds the plan's writes to the checkpoint, and returns whether any is new. A service that an earlier attempt has written is not
/// tried again, even if it has failed since. The history shows the steps of `whole`, if the plan is only its first part.
fn record_plan(
    plan: &mut Plan<'_>,
    whole: Option<&Plan<'_>>,
    cluster: &Cluster,
    checkpoint: &mut Checkpoint,
) -> bool {
    let known = checkpoint.planned.len() + checkpoint.pruned.len();
    let finals = whole.iter().flat_map(|whole| &whole.steps);
    let finals: BTreeMap<_, _> = finals.map(|step| (&step.spec.name, step)).collect();
    for step in plan.steps.iter_mut().filter(|step| step.action != Action::Keep) {
        if !checkpoint.planned.contains_key(&step.spec.name) {
            let shown = finals.get(&step.spec.name).copied().unwrap_or(&*step);
            differences::add_step(&mut checkpoint.differences, shown, cluster);
        }
        let version = step.deployed.map_or(0, count_of_writes);
        let before = *checkpoint
            .planned
            .entry(step.spec.name.clone())
            .or_insert(version);
        if let Some(written) = step
            .deployed
            .filter(|_| version != before && step.changes.is_empty())
        {
            (step.action, step.spec) = (Action::Keep, written.spec.clone());
        }
    }
    for old in &plan.pruned {
        checkpoint.plan_removal(old);
    }
    checkpoint.planned.len() + checkpoint.pruned.len() > known
}

/// A job's new run is no new version.
fn count_of_writes(service: &Service) -> u64 {
    let runs = service
        .job_status
        .as_ref()
        .map_or(0, |job| job.job_iteration.index);
    service.meta.version.index + runs
}

fn resources(stack: &Stack, cluster: &Cluster) -> Result<Vec<Resource>> {
    let mut networks: Vec<_> = stack
        .networks
        .iter()
        .filter(|network| !network.external)
        .collect();
    // Chosen subnets first, or the daemon might pick one of them for another network.
    networks.sort_by_key(|network| {
        network
            .request
            .ipam
            .as_ref()
            .is_none_or(|ipam| ipam.config.is_empty())
    });
    let mut resources = Vec::new();
    for network in networks {
        let (name, key) = (&network.request.name, &network.path);
        match cluster.network(name) {
            Some(found) => ensure!(
                found.scope == "swarm",
                "{key}: could not create the network {name}, because the leader has a local one of that name: remove that"
            ),
            None => resources.push(Resource {
                request: post("/networks/create".into(), Some(json!(network.request)), key),
                kind: "network".into(),
                name: name.clone(),
                is_new: true,
            }),
        }
    }
    for content in stack.contents.iter().filter(|content| !content.external) {
        let (kind, name) = (content.kind, content.name());
        let stored = cluster.content(kind, name);
        // A secret's data is never shown, so it is sent each time. The daemon makes a new version only if it differs.
        let path = match stored {
            Some(stored) if stored.spec == content.spec => continue,
            Some(stored) => format!(
                "/{kind}s/{}/update?version={}",
                stored.id, stored.meta.version.index
            ),
            None => format!("/{kind}s/create"),
        };
        resources.push(Resource {
            request: post(path, Some(json!(content.spec)), &content.path),
            kind: kind.to_string(),
            name: name.into(),
            is_new: stored.is_none(),
        });
    }
    Ok(resources)
}

/// The replaced secrets that the ingress reads, each with what it holds. They change no service.
fn renewed_secrets<'a>(
    stack: &'a Stack,
    before: &Cluster,
    after: &Cluster,
) -> BTreeSet<(&'a str, &'static str)> {
    let id = |cluster: &Cluster, name: &str| {
        cluster
            .content(ContentKind::Secret, name)
            .map(|secret| secret.id.clone())
    };
    stack
        .selected()
        .flat_map(|service| http_labels(&service.spec.labels))
        .filter_map(|(label, value)| {
            let content = if http_key(label).1 == "tls" {
                "certificate"
            } else {
                "passwords"
            };
            Some((http_secret(label, value)?, content))
        })
        .filter(|(name, _)| id(before, name).is_some_and(|old| Some(old) != id(after, name)))
        .collect()
}

pub(crate) fn delete(old: &Service) -> PlannedRequest {
    PlannedRequest {
        method: "DELETE".into(),
        ..post(format!("/services/{}", old.id), None, &old.spec.name)
    }
}

pub(crate) fn post(path: String, body: Option<serde_json::Value>, subject: &str) -> PlannedRequest {
    PlannedRequest {
        method: "POST".into(),
        path,
        body,
        subject: subject.into(),
    }
}
