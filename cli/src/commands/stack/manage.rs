//! `stack ls`, `ps`, `services` and `rm`, which find a stack by its label, whichever tool deployed it.

use super::console::painted;
use super::lock::Lock;
use super::{api, deletion, project, revisions};
use crate::commands::service::{ls, tasks};
use crate::exit::error_message;
use crate::format::{Column, lists};
use crate::json::JsonExt;
use crate::leaf::Session;
use crate::parse::{list, on};
use crate::stand_in::is_docker;
use anyhow::{Context, Result, ensure};
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_types::access::Role;
use shoal_api_types::swarm::Service;
use shoal_node_core_compose::STACK_LABEL;
use shoal_node_stacks::api::await_stopped;
use shoal_node_stacks::changes;
use std::collections::BTreeMap;

pub async fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    let services: Vec<Service> = s.client.get("/services?status=true").await?;
    let mut stacks: BTreeMap<&String, Vec<&Service>> = BTreeMap::new();
    for service in &services {
        if let Some(stack) = service.spec.labels.get(STACK_LABEL) {
            stacks.entry(stack).or_default().push(service);
        }
    }
    let row = |(name, services): (&String, Vec<&Service>)| {
        let counts = services
            .iter()
            .filter(|service| !service.spec.mode.is_job())
            .filter_map(|service| service.service_status.as_ref());
        let (running, desired) = counts.fold((0, 0), |sum, status| {
            (sum.0 + status.running_tasks, sum.1 + status.desired_tasks)
        });
        let updates = services.iter().filter_map(|service| {
            let status = service
                .update_status
                .as_ref()
                .filter(|status| status.state != "completed")?;
            Some(format!(
                "{}: {}",
                service.spec.name,
                status.state.replace('_', " ")
            ))
        });
        json!({"Name": name, "Services": services.len().to_string(), "Replicas": format!("{running}/{desired}"), "Updates": updates.collect::<Vec<_>>().join(", ")})
    };
    let columns = [
        Column("NAME", "Name"),
        Column("SERVICES", "Services"),
        Column("REPLICAS", "Replicas"),
        Column("UPDATES", "Updates"),
    ];
    lists::STACKS.show(m, &columns, stacks.into_iter().map(row).collect())
}

pub async fn ps(s: &Session, m: &ArgMatches) -> Result<u8> {
    let stack = project::stack_name(m)?;
    let wanted = [list(m, "filter"), vec![api::filter(&stack)]].concat();
    if is_docker() {
        // Scripts repeat this command until it fails, to wait for the tasks of a removed stack.
        let found: Vec<Json> = s.client.get(&crate::parse::filtered("/tasks", &wanted)?).await?;
        ensure!(!found.is_empty(), "nothing found in stack: {stack}");
    } else {
        api::services(s, &stack).await?;
    }
    tasks::print(s, m, &wanted).await
}

pub async fn services(s: &Session, m: &ArgMatches) -> Result<u8> {
    let stack = project::stack_name(m)?;
    if is_docker()
        && !stack.is_empty()
        && api::objects::<Json>(&s.client, "/services", &stack)
            .await?
            .is_empty()
    {
        eprintln!("Nothing found in stack: {stack}");
        return Ok(0);
    }
    api::services(s, &stack).await?;
    ls::print(s, m, &[api::filter(&stack)]).await
}

pub async fn rm(s: &Session, m: &ArgMatches) -> Result<u8> {
    // An operator may take the lock, and would wait for it only to be refused each object.
    let role = api::retry(async || shoal_node_stacks::api::role(&s.client).await).await?;
    ensure!(
        role >= Role::Deployer,
        "the role {role} is not allowed to remove a stack: it needs the deployer role"
    );
    let mut status = 0;
    for stack in list(m, "names") {
        ensure!(!stack.trim().is_empty(), "the stack's name is empty");
        let lock = Lock::take(s, m, &stack, "rm").await?;
        status |= lock.during(remove_stack(s, m, &stack)).await?;
    }
    Ok(status)
}

async fn remove_stack(s: &Session, m: &ArgMatches, stack: &str) -> Result<u8> {
    let chosen = match on(m, "volumes") {
        true => deletion::choose(s, m, stack).await?,
        false => deletion::Chosen::default(),
    };
    let volumes = &chosen.volumes;
    revisions::remove(s, stack).await?;
    let (mut status, mut found) = (0, !volumes.is_empty());
    for kind in ["service", "secret", "config", "network"] {
        let list = async || match kind {
            "network" => {
                let networks = api::networks(&s.client, Some(stack)).await?;
                Ok(networks
                    .iter()
                    .map(|network| serde_json::json!(network))
                    .collect())
            }
            _ => api::objects(&s.client, &format!("/{kind}s"), stack).await,
        };
        let objects: Vec<Json> = api::retry(list).await?;
        found |= !objects.is_empty();
        for object in objects {
            if let Err(error) = api::retry(async || remove(s, kind, &object).await).await {
                eprintln!("{}", error_message(&error));
                status = 1;
            }
        }
    }
    if !found {
        eprintln!("nothing found in stack: {stack}");
    }
    if status != 0 {
        ensure!(
            volumes.is_empty(),
            "no volume was deleted, because stack {stack} is not fully removed"
        );
        return Ok(status);
    }
    if !on(m, "detach") || !volumes.is_empty() {
        await_stopped(&s.client, stack, |text| eprintln!("{text}"), |_| true).await?;
    }
    deletion::delete(s, stack, &chosen).await
}

async fn remove(s: &Session, kind: &str, object: &Json) -> Result<()> {
    let (id, name) = match kind {
        "network" => (object["Id"].text(), object["Name"].text()),
        _ => (object["ID"].text(), object["Spec"]["Name"].text()),
    };
    match s.client.delete(&format!("/{kind}s/{id}")).await {
        Err(error) if error.status() == Some(404) => {}
        result => result.with_context(|| format!("could not remove the {kind} {name}"))?,
    }
    println!("{}", painted(&changes::removed(kind, name)));
    Ok(())
}
