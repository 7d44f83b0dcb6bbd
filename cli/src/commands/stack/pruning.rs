//! The removals of `stack deploy --prune`.

use super::{api, changes, manage};
use crate::commands::service::stopping;
use crate::exit::error_message;
use crate::leaf::Session;
use crate::parse::on;
use anyhow::{Context, Result};
use clap::ArgMatches;
use http::HeaderMap;
use shoal_api_client::Error;
use shoal_api_types::swarm::{Node, Service, ServiceCommand, Task};

/// Makes room for a successor. The services still exist while their tasks stop, so an interrupted deploy has removed nothing.
pub async fn make_room(
    s: &Session,
    m: &ArgMatches,
    stack: &str,
    services: &[&Service],
    nodes: &[Node],
) -> Result<()> {
    let writers = services
        .iter()
        .filter(|old| old.spec.task_template.mounts().next().is_some());
    let (mut stopped, mut running) = (Vec::new(), Vec::new());
    for old in writers {
        // Earlier releases cannot stop a service.
        match stopping::send(s, old, ServiceCommand::Stop).await {
            Ok(()) => stopped.push(&old.id),
            Err(_) => running.push(&old.id),
        }
    }
    let wait = async |ids: &[&String]| {
        if ids.is_empty() {
            return;
        }
        let can_stop = |task: &Task| {
            ids.contains(&&task.service_id)
                && nodes
                    .iter()
                    .any(|node| node.id == task.node_id && node.status.state != "down")
        };
        // The leader keeps the successor waiting for local data in any case.
        if let Err(error) = manage::await_stopped(s, stack, can_stop).await {
            eprintln!("warning: {}", error_message(&error));
        }
    };
    wait(&stopped).await;
    remove(s, m, services).await?;
    wait(&running).await;
    Ok(())
}

pub async fn remove(s: &Session, m: &ArgMatches, services: &[&Service]) -> Result<()> {
    for service in services {
        let removed = s.client.delete(&format!("/services/{}", service.id)).await;
        removed.with_context(|| format!("could not remove the service {}", service.spec.name))?;
        if !on(m, "quiet") {
            println!("{}", changes::removed("service", &service.spec.name));
        }
    }
    Ok(())
}

/// Creates the services again if the daemon has refused their successor. After any other failure, that may exist.
pub async fn undo(s: &Session, services: &[&Service], failure: &anyhow::Error) {
    let status = failure.downcast_ref::<Error>().and_then(Error::status);
    if !matches!(status, Some(400 | 403 | 404 | 501)) {
        return;
    }
    for old in services
        .iter()
        .filter(|old| !old.stopped && !old.spec.mode.is_job())
    {
        let name = &old.spec.name;
        match api::write(s, None, &old.spec, HeaderMap::new()).await {
            Ok(()) => eprintln!("note: {name} was created again, because its successor was refused"),
            Err(error) => eprintln!(
                "warning: could not create {name} again: {}",
                error_message(&error)
            ),
        }
    }
}
