//! `service stop`, `start` and `restart`.

use super::converge::converge;
use crate::app::{Leaf, Session, said};
use crate::commands::parse::*;
use anyhow::{Result, bail, ensure};
use clap::{ArgMatches, Command};
use shoal_api_types::swarm::{Service, ServiceCommand, Task};
use std::time::{Duration, Instant};

/// Beyond a task's grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub fn leaves() -> [Leaf; 3] {
    [
        Leaf {
            path: &["service", "stop"],
            also: &[],
            about: "Stop all tasks of services, and keep their settings and data",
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
                eprintln!("{}", said(&error));
                status = 1;
            }
        }
    }
    Ok(status)
}

pub async fn send(s: &Session, service: &Service, command: ServiceCommand) -> Result<()> {
    let (verb, name) = (command.name(), &service.spec.name);
    match s
        .client
        .post(&format!("/shoal/services/{}/{verb}", service.id))
        .await
    {
        Err(error) if error.status() == Some(404) => {
            bail!("could not {verb} service {name}: it was removed, or a daemon needs an upgrade")
        }
        sent => Ok(sent?),
    }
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
