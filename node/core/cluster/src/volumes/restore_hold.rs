//! Keeps services stopped while a restore switches their data. They carry its plan, so any leader can finish it.

use super::records;
use crate::orchestrator::stopping;
use crate::replacement::version::after_stop;
use crate::task::{by_age, is_on_lost_node, is_over, is_wanted, occupies, was_stopped};
use shoal_api_types::backup::{RestoreHold, RestorePlan, RestoreStep, SourceKind};
use shoal_api_types::swarm::{ModeKind, ServiceCommand};
use shoal_node_core_host::data::host_path;
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{Availability, NodeId, Now, Service, Task, TaskState, Write};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::path::Path;

/// The services that own the step's data, or have it mounted on its old or its new node.
pub fn users(state: &State, step: &RestoreStep) -> BTreeSet<String> {
    let subject = &step.subject;
    let members = subject
        .members
        .iter()
        .filter(|_| subject.kind == SourceKind::Service);
    let mut all: BTreeSet<String> = members.cloned().collect();
    for node in [&step.node_id, &subject.node_id].map(|id| NodeId::from(id.as_str())) {
        for name in step.fill.names.values() {
            let recorded = records::get(state, name, &node)
                .into_iter()
                .flat_map(|copy| records::users(state, copy));
            let mounting = state.tasks_of_node(&node).filter(|task| {
                let mut mounts = task.spec.mounts();
                mounts.any(|mount| {
                    mount.source == *name
                        || host_path(mount).is_some_and(|path| {
                            Path::new(path).starts_with(name)
                                || (!mount.read_only
                                    && !super::is_system_path(path)
                                    && Path::new(name).starts_with(path))
                        })
                })
            });
            all.extend(
                recorded
                    .chain(mounting)
                    .filter(|task| occupies(task))
                    .map(|task| task.service.name.clone()),
            );
        }
    }
    all.retain(|name| state.service_named(name).is_some());
    all
}

/// The services that restores hold.
pub fn held(state: &State) -> impl Iterator<Item = (&Service, &RestoreHold)> {
    state
        .services()
        .iter()
        .filter_map(|service| Some((&**service, service.restoring.as_deref()?)))
}

/// Stops `services` for the plan. It takes the place of an unfinished one if it restores all of that one's data.
pub fn hold(
    state: &State,
    plan: &RestorePlan,
    services: &BTreeSet<String>,
    now: Now,
) -> Result<Vec<Write>, String> {
    let mut replaced = BTreeSet::new();
    for (service, old) in held(state).filter(|(service, _)| services.contains(&service.spec.name)) {
        if !covers(plan, &old.plan) {
            check_free(service).map_err(|why| format!("could not stop {}: {why}", service.spec.name))?;
        }
        replaced.insert(old.plan.id);
    }
    let mut writes = Vec::new();
    for service in state.services().iter() {
        let old = service.restoring.as_deref();
        let is_meant =
            services.contains(&service.spec.name) || old.is_some_and(|old| replaced.contains(&old.plan.id));
        // A plan without steps needs no feature level, so it must also change a field that 0.4.0 knows.
        if !is_meant || (plan.steps.is_empty() && service.stopped) {
            continue;
        }
        check_restart(state, service)?;
        let next = stopping::request(state, service, ServiceCommand::Stop, now);
        let mut next = next.map_err(|why| format!("could not stop {}: {why}", service.spec.name))?;
        next.restoring = Some(Box::new(RestoreHold {
            plan: plan.clone(),
            stays_stopped: old.map_or(service.stopped, |old| old.stays_stopped),
            failure: String::new(),
        }));
        writes.push(update(next));
    }
    Ok(writes)
}

/// A paused node keeps its tasks, but would not start their successors.
fn check_restart(state: &State, service: &Service) -> Result<(), String> {
    let running = state
        .tasks_of_service(&service.id)
        .filter(|task| is_wanted(task) && occupies(task) && !is_on_lost_node(state, task));
    for binding in running.filter_map(|task| super::binding(state, task)) {
        if let [node] = &binding.nodes[..]
            && node.spec.availability == Availability::Pause
        {
            let (name, node) = (&service.spec.name, node.display_name());
            return Err(format!(
                "{name} could not start again, because {node} is paused: run `shoal node update --availability active {node}`, \
                 or stop the service first"
            ));
        }
    }
    Ok(())
}

fn covers(new: &RestorePlan, old: &RestorePlan) -> bool {
    let has = |old: &RestoreStep, name: &String| {
        new.steps.iter().any(|new| {
            new.subject.slot == old.subject.slot
                && new.fill.names.contains_key(name)
                && Path::new(&old.fill.path).starts_with(&new.fill.path)
        })
    };
    !old.steps.is_empty()
        && old
            .steps
            .iter()
            .all(|step| step.fill.names.keys().all(|name| has(step, name)))
}

/// Ends the hold. With `starts`, the services that ran before run again.
pub fn release(state: &State, id: i64, starts: bool) -> Vec<Write> {
    let own = held(state).filter(|(_, hold)| hold.plan.id == id);
    own.map(|(service, hold)| {
        let mut next = Service {
            stopped: hold.stays_stopped || !starts,
            restoring: None,
            ..service.clone()
        };
        // It failed on other data. If it fails on this too, its tasks show that.
        if !next.stopped && !hold.plan.steps.is_empty() && starts_paused_rollback(state, service) {
            (next.update_status, next.on_trial) = (None, false);
        }
        update(next)
    })
    .collect()
}

/// Whether its rollback has paused, and all replicas will start in that rollback's version.
fn starts_paused_rollback(state: &State, service: &Service) -> bool {
    let status = service.update_status.as_ref();
    status.is_some_and(|status| status.state == UpdateState::RollbackPaused)
        && state
            .tasks_of_service(&service.id)
            .all(|task| after_stop(state, service, task).is_none())
}

/// Records why the plan could not be finished.
pub fn fail(state: &State, id: i64, why: &str) -> Vec<Write> {
    let failure = format!("{why:.2000}");
    let own = held(state)
        .filter(|(_, hold)| hold.plan.id == id && !hold.plan.steps.is_empty() && hold.failure != failure);
    own.map(|(service, hold)| {
        let hold = RestoreHold {
            failure: failure.clone(),
            ..hold.clone()
        };
        update(Service {
            restoring: Some(Box::new(hold)),
            ..service.clone()
        })
    })
    .collect()
}

/// Refuses a change of a held service, which could start it on data that is half restored.
pub fn check_free(service: &Service) -> Result<(), String> {
    match service.restoring.as_deref().map(|hold| &hold.plan) {
        None => Ok(()),
        Some(plan) if plan.steps.is_empty() => {
            Err("it is stopped for `shoal volume backup --stop`: wait until that has ended".into())
        }
        Some(plan) => Err(format!(
            "it is stopped for a restore: wait for that, repeat it with `{}`, or give it up with `shoal data restore {} --cancel`",
            plan.command, plan.name
        )),
    }
}

/// Refuses to make another copy of the data current while a restore is switching it.
pub(crate) fn check_data(state: &State, name: &str) -> Result<(), String> {
    let has = |step: &RestoreStep| step.fill.names.contains_key(name);
    let found = held(state).find(|(_, hold)| hold.plan.steps.iter().any(has));
    found.map_or(Ok(()), |(service, _)| check_free(service))
}

/// A held service that still has a task on a reachable node.
pub fn still_running(state: &State, id: i64) -> Option<&str> {
    let mut own = held(state)
        .filter(|(_, hold)| hold.plan.id == id)
        .map(|(service, _)| service);
    let running = own.find(|service| {
        state
            .tasks_of_service(&service.id)
            .any(|task| occupies(task) && !is_on_lost_node(state, task))
    });
    running.map(|service| service.spec.name.as_str())
}

/// Whether the service should run, and has yet to start all its replicas.
pub fn is_starting(state: &State, service: &Service) -> bool {
    let tasks = || state.tasks_of_service(&service.id).filter(|task| is_wanted(task));
    // A replica that is not restarted may have done its work long ago.
    let has_finished = |task: &Task| {
        task.status.state == TaskState::Complete
            && !was_stopped(task)
            && state
                .tasks_of_slot(&service.id, task.slot)
                .all(|other| by_age(other, task).is_le())
    };
    let started = state.tasks_of_service(&service.id).filter(|task| {
        (is_wanted(task) && matches!(task.status.state, TaskState::Running | TaskState::Complete))
            || has_finished(task)
    });
    match service.spec.mode.kind() {
        _ if service.stopped || service.spec.mode.is_job() => false,
        ModeKind::Replicated { replicas } => (started.count() as u64) < replicas,
        _ => tasks().any(|task| !is_over(task) && task.status.state != TaskState::Running),
    }
}

fn update(service: Service) -> Write {
    Write::Update {
        touched: service.meta.touched,
        object: service.into(),
    }
}
