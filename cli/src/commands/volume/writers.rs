//! Stops the services that write to a volume for the length of its backup.

use crate::commands::stack::api::{POLL_INTERVAL, retry};
use crate::exit::{Exit, error_message, interruption};
use crate::json::JsonExt;
use crate::leaf::Session;
use crate::parse::filtered;
use anyhow::{Context, Result, ensure};
use futures_util::StreamExt;
use http::{HeaderMap, Method};
use serde_json::Value as Json;
use shoal_api_client::Body;
use shoal_api_types::swarm::{ModeKind, Service, Task};
use std::collections::BTreeSet;
use std::future::ready;
use std::time::{Duration, Instant};

/// How long a task may take beyond its grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const SERVICE_LABEL: &str = "com.docker.swarm.service.id";

/// Runs `work` while the leader keeps the writers stopped. It starts them when this command ends, in whatever way. `node` is
/// empty for the connected one.
pub async fn stopped(
    s: &Session,
    node: &str,
    volume: &str,
    work: impl AsyncFn() -> Result<u8>,
) -> Result<u8> {
    let writers = writers(s, node, volume).await?;
    if writers.is_empty() {
        return interruptible(work()).await;
    }
    let names: Vec<&str> = writers
        .iter()
        .map(|(service, _)| service.spec.name.as_str())
        .collect();
    let (body, names) = (Body::json(&names)?, names.join(", "));
    let work = once_stopped(s, &writers, volume, work);
    let heartbeats = match s
        .client
        .lines::<Json>(Method::POST, "/shoal/data/suspend", body, HeaderMap::new())
        .await
    {
        Err(error) if matches!(error.status(), Some(404 | 501)) => {
            return scaled_down(s, &writers, work).await;
        }
        response => response.with_context(|| format!("could not stop {names}"))?,
    };
    eprintln!("stopping {names}");
    // If the connection ends early, the volume's node fails the backup as soon as a writer starts.
    let connection = shoal_node_spawn::spawn(heartbeats.take_while(|line| ready(line.is_ok())).count());
    let mut result = interruptible(work).await;
    connection.abort();
    for (service, _) in &writers {
        let name = &service.spec.name;
        match await_release(s, service).await {
            Ok(()) => eprintln!("starting {name} again"),
            Err(error) => {
                eprintln!(
                    "could not confirm that {name} starts again: {}; see `shoal service explain {name}`",
                    error_message(&error)
                );
                result = result.map(|_| 1);
            }
        }
    }
    result
}

async fn interruptible(work: impl Future<Output = Result<u8>>) -> Result<u8> {
    tokio::select! {
        biased;
        status = interruption() => Err(Exit(status, "the backup was interrupted".into()).into()),
        result = work => result,
    }
}

async fn once_stopped(
    s: &Session,
    writers: &[(Service, u64)],
    volume: &str,
    work: impl AsyncFn() -> Result<u8>,
) -> Result<u8> {
    for (service, _) in writers {
        await_stopped(s, service).await?;
    }
    // The managers may drop a task before its node has stopped the container.
    let since = Instant::now();
    loop {
        let result = work().await;
        let is_stopping = |(service, _): &(Service, u64)| {
            since.elapsed() < stop_timeout(service)
                && result
                    .as_ref()
                    .is_err_and(|error| is_refused_for(error, volume, service))
        };
        if !writers.iter().any(is_stopping) {
            return result;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn await_release(s: &Session, service: &Service) -> Result<()> {
    let (path, deadline) = (format!("/services/{}", service.id), Instant::now() + STOP_TIMEOUT);
    while retry(async || Ok(s.client.get::<Service>(&path).await?))
        .await?
        .stopped
    {
        ensure!(Instant::now() < deadline, "it is still stopped");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// For managers before 0.5.0: scales the writers to 0, runs `work`, and scales them back, also after a failure or Ctrl-C.
async fn scaled_down(
    s: &Session,
    writers: &[(Service, u64)],
    work: impl Future<Output = Result<u8>>,
) -> Result<u8> {
    for (service, replicas) in writers {
        check_slots(s, service, *replicas).await?;
    }
    let mut begun = 0;
    let stop_and_work = async {
        for (service, replicas) in writers {
            let name = &service.spec.name;
            eprintln!(
                "stopping {name}; if this command is killed, run `shoal service scale {name}={replicas}`"
            );
            begun += 1;
            scale(s, &service.id, *replicas, 0)
                .await
                .with_context(|| format!("could not stop {name}"))?;
        }
        work.await
    };
    let mut result = interruptible(stop_and_work).await;
    for (service, replicas) in &writers[..begun] {
        let name = &service.spec.name;
        match scale(s, &service.id, 0, *replicas).await {
            Ok(()) => eprintln!("starting {name} again"),
            Err(error) => {
                eprintln!(
                    "could not start {name} again: {}; run `shoal service scale {name}={replicas}`",
                    error_message(&error)
                );
                result = result.map(|_| 1);
            }
        }
    }
    result
}

/// The services with a container that can write to the volume, also between two restarts, each with its count of replicas.
async fn writers(s: &Session, node: &str, volume: &str) -> Result<Vec<(Service, u64)>> {
    let mut filters = vec![format!("volume={volume}"), format!("label={SERVICE_LABEL}")];
    filters.extend((!node.is_empty()).then(|| format!("node={node}")));
    let containers: Vec<Json> = s
        .client
        .get(&filtered("/containers/json?all=1", &filters)?)
        .await?;
    let writes = |container: &&Json| {
        container["Mounts"]
            .items()
            .any(|mount| mount["Name"] == volume && mount["RW"] == true)
    };
    let containers: Vec<&Json> = containers.iter().filter(writes).collect();
    let mut writers = Vec::new();
    for service in s.client.get::<Vec<Service>>("/services").await? {
        let mut own = containers
            .iter()
            .filter(|container| container["Labels"][SERVICE_LABEL] == service.id);
        let name = &service.spec.name;
        match service.spec.mode.kind() {
            _ if service.stopped => {}
            ModeKind::Replicated { replicas: 0 } => {}
            ModeKind::Replicated { replicas } => {
                if own.any(|container| is_current(container, &service, volume)) {
                    writers.push((service, replicas));
                }
            }
            _ => ensure!(
                own.all(|container| container["State"] != "running"),
                "{name} writes to volume {volume}, and --stop does not stop a job or a global service: wait for it, stop it with `shoal service stop`, or use --live"
            ),
        }
    }
    Ok(writers)
}

/// An ended container may be of a version that mounted other volumes.
fn is_current(container: &Json, service: &Service, volume: &str) -> bool {
    container["State"] != "exited"
        || service
            .spec
            .task_template
            .mounts()
            .any(|mount| mount.source == volume)
}

/// Scaling up numbers the replicas from 1, so others would come back without the volumes that are named after their slots.
async fn check_slots(s: &Session, service: &Service, replicas: u64) -> Result<()> {
    let tasks = tasks(s, service).await?;
    let slots: BTreeSet<i64> = tasks
        .iter()
        .filter(|task| task.desired_state == "running")
        .map(|task| task.slot)
        .collect();
    let is_shared = service
        .spec
        .task_template
        .mounts()
        .all(|mount| !mount.source.is_empty() && !mount.source.contains(".Slot"));
    ensure!(
        is_shared || slots.last().is_none_or(|last| last.unsigned_abs() <= replicas),
        "the replicas of {} would get other numbers, and so other volumes, after scaling to 0: pause its container for the backup instead",
        service.spec.name
    );
    Ok(())
}

async fn tasks(s: &Session, service: &Service) -> Result<Vec<Task>> {
    let path = filtered("/tasks", &[format!("service={}", service.id)])?;
    retry(async || Ok(s.client.get(&path).await?)).await
}

/// Leaves another count than `from` alone. The service keeps its previous spec, so that a rollback does not stop it.
async fn scale(s: &Session, id: &str, from: u64, to: u64) -> Result<()> {
    retry(async || {
        let mut service: Service = s.client.get(&format!("/services/{id}")).await?;
        if service.spec.mode.kind() != (ModeKind::Replicated { replicas: from }) {
            return Ok(());
        }
        service.spec.mode.replicated.get_or_insert_default().replicas = Some(to);
        let path = format!(
            "/services/{id}/update?version={}&keepPrevious=1",
            service.meta.version.index
        );
        Ok(s.client.post_json(&path, &service.spec).await?)
    })
    .await
}

/// Whether a task of the service kept the backup from starting. One that broke off has written output, and cannot be repeated.
fn is_refused_for(error: &anyhow::Error, volume: &str, service: &Service) -> bool {
    let refusal = format!(
        "volume {volume} is in use by the running container {}.",
        service.spec.name
    );
    let message = error.to_string();
    message.contains(&refusal) && !message.contains(" is incomplete: ")
}

fn stop_timeout(service: &Service) -> Duration {
    let container = service.spec.task_template.container_spec.as_ref();
    let grace = container
        .and_then(|container| container.stop_grace_period)
        .unwrap_or(0);
    STOP_TIMEOUT + Duration::from_nanos(grace.unsigned_abs())
}

async fn await_stopped(s: &Session, service: &Service) -> Result<()> {
    let deadline = Instant::now() + stop_timeout(service);
    let is_live = |task: &Task| {
        matches!(
            task.status.state.as_str(),
            "preparing" | "ready" | "starting" | "running"
        )
    };
    while tasks(s, service).await?.iter().any(is_live) {
        ensure!(
            Instant::now() < deadline,
            "{} has not stopped: one of its nodes may be down",
            service.spec.name
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
