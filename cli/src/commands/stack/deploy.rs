//! `stack deploy`: checks, builds and uploads, and then has the leader apply the stack.

use super::console::Console;
use super::lock::Lock;
use super::notes::Notes;
use super::project::Project;
use super::{api, builds, files, git, images, revisions, selinux, volumes};
use crate::commands::image::args::auth;
use crate::commands::ingress::routes;
use crate::credentials::registry_of;
use crate::leaf::Session;
use crate::parse::{filtered, list, on, text};
use crate::stand_in::is_docker;
use anyhow::{Result, anyhow, ensure};
use clap::ArgMatches;
use shoal_api_types::access::{Grant, Role};
use shoal_api_types::labels::has_http_routes;
use shoal_api_types::swarm::{PlannedVolume, StackChange, Task};
use shoal_node_core_access::confine::host_access;
use shoal_node_core_access::grants;
use shoal_node_core_access::http::check_domains;
use shoal_node_core_compose::{
    Action, Cluster, Finding, Findings, Plan, Stack, Step, fit, history, namesake, plan, selection,
    translate, unset,
};
use shoal_node_stacks::api::LOGIN_HEADER;
use shoal_node_stacks::{Checkpoint, Deploy, Host};
use std::collections::BTreeMap;

/// With its last line, an unchanged deploy prints three.
const UNCHANGED_URLS_MAX: usize = 2;

/// What the last check before the writes has found.
struct Reserved {
    volumes: Vec<PlannedVolume>,
    changes_services: bool,
    logins: BTreeMap<String, String>,
}

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let project = Project::load(m)?;
    let lock = Lock::take(s, m, &project.name, "deploy").await?;
    lock.on_interruption("nothing was deployed");
    lock.during(deploy(s, m, &project, &lock)).await
}

async fn deploy(s: &Session, m: &ArgMatches, project: &Project, lock: &Lock) -> Result<u8> {
    let quiet = on(m, "quiet");
    let history = revisions::fetch(s, &project.name).await?;
    let earlier = history.clone().unwrap_or_default();
    let notes = Notes::new(m, earlier.notes);
    let (mut stack, cluster, outbox) = load(s, m, project, &notes, &earlier.inputs).await?;
    let plan = check(s, m, &stack, &cluster).await?.0;
    // These notes name dangers to the data of the services that change.
    notes.print(&plan.findings, changes_services(&plan))?;
    images::resolve(s, m, project, &mut stack, false).await?;
    files::send(s, m, &stack.name, &outbox).await?;
    lock.confirm().await?;
    let reserved = api::retry(async || reserve(s, m, &stack, &notes).await).await?;
    let is_verbose = reserved.changes_services && !quiet;
    if is_verbose {
        volumes::print(&stack, &reserved.volumes);
    }
    let deploy = Deploy {
        stack,
        prune: on(m, "prune"),
        keep_failed: on(m, "keep-failed") || on(m, "allow-pending"),
        logins: reserved.logins,
    };
    let (stack, console) = (&deploy.stack, Console::new(s, &project.name, quiet));
    // A first revision keeps the managers from going back to 0.4.0, which an unchanged deploy should not do.
    let is_stored = history.is_some_and(|history| reserved.changes_services || !history.revisions.is_empty());
    let applied = if is_stored {
        let inputs = match &project.inputs {
            Some(inputs) => inputs.record(&project.document, stack, &cluster, &earlier.inputs),
            None => earlier.inputs.clone(),
        };
        let change = StackChange {
            commit: git::commit(&project.directory),
            notes: notes.digests(),
            inputs: namesake::with_origin(inputs, project.origin(), &earlier.inputs),
            deploy: Some(serde_json::to_value(&deploy)?),
            ..StackChange::default()
        };
        revisions::apply(&console, m, lock, change).await
    } else {
        apply_here(&console, m, lock, &deploy).await.map(Some)
    };
    let waits = !on(m, "detach");
    if waits {
        files::print_warnings(s, &stack.name).await;
    }
    let summary = applied?;
    if waits && is_verbose {
        volumes::print_generated(s, stack, &reserved.volumes).await;
    }
    if has_routes(stack) {
        let urls_max = match (quiet, is_verbose) {
            (true, _) => 0,
            (false, false) => UNCHANGED_URLS_MAX,
            (false, true) => usize::MAX,
        };
        routes::print_of_stack(s, &stack.name, urls_max).await;
    }
    if let Some(summary) = summary.filter(|_| waits && !quiet) {
        println!("{summary}");
    }
    Ok(0)
}

/// For a deploy that the cluster does not store. Returns the last line.
async fn apply_here(console: &Console<'_>, m: &ArgMatches, lock: &Lock, deploy: &Deploy) -> Result<String> {
    let fallback = history::unstored_fallback(&api::retry(async || console.live().await).await?);
    lock.confirm().await?;
    lock.on_interruption("the deploy may be incomplete: repeat it");
    let ending = console
        .applier(m)
        .deploy(deploy, &fallback, Checkpoint::default())
        .await;
    ending.result.map_err(|error| anyhow!(error))
}

fn changes_services(plan: &Plan<'_>) -> bool {
    !plan.pruned.is_empty() || plan.steps.iter().any(|step| step.action != Action::Keep)
}

fn has_routes(stack: &Stack) -> bool {
    stack
        .selected()
        .any(|service| has_http_routes(&service.spec.labels))
}

/// `record` has the inputs of the deployed services.
pub async fn load(
    s: &Session,
    m: &ArgMatches,
    project: &Project,
    notes: &Notes,
    record: &[String],
) -> Result<(Stack, Cluster, files::Outbox)> {
    let mut cluster = api::retry(async || api::cluster(&s.client).await).await?;
    if let Some(name) = text(m, "data-node") {
        ensure!(
            cluster.nodes.iter().any(|node| node.description.hostname == name),
            "invalid --data-node: no node has the host name {name}"
        );
    }
    let (mut stack, mut findings) = translate(&project.document, &project.name, &cluster.nodes, project);
    selinux::drop_unless_admin(s, &mut stack, &cluster, &mut findings).await?;
    // Docker's command takes no service, so its argument is no mistake.
    if !is_docker() {
        let mistaken = namesake::check_service_name(&stack, &cluster, || project.own_name(m));
        findings.refusals.extend(mistaken);
    }
    if !findings.refusals.is_empty() {
        notes.report(&findings)?;
    }
    stack.target = api::retry(async || volumes::target(s, m, &stack.name).await).await?;
    selection::select(&mut stack, list(m, "services")).map_err(|why| anyhow!(why))?;
    ensure!(
        stack.target.only.is_empty() || !on(m, "prune"),
        "--prune needs a deploy of the whole stack: name no service"
    );
    let labels = stack.selected().flat_map(|service| &service.spec.labels);
    routes::require_support(s, labels.map(|(key, value)| (&**key, &**value)).collect()).await?;
    selection::drop_other_notes(&stack, &mut findings);
    findings
        .notes
        .extend(project.implicit_override(m).map(|name| {
            Finding {
                key: name.into(),
                message:
                    "is part of the stack: if it is meant for development, name the files to deploy with -c"
                        .into(),
            }
        }));
    findings
        .notes
        .extend(builds::secrets_in_contexts(project, &stack));
    if !on(m, "allow-unset") {
        let lost = lost_values(project, &stack, &cluster, record);
        findings.refusals.extend(lost.refusals);
        findings.notes.extend(lost.notes);
    }
    // A lost variable can look like another project, and its refusal says more.
    if findings.refusals.is_empty() {
        let other = namesake::check(&stack, &cluster, on(m, "prune"), project.origin(), record);
        findings
            .refusals
            .extend(other.filter(|_| project.has_only_folders_name(m)));
    }
    notes.report(&findings)?;
    let (outbox, findings) = files::attach(s, m, project, &mut stack, &mut cluster).await?;
    notes.report(&findings)?;
    notes.report(&selection::narrow(&mut stack, &cluster))?;
    Ok((stack, cluster, outbox))
}

/// The deployed values that the variables and env files here no longer supply.
fn lost_values(project: &Project, stack: &Stack, cluster: &Cluster, record: &[String]) -> Findings {
    if cluster.services_of(&stack.name).next().is_none() {
        return Findings::default();
    }
    let (document, inputs) = (&project.document, project.inputs.as_ref());
    let mut findings = inputs
        .map(|it| it.check(document, stack, record))
        .unwrap_or_default();
    if findings.refusals.is_empty() {
        let mut names = project.unset.clone();
        names.retain(|name| !inputs.is_some_and(|it| it.is_minor(name)));
        let marked = project.marked(&names).into_iter();
        let marked: Vec<Stack> = marked
            .map(|document| translate(&document, &stack.name, &cluster.nodes, project).0)
            .collect();
        findings
            .refusals
            .extend(unset::check(document, stack, &marked, &names, cluster));
    }
    findings
}

/// Stores the node of each group. The cluster is read again, because a build may have taken long.
async fn reserve(s: &Session, m: &ArgMatches, stack: &Stack, notes: &Notes) -> Result<Reserved> {
    let (cluster, tasks) = tokio::try_join!(
        api::cluster(&s.client),
        api::up_to_date_tasks(&s.client, &stack.name)
    )?;
    let mut plan = plan(stack, &cluster, &tasks, on(m, "prune"));
    refuse_admins_services(s, &mut plan).await?;
    let volumes = volumes::ask(s, m, stack, &mut plan, &cluster, true).await?;
    // The first check has printed the notes.
    plan.findings.notes.clear();
    notes.report(&plan.findings)?;
    Ok(Reserved {
        volumes,
        changes_services: changes_services(&plan),
        logins: logins(s, m, &plan).await?,
    })
}

async fn logins(s: &Session, m: &ArgMatches, plan: &Plan<'_>) -> Result<BTreeMap<String, String>> {
    let mut logins = BTreeMap::new();
    if !on(m, "with-registry-auth") {
        let created = plan.steps.iter().filter(|step| step.action == Action::Create);
        for step in created.filter(|step| step.service.build.is_none() && !on(m, "quiet")) {
            if let Some(registry) = private_registry(step.service.image(), |image| !auth(image).is_empty()) {
                eprintln!(
                    "note: services.{}: the nodes do not get your login for {registry}: if they need it, pass --with-registry-auth",
                    step.service.key
                );
            }
        }
        return Ok(logins);
    }
    let grant = api::identity(&s.client).await?.grant;
    for step in &plan.steps {
        let headers = auth(step.service.image());
        let Some(login) = headers.get(LOGIN_HEADER) else {
            continue;
        };
        if needs_admin(&grant, step).is_some() {
            let key = &step.service.key;
            eprintln!("note: services.{key}: keeps its registry login, because only an admin may change it");
        } else {
            logins.insert(step.spec.name.clone(), login.to_str()?.to_owned());
        }
    }
    Ok(logins)
}

/// The registry of an image that probably needs the user's login. One for Docker Hub says little, since most images there are public.
fn private_registry(image: &str, has_login: impl FnOnce(&str) -> bool) -> Option<String> {
    let registry = registry_of(image);
    (registry != registry_of("") && has_login(image)).then_some(registry)
}

/// The plan, with what will not fit among its findings, and the places of its volumes.
pub async fn check<'a>(
    s: &Session,
    m: &ArgMatches,
    stack: &'a Stack,
    cluster: &'a Cluster,
) -> Result<(Plan<'a>, Vec<PlannedVolume>)> {
    let tasks = api::retry(async || api::up_to_date_tasks(&s.client, &stack.name).await).await?;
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
fn needs_admin(grant: &Grant, step: &Step<'_>) -> Option<String> {
    let old = step.deployed.filter(|_| grant.role != Role::Admin)?;
    host_access(grant, &old.spec).into_iter().next()
}

/// The daemon would refuse one service at a time and only after the builds, or if it is of an earlier release, after other writes.
async fn refuse_admins_services(s: &Session, plan: &mut Plan<'_>) -> Result<()> {
    if !changes_services(plan) {
        return Ok(());
    }
    let me = api::identity(&s.client).await?;
    if me.grant.role == Role::Deployer {
        let written = plan.steps.iter().filter(|step| step.action != Action::Keep);
        let specs = written.map(|step| (&step.spec, step.deployed.map(|old| &old.spec)));
        grants::check(&me.grant, specs).map_err(|denied| {
            let why = denied.for_user(&me.user);
            anyhow!(
                "user {} may not deploy this stack, and nothing was changed: {why}",
                me.user
            )
        })?;
    }
    for step in plan.steps.iter().filter(|step| step.action != Action::Keep) {
        if let Some(setting) = needs_admin(&me.grant, step) {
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

#[cfg(test)]
mod tests {
    use super::private_registry;

    #[test]
    fn only_a_login_outside_docker_hub_suggests_a_private_image() {
        let private = "registry.test/acme/web:1";
        assert_eq!(
            private_registry(private, |_| true).as_deref(),
            Some("registry.test")
        );
        assert_eq!(private_registry(private, |_| false), None);
        assert_eq!(private_registry("acme/web", |_| true), None);
    }
}
