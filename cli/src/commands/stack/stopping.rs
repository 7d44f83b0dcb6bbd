//! `stack stop`, `start` and `restart`.

use super::console::Console;
use super::lock::Lock;
use super::{api, project};
use crate::commands::service::stopping::{send, until_stopped};
use crate::exit::error_message;
use crate::leaf::Session;
use crate::parse::on;
use anyhow::Result;
use clap::ArgMatches;
use shoal_api_types::swarm::{Service, ServiceCommand};
use shoal_node_core_compose::progress::Watched;
use shoal_node_core_compose::waves;
use shoal_node_core_schedule::cron;

pub async fn run(s: &Session, m: &ArgMatches, command: ServiceCommand) -> Result<u8> {
    let stack = project::stack_name(m)?;
    let lock = Lock::take(s, m, &stack, command.name()).await?;
    lock.during(async {
        let mut services = api::retry(async || api::services(s, &stack).await).await?;
        if command == ServiceCommand::Stop {
            return Ok(stop(s, m, services).await);
        }
        if command == ServiceCommand::Restart && !services.iter().all(|service| service.stopped) {
            // Somebody has suspended these schedules on their own.
            for job in services.extract_if(.., |job| job.stopped && cron::is_scheduled(&job.spec)) {
                println!("{} stays stopped", job.spec.name);
            }
        }
        let watched = start(s, services, command).await?;
        if !on(m, "detach") {
            Console::new(s, &stack, false)
                .applier(m)
                .until_ready(watched)
                .await?;
            println!("Stack {stack} is running");
        }
        Ok(0)
    })
    .await
}

/// Dependents first. A failure does not keep the other services running.
async fn stop(s: &Session, m: &ArgMatches, services: Vec<Service>) -> u8 {
    let mut status = 0;
    for wave in waves(services) {
        let stops = wave.iter().map(async |service| {
            api::retry(async || send(s, service, ServiceCommand::Stop).await).await?;
            println!("Stopping {}", service.spec.name);
            match on(m, "detach") {
                true => Ok(()),
                false => api::retry(async || until_stopped(s, service).await).await,
            }
        });
        for error in futures_util::future::join_all(stops)
            .await
            .into_iter()
            .filter_map(Result::err)
        {
            eprintln!("{}", error_message(&error));
            status = 1;
        }
    }
    status
}

/// Dependencies first, so that the leader holds their dependents back.
async fn start(s: &Session, services: Vec<Service>, command: ServiceCommand) -> Result<Vec<Watched>> {
    let mut watched = Vec::new();
    for service in waves(services).iter().rev().flatten() {
        let name = &service.spec.name;
        let restarts = command == ServiceCommand::Restart && !service.stopped && !service.spec.mode.is_job();
        if restarts || service.stopped {
            api::retry(async || send(s, service, command).await).await?;
            println!("{} {name}", if restarts { "Restarting" } else { "Starting" });
        }
        // A rollback from before the stop is no failure of the start.
        let went_back = service
            .update_status
            .as_ref()
            .is_some_and(|status| status.state.starts_with("rollback"));
        watched.push(Watched::new(name, (restarts || service.stopped) && !went_back));
    }
    Ok(watched)
}
