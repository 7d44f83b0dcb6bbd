//! `stack deploy`: checks, builds, writes and waits. Each write follows from the cluster's state, so a repeated command continues.

use super::lock::Lock;
use super::project::Project;
use super::{api, changes, files, images, pruning, selinux, volumes, watch};
use crate::commands::image::args::auth;
use crate::commands::ingress::routes;
use crate::commands::service::stopping;
use crate::leaf::Session;
use crate::parse::{filtered, list, on, text};
use anyhow::{Context, Result, anyhow, ensure};
use clap::ArgMatches;
use http::HeaderMap;
use shoal_api_types::labels::{HTTP_HOST, HTTP_TLS, VOLUME_LEAVE};
use shoal_api_types::swarm::{PlannedVolume, Service, ServiceCommand, Task};
use shoal_node_core_access::confine::host_access;
use shoal_node_core_access::http::check_domains;
use shoal_node_core_compose::progress::Watched;
use shoal_node_core_compose::{
    Action, Cluster, ContentKind, Finding, Findings, Plan, Stack, Step, fit, jobs, plan, removal, selection,
    translate, undo, unset,
};
use std::collections::BTreeSet;

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let project = Project::load(m)?;
    let lock = Lock::take(s, m, &project.name, "deploy").await?;
    lock.during(deploy(s, m, &project, &lock)).await
}

async fn deploy(s: &Session, m: &ArgMatches, project: &Project, lock: &Lock) -> Result<u8> {
    let (mut stack, cluster, outbox) = load(s, m, project).await?;
    report(m, &check(s, m, &stack, &cluster).await?.0.findings)?;
    images::resolve(s, m, project, &mut stack, false).await?;
    files::send(s, m, &stack.name, &outbox).await?;
    let incomplete = "the deploy is incomplete (remove the cause, then repeat it)";
    lock.confirm().await?;
    let planned = api::retry(async || reserve_volumes(s, m, &stack).await).await?;
    if !on(m, "quiet") {
        volumes::print(&stack, &planned);
    }
    api::retry(async || write_resources(s, m, &stack).await)
        .await
        .context(incomplete)?;
    let before = cluster;
    // Only now is it known whose secrets have changed.
    let (cluster, tasks) = api::retry(async || read(s, &stack).await).await?;
    let renewed = renewed_certificates(&stack, &before, &cluster);
    for name in &renewed {
        say(m, changes::renewed(name));
    }
    let stopped = jobs::stopped_by(&plan(&stack, &cluster, &tasks, on(m, "prune")));
    watch::until_jobs_end(s, m, &stack.name, &stopped).await?;
    lock.confirm().await?;
    let mut written = BTreeSet::new();
    let applied = api::retry(async || write_services(s, m, &stack, &mut written).await);
    let watched = applied.await.context(incomplete)?;
    if on(m, "detach") {
        print_urls(s, m, &stack).await;
        return Ok(0);
    }
    let ready = watch::until_ready(s, m, &stack.name, watched, on(m, "quiet")).await;
    files::print_warnings(s, &stack.name).await;
    ready?;
    if !on(m, "quiet") {
        volumes::print_generated(s, &stack, &planned).await;
    }
    print_urls(s, m, &stack).await;
    match written.len() {
        0 if renewed.is_empty() => say(m, format!("Stack {} is up to date", stack.name)),
        count => say(
            m,
            format!(
                "Stack {} is deployed: {count} of {} services changed",
                stack.name,
                stack.selected().count()
            ),
        ),
    }
    Ok(0)
}

/// The replaced secrets that the ingress serves. They change no service.
fn renewed_certificates<'a>(stack: &'a Stack, before: &Cluster, after: &Cluster) -> BTreeSet<&'a str> {
    let id = |cluster: &Cluster, name: &str| {
        cluster
            .content(ContentKind::Secret, name)
            .map(|secret| secret.id.clone())
    };
    stack
        .selected()
        .filter_map(|service| service.spec.labels.get(HTTP_TLS)?.strip_prefix("secret:"))
        .filter(|name| id(before, name).is_some_and(|old| Some(old) != id(after, name)))
        .collect()
}

fn has_routes(stack: &Stack) -> bool {
    stack
        .selected()
        .any(|service| service.spec.labels.contains_key(HTTP_HOST))
}

async fn print_urls(s: &Session, m: &ArgMatches, stack: &Stack) {
    if has_routes(stack) {
        routes::print_of_stack(s, &stack.name, on(m, "quiet")).await;
    }
}

pub async fn load(s: &Session, m: &ArgMatches, project: &Project) -> Result<(Stack, Cluster, files::Outbox)> {
    let mut cluster = api::retry(async || api::cluster(s).await).await?;
    if let Some(name) = text(m, "data-node") {
        ensure!(
            cluster.nodes.iter().any(|node| node.description.hostname == name),
            "invalid --data-node: no node has the host name {name}"
        );
    }
    let (mut stack, mut findings) = translate(&project.document, &project.name, &cluster.nodes, project);
    selinux::drop_unless_admin(s, &mut stack, &cluster, &mut findings).await?;
    if !findings.refusals.is_empty() {
        report(m, &findings)?;
    }
    stack.target = api::retry(async || volumes::target(s, m, &stack.name).await).await?;
    selection::select(&mut stack, list(m, "services")).map_err(|why| anyhow!(why))?;
    ensure!(
        stack.target.only.is_empty() || !on(m, "prune"),
        "--prune needs a deploy of the whole stack: name no service"
    );
    selection::drop_other_notes(&stack, &mut findings);
    if !on(m, "allow-unset") {
        findings.refusals.extend(blanked(project, &stack, &cluster));
    }
    report(m, &findings)?;
    let (outbox, findings) = files::attach(s, m, project, &mut stack, &mut cluster).await?;
    report(m, &findings)?;
    report(m, &selection::narrow(&mut stack, &cluster))?;
    Ok((stack, cluster, outbox))
}

/// The deployed values that unset variables would blank.
fn blanked(project: &Project, stack: &Stack, cluster: &Cluster) -> Vec<Finding> {
    if cluster.services_of(&stack.name).next().is_none() {
        return Vec::new();
    }
    let marked = project.marked();
    let marked = marked
        .iter()
        .map(|document| translate(document, &stack.name, &cluster.nodes, project).0);
    unset::check(
        &project.document,
        stack,
        &marked.collect::<Vec<_>>(),
        &project.unset,
        cluster,
    )
}

async fn read(s: &Session, stack: &Stack) -> Result<(Cluster, Vec<Task>)> {
    tokio::try_join!(api::cluster(s), api::up_to_date_tasks(s, &stack.name))
}

/// Stores the node of each group. The cluster is read again, because a build may have taken long.
async fn reserve_volumes(s: &Session, m: &ArgMatches, stack: &Stack) -> Result<Vec<PlannedVolume>> {
    let (cluster, tasks) = read(s, stack).await?;
    let mut plan = plan(stack, &cluster, &tasks, on(m, "prune"));
    refuse_admins_services(s, &mut plan).await?;
    let planned = volumes::ask(s, m, stack, &mut plan, &cluster, true).await?;
    // The first check has printed the notes.
    plan.findings.notes.clear();
    report(m, &plan.findings).map(|()| planned)
}

/// The plan, with what will not fit among its findings, and the places of its volumes.
pub async fn check<'a>(
    s: &Session,
    m: &ArgMatches,
    stack: &'a Stack,
    cluster: &'a Cluster,
) -> Result<(Plan<'a>, Vec<PlannedVolume>)> {
    let tasks = api::retry(async || api::up_to_date_tasks(s, &stack.name).await).await?;
    let mut plan = plan(stack, cluster, &tasks, on(m, "prune"));
    if plan.steps.iter().any(|step| step.action != Action::Keep) {
        let path = filtered("/tasks", &["desired-state=running".into()])?;
        let running: Vec<Task> = api::retry(async || Ok(s.client.get(&path).await?)).await?;
        let fit = fit::check(&plan, &cluster.nodes, &running);
        plan.findings.notes.extend(fit.notes);
        for mut misfit in fit.refusals {
            if on(m, "allow-pending") {
                plan.findings.notes.insert(misfit);
            } else {
                misfit.message += "; --allow-pending deploys it anyway";
                plan.findings.refusals.insert(misfit);
            }
        }
    }
    api::retry(async || refuse_admins_services(s, &mut plan).await).await?;
    if has_routes(stack) {
        api::retry(async || refuse_foreign_domains(s, &mut plan).await).await?;
    }
    let planned = api::retry(async || volumes::ask(s, m, stack, &mut plan, cluster, false).await).await?;
    Ok((plan, planned))
}

/// The setting of the deployed service because of which this user may not write it.
async fn needs_admin(s: &Session, step: &Step<'_>) -> Result<Option<String>> {
    match step
        .deployed
        .and_then(|old| host_access(&old.spec).into_iter().next())
    {
        Some(setting) if !api::is_admin(s).await? => Ok(Some(setting)),
        _ => Ok(None),
    }
}

/// The daemon would refuse these writes only after the earlier ones.
async fn refuse_admins_services(s: &Session, plan: &mut Plan<'_>) -> Result<()> {
    for step in plan.steps.iter().filter(|step| step.action != Action::Keep) {
        if let Some(setting) = needs_admin(s, step).await? {
            plan.findings.refusals.insert(Finding {
                key: format!("services.{}", step.service.key),
                message: format!("changing a service with {setting} needs the admin role"),
            });
        }
    }
    Ok(())
}

async fn refuse_foreign_domains(s: &Session, plan: &mut Plan<'_>) -> Result<()> {
    let grant = s.client.whoami().await?.grant;
    for step in &plan.steps {
        if let Err(denied) = check_domains(&grant, &step.spec, step.deployed.map(|old| &old.spec)) {
            plan.findings.refusals.insert(Finding {
                key: format!("services.{}", step.service.key),
                message: denied.0,
            });
        }
    }
    Ok(())
}

/// Fails with the refusals, or prints the notes.
pub fn report(m: &ArgMatches, findings: &Findings) -> Result<()> {
    let lines: Vec<String> = findings
        .refusals
        .iter()
        .map(|refusal| format!("  {refusal}"))
        .collect();
    ensure!(
        lines.is_empty(),
        "the stack cannot be deployed, and nothing was changed:\n{}",
        lines.join("\n")
    );
    findings
        .notes
        .iter()
        .filter(|_| !on(m, "quiet"))
        .for_each(|note| eprintln!("note: {note}"));
    Ok(())
}

fn say(m: &ArgMatches, line: String) {
    if !on(m, "quiet") {
        println!("{line}");
    }
}

async fn write_resources(s: &Session, m: &ArgMatches, stack: &Stack) -> Result<()> {
    let cluster = api::cluster(s).await?;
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
    for network in networks {
        let name = &network.request.name;
        if cluster.network(name).is_none() {
            let created = s.client.post_json("/networks/create", &network.request).await;
            created.with_context(|| format!("{}: could not create the network {name}", network.path))?;
            say(m, changes::created("network", name));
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
        let sent = s.client.post_json(&path, &content.spec).await;
        sent.with_context(|| format!("{}: could not store the {kind} {name}", content.path))?;
        if stored.is_none() {
            say(m, changes::created(kind, name));
        }
    }
    Ok(())
}

/// Adds the names of changed services to `written`, before the request, whose response may be lost.
async fn write_services(
    s: &Session,
    m: &ArgMatches,
    stack: &Stack,
    written: &mut BTreeSet<String>,
) -> Result<Vec<Watched>> {
    let (cluster, tasks) = read(s, stack).await?;
    let plan = plan(stack, &cluster, &tasks, on(m, "prune"));
    let mut pruned = plan.pruned.clone();
    for step in &plan.steps {
        // A job that was waiting for its dependencies may have started during the writes.
        if step.spec.mode.is_job() && matches!(step.action, Action::RunAgain | Action::Retry) {
            watch::until_jobs_end(s, m, &stack.name, &[step.spec.name.clone()].into()).await?;
        }
        let is_in_the_way = |old: &mut &Service| {
            (step.action != Action::Keep || step.deployed.is_some_and(|own| own.stopped))
                && removal::must_precede(old, &step.spec)
        };
        let replaced: Vec<&Service> = pruned.extract_if(.., is_in_the_way).collect();
        pruning::make_room(s, m, &stack.name, &replaced, &cluster.nodes).await?;
        if step.action != Action::Keep && written.insert(step.spec.name.clone()) {
            say(m, changes::headline(step));
        }
        // Any other action starts the service with its new spec.
        if let (Action::Keep | Action::Retry, Some(stopped)) =
            (step.action, step.deployed.filter(|old| old.stopped))
        {
            stopping::send(s, stopped, ServiceCommand::Start).await?;
            say(m, changes::started(&step.spec.name));
        }
        let login = match on(m, "with-registry-auth") {
            true => auth(step.service.image()),
            false => HeaderMap::new(),
        };
        if let Err(error) = write_service(s, step, login).await {
            pruning::undo(s, &replaced, &error).await;
            return Err(error.context(format!(
                "services.{}: could not write the service",
                step.service.key
            )));
        }
    }
    pruning::remove(s, m, &pruned).await?;
    let watch = |step: &Step<'_>| Watched::of_deploy(&step.spec, written.contains(&step.spec.name));
    Ok(plan.steps.iter().map(watch).collect())
}

/// A retry keeps the previous spec where it can, so that a rollback still leads to the version that worked.
async fn write_service(s: &Session, step: &Step<'_>, login: HeaderMap) -> Result<()> {
    let is_paused = |service: &Service| {
        service
            .update_status
            .as_ref()
            .is_some_and(|status| status.state == "paused")
    };
    let first = step
        .deployed
        .and_then(|old| undo::before_takeover(&old.spec, &step.spec));
    match (step.action, step.deployed) {
        (Action::Keep, _) if login.is_empty() => Ok(()),
        (Action::Keep, _) if needs_admin(s, step).await?.is_some() => {
            eprintln!(
                "note: services.{}: keeps its registry login, because only an admin may change it",
                step.service.key
            );
            Ok(())
        }
        (Action::Keep, Some(service)) => api::renew_login(s, service, login).await,
        (Action::Retry, Some(job)) if job.spec.mode.is_job() => {
            if !login.is_empty() {
                api::renew_login(s, job, login).await?;
            }
            let path = format!("/shoal/services/{}/run?replace=1", job.id);
            Ok(s.client.post(&path).await?)
        }
        (Action::Retry, Some(service)) if is_paused(service) && service.previous_spec.is_some() => {
            match api::roll_back(s, service, &[]).await {
                // The previous spec has other data, and must not run even for a moment.
                Err(error) if error.to_string().contains(VOLUME_LEAVE) => {}
                result => result?,
            }
            let service = s.client.get(&format!("/services/{}", service.id)).await?;
            api::write(s, Some(&service), &step.spec, login).await
        }
        (Action::Restart, Some(service)) if first.is_some() => {
            api::write(s, Some(service), &first.unwrap_or_default(), HeaderMap::new()).await?;
            let service = s.client.get(&format!("/services/{}", service.id)).await?;
            api::write(s, Some(&service), &step.spec, login).await
        }
        _ => api::write(s, step.deployed, &step.spec, login).await,
    }
}
