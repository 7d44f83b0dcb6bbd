//! `stack rollback`.

use super::lock::Lock;
use super::{api, project, stopping, volumes, watch};
use crate::leaf::Session;
use crate::parse::{list, on};
use anyhow::{Context, Result, ensure};
use clap::ArgMatches;
use http::HeaderMap;
use shoal_api_types::swarm::{Service, ServiceCommand, VolumePlan, VolumePlanRequest};
use shoal_node_core_compose::progress::Watched;
use shoal_node_core_compose::undo::{self, Undo};

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let stack = project::stack_name(m)?;
    let lock = Lock::take(s, m, &stack, "rollback").await?;
    lock.during(roll_back(s, m, &stack, &lock)).await
}

async fn roll_back(s: &Session, m: &ArgMatches, stack: &str, lock: &Lock) -> Result<u8> {
    let services = api::retry(async || api::services(s, stack).await).await?;
    let services: Vec<&Service> = services.iter().collect();
    let (undos, findings) = undo::plan(&services);
    findings.notes.iter().for_each(|note| eprintln!("note: {note}"));
    let mut refusals: Vec<String> = findings.refusals.iter().map(ToString::to_string).collect();
    let leave_data = list(m, "leave-data");
    let planned = api::retry(async || plan_volumes(s, stack, &services, &undos, &leave_data).await).await?;
    refusals.extend(
        planned
            .refusals
            .iter()
            .map(|refusal| format!("{}: {}", refusal.service, refusal.message)),
    );
    ensure!(
        refusals.is_empty(),
        "stack {stack} cannot be rolled back, and nothing was changed:\n  {}",
        refusals.join("\n  ")
    );
    ensure!(
        !undos.is_empty(),
        "stack {stack} has nothing to roll back: only the last deploy can be undone, once"
    );
    let names = || undos.iter().map(|undo| &undo.spec.name);
    watch::until_jobs_end(s, m, stack, &names().cloned().collect()).await?;
    lock.confirm().await?;
    for volume in &planned.volumes {
        println!("{}", shoal_node_core_compose::volumes::line(volume, false));
    }
    for undo in &undos {
        let sent = api::retry(async || write(s, undo, &leave_data).await).await;
        sent.with_context(|| format!("could not roll back {}", undo.spec.name))?;
        println!("Rolling back {}", undo.spec.name);
    }
    // A rollback starts a stopped service, which needs the rest of its stack.
    let was_stopped = undos.iter().any(|undo| undo.service.stopped);
    let rest = services
        .iter()
        .filter(|service| was_stopped && service.stopped && names().all(|name| *name != service.spec.name));
    let started = stopping::start(s, rest.copied().cloned().collect(), ServiceCommand::Start).await?;
    if !on(m, "detach") {
        let watched = undos
            .iter()
            .map(|undo| Watched::new(&undo.spec.name, !undo.is_previous()));
        watch::until_ready(s, m, stack, watched.chain(started).collect(), false).await?;
        super::files::print_warnings(s, stack).await;
        println!("Stack {stack} is rolled back");
    }
    Ok(0)
}

/// The data of the earlier versions. An operator may not ask; the daemon then judges each write.
async fn plan_volumes(
    s: &Session,
    stack: &str,
    services: &[&Service],
    undos: &[Undo<'_>],
    leave_data: &[String],
) -> Result<VolumePlan> {
    let specs = undo::resulting(services, undos).into_iter();
    let request = VolumePlanRequest {
        services: specs.map(|spec| api::confirmed(spec, leave_data)).collect(),
        ..VolumePlanRequest::default()
    };
    let mut plan = match volumes::send(s, stack, &request).await {
        Err(error) if api::is_unavailable(&error) => VolumePlan::default(),
        planned => planned?,
    };
    let is_undone = |service: &String| undos.iter().any(|undo| undo.spec.name == *service);
    plan.refusals.retain(|refusal| is_undone(&refusal.service));
    plan.volumes
        .retain(|volume| volume.services.iter().any(is_undone));
    Ok(plan)
}

async fn write(s: &Session, undo: &Undo<'_>, leave_data: &[String]) -> Result<()> {
    let current: Service = s.client.get(&format!("/services/{}", undo.service.id)).await?;
    match undo.is_previous() {
        _ if current.spec != undo.service.spec => Ok(()),
        true => api::roll_back(s, &current, leave_data).await,
        false => {
            api::write(
                s,
                Some(&current),
                &api::confirmed(&undo.spec, leave_data),
                HeaderMap::new(),
            )
            .await
        }
    }
}
