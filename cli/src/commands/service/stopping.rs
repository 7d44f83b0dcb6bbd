//! `service stop`, `start` and `restart`.

use super::converge::converge;
use crate::exit::error_message;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Result, bail, ensure};
use clap::{ArgMatches, Command};
use shoal_api_client::Error;
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::labels::{Affinity, COMPOSE, ServiceOptions};
use shoal_api_types::swarm::{Service, ServiceCommand, Task};
use std::time::{Duration, Instant};

/// Beyond a task's grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const INSPECT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub fn leaves() -> [Leaf; 3] {
    [
        Leaf {
            path: &["service", "stop"],
            also: &[],
            about: "Stop all tasks of services, and keep their settings and named volumes",
            args,
            run: |s, m| Box::pin(run(s, m, ServiceCommand::Stop)),
        },
        Leaf {
            path: &["service", "start"],
            also: &[],
            about: "Start stopped services with their replica counts",
            args,
            run: |s, m| Box::pin(run(s, m, ServiceCommand::Start)),
        },
        Leaf {
            path: &["service", "restart"],
            also: &[],
            about: "Replace the tasks of services in turn, with the same image",
            args,
            run: |s, m| Box::pin(run(s, m, ServiceCommand::Restart)),
        },
    ]
}

fn args(command: Command) -> Command {
    names(command, "SERVICE").arg(switch("detach", "Return without waiting for the tasks").short('d'))
}

async fn run(s: &Session, m: &ArgMatches, command: ServiceCommand) -> Result<u8> {
    // All are sent first, because one may depend on another.
    let mut sent = Vec::new();
    for name in list(m, "names") {
        let request = async {
            let service: Service = s.client.get(&format!("/services/{name}")).await?;
            ensure!(
                command != ServiceCommand::Restart || service.stopped || !service.spec.mode.is_job(),
                "{name} is a job: `shoal service run {name}` runs it again"
            );
            send(s, &service, command).await.map(|()| service)
        };
        sent.push(request.await);
    }
    let mut status = 0;
    for service in sent {
        let wait = async {
            let service = service?;
            match command {
                _ if on(m, "detach") => {}
                ServiceCommand::Stop => until_stopped(s, &service).await?,
                _ => {
                    converge(
                        s,
                        &service.id,
                        true,
                        command == ServiceCommand::Start || service.stopped,
                    )
                    .await?
                }
            }
            anyhow::Ok(service.spec.name)
        };
        match wait.await {
            Ok(name) => println!("{name}"),
            Err(error) => {
                eprintln!("{}", error_message(&error));
                status = 1;
            }
        }
    }
    Ok(status)
}

pub async fn send(s: &Session, service: &Service, command: ServiceCommand) -> Result<()> {
    let (verb, name) = (command.name(), &service.spec.name);
    let warning = volume_warning(s, service, command).await;
    match s
        .client
        .post(&format!("/shoal/services/{}/{verb}", service.id))
        .await
    {
        Err(error) if error.status() == Some(404) => {
            bail!("could not {verb} service {name}: it was removed, or a daemon needs an upgrade")
        }
        // As text, so that no caller repeats it: the service would restart twice.
        Err(error @ (Error::Http(_) | Error::Io(_))) if command == ServiceCommand::Restart => {
            bail!("could not confirm the restart of service {name}: {error}")
        }
        sent => sent?,
    }
    if let Some(warning) = warning {
        eprintln!("WARNING: {warning}");
    }
    Ok(())
}

/// The next tasks of a service without the label `shoal.compose` get new anonymous volumes.
async fn volume_warning(s: &Session, service: &Service, command: ServiceCommand) -> Option<String> {
    let (name, options) = (&service.spec.name, ServiceOptions::of(&service.spec.labels));
    let is_stateless = options.affinity == Affinity::None || service.spec.mode.is_job();
    if command == ServiceCommand::Start || service.stopped || options.compose || is_stateless {
        return None;
    }
    let found = match tokio::time::timeout(INSPECT_TIMEOUT, anonymous_mounts(s, service)).await {
        Ok(Ok(paths)) if paths.is_empty() => return None,
        Ok(Ok(paths)) => format!("has anonymous volumes ({})", paths.join(", ")),
        _ => "may have anonymous volumes".into(),
    };
    let advice = match command {
        ServiceCommand::Stop => format!(
            "To continue with it, start the service by `shoal service update --label-add {COMPOSE}=true {name}`"
        ),
        _ => "`shoal cp` copies it out until their tasks leave the history".into(),
    };
    Some(format!(
        "{name} {found}, and its next tasks get new ones. The data stays in the stopped containers. {advice}"
    ))
}

/// Only a container shows the volumes that its image declares.
async fn anonymous_mounts(s: &Session, service: &Service) -> Result<Vec<String>> {
    let path = filtered("/tasks", &[format!("service={}", service.id)])?;
    let mut tasks: Vec<Task> = s.client.get(&path).await?;
    tasks.retain(|task| task.status.state == "running");
    let Some(status) = tasks.into_iter().find_map(|task| task.status.container_status) else {
        return Ok(Vec::new());
    };
    let container: ContainerInspect = s
        .client
        .get(&format!("/containers/{}/json", status.container_id))
        .await?;
    let is_anonymous = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mounts = container.mounts.iter().filter(|mount| is_anonymous(&mount.name));
    Ok(mounts.map(|mount| mount.destination.clone()).collect())
}

pub async fn until_stopped(s: &Session, service: &Service) -> Result<()> {
    let path = filtered("/tasks", &[format!("service={}", service.id)])?;
    let container = service.spec.task_template.container_spec.as_ref();
    let grace = container
        .and_then(|container| container.stop_grace_period)
        .unwrap_or(0);
    let (began, timeout) = (
        Instant::now(),
        STOP_TIMEOUT + Duration::from_nanos(grace.unsigned_abs()),
    );
    let has_ended = |task: &Task| {
        ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"]
            .contains(&task.status.state.as_str())
    };
    while !s.client.get::<Vec<Task>>(&path).await?.iter().all(has_ended) {
        ensure!(
            began.elapsed() < timeout,
            "a task of {} has not stopped: its node may be down, and stops it when it returns",
            service.spec.name
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
