//! The routes that the applier calls, over the simulated plane. They use the manager's conversions and rules, without its I/O.

use serde_json::{Value, json};
use shoal_api_types::decode;
use shoal_api_types::network::NetworkCreateRequest;
use shoal_api_types::swarm::{self as api, ServiceCommand, VolumePlan, VolumePlanRequest};
use shoal_node_core_cluster::data::protection;
use shoal_node_core_cluster::images::is_exact;
use shoal_node_core_cluster::orchestrator::{depends, is_dirty, runs};
use shoal_node_core_cluster::status::counts;
use shoal_node_core_cluster::volumes::{self, Guard, records, survey};
use shoal_node_core_cluster::{explain_at, keep_working_spec};
use shoal_node_manager::{convert, rollback_status, runs_anew};
use shoal_raft_objects::{
    Now, ResolvedImage, Service, ServiceId, ServiceImage, ServiceSpec, Task, VolumeQuery, Write, image_of,
};
use shoal_tests_sim::plane::world::World;
use std::sync::Arc;

/// The status and the message.
pub type Refusal = (u16, String);

fn invalid(why: impl ToString) -> Refusal {
    (400, why.to_string())
}

fn now(world: &World) -> Now {
    Now {
        clock: world.now,
        wall: world.now,
    }
}

pub fn store(world: &mut World, writes: Vec<Write>) {
    if !writes.is_empty() {
        world.must(writes);
    }
}

/// The cluster has one stack, so no filter by label is needed.
pub fn respond(world: &mut World, method: &str, target: &str, body: &[u8]) -> Result<String, Refusal> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let parts: Vec<&str> = path.split('/').skip(1).collect();
    let state = &world.state.clone();
    let find = |id: &str| -> Result<_, Refusal> {
        let service = state.service(&ServiceId::from(id)).or(state.service_named(id));
        service.ok_or((404, format!("service {id} not found")))
    };
    // `json!` would copy the lists.
    macro_rules! text {
        ($value:expr) => {
            Ok(serde_json::to_string(&$value).unwrap())
        };
    }
    match (method, &parts[..]) {
        ("GET", ["nodes"]) => {
            let shown = state.nodes().iter();
            text!(Vec::from_iter(shown.map(|it| convert::node::node(
                it,
                None,
                now(world)
            ))))
        }
        ("GET", ["networks"]) => {
            text!(Vec::from_iter(
                state.networks().iter().map(|it| convert::network::network(it))
            ))
        }
        ("GET", ["secrets" | "configs"]) => Ok("[]".into()),
        ("GET", ["services"]) => {
            let status = |it: &Service| query.contains("status=true").then(|| counts(state, it));
            let shown = state.services().iter();
            text!(Vec::from_iter(shown.map(|it| convert::service::service(
                it,
                status(it),
                false
            ))))
        }
        ("GET", ["services", id]) => text!(convert::service::service(find(id)?, None, false)),
        ("GET", ["services", id, "explain"]) => text!(explain_at(state, find(id)?, world.now)),
        ("GET", ["tasks"]) => {
            let is_current = |task: &Task| {
                let node = state.node(&task.node_id).map(Arc::as_ref);
                let service = state.service(&task.service_id);
                service.is_some_and(|service| !is_dirty(service, task, node))
            };
            let mut tasks: Vec<_> = state.tasks().iter().collect();
            tasks.retain(|task| !query.contains("_up-to-date") || is_current(task));
            text!(convert::task::tasks(state, &tasks))
        }
        ("GET", ["tasks", _, "logs"]) => Ok(String::new()),
        ("GET", ["shoal", "whoami" | "ingress"]) => Err((404, "page not found".into())),
        ("GET", ["containers", ..]) => Err((404, "no such container".into())),
        ("GET", ["shoal", "volume-records"]) => text!(records::list(state, None)),
        ("POST", ["shoal", "volume-records", "plan"]) => text!(plan_volumes(world, &decode(body).unwrap())),
        ("POST", ["networks", "create"]) => {
            let request: NetworkCreateRequest = decode(body).unwrap();
            world.network(&request.name, "10.1.0.0/24", false);
            Ok("{}".into())
        }
        ("POST", ["services", "create"]) => create(world, decode(body).unwrap()).map(|()| "{}".into()),
        ("POST", ["services", id, "update"]) => {
            let service = find(id)?;
            if query.split('&').next() != Some(format!("version={}", service.meta.version).as_str()) {
                return Err((500, "update out of sequence".into()));
            }
            match query.contains("rollback=previous") {
                true => roll_back(world, service)?,
                false => update(
                    world,
                    service,
                    decode(body).unwrap(),
                    query.contains("asRollback=1"),
                )?,
            }
            Ok("{}".into())
        }
        ("POST", ["shoal", "services", id, "run"]) => {
            let job =
                runs::request(state, find(id)?, true, now(world)).map_err(|why| (409, why.to_string()))?;
            world.must(vec![Write::Update {
                touched: job.meta.touched,
                object: job.into(),
            }]);
            Ok("{}".into())
        }
        ("POST", ["shoal", "services", id, verb @ ("start" | "stop")]) => {
            let command = match *verb {
                "start" => ServiceCommand::Start,
                _ => ServiceCommand::Stop,
            };
            world.command(&find(id)?.spec.name, command).map_err(invalid)?;
            Ok("{}".into())
        }
        ("DELETE", ["services", id]) => {
            world.remove(&find(id)?.spec.name);
            Ok(Value::Null.to_string())
        }
        _ => panic!("the simulation lacks the route {method} {target}"),
    }
}

pub fn error_body(message: &str) -> String {
    json!({"message": message}).to_string()
}

fn create(world: &mut World, given: api::ServiceSpec) -> Result<(), Refusal> {
    if world.service(&given.name).is_some() {
        return Err((409, "name conflicts with an existing object".into()));
    }
    let mut spec = accept(world, given)?;
    protection::apply(&world.state, None, &mut spec, false).map_err(invalid)?;
    let service = Service {
        id: ServiceId::draw(&mut world.dice),
        image: resolve(&spec),
        spec,
        ..Service::default()
    };
    world.must(vec![Write::Create(service.into())]);
    Ok(())
}

pub fn update(
    world: &mut World,
    service: &Service,
    mut given: api::ServiceSpec,
    as_rollback: bool,
) -> Result<(), Refusal> {
    protection::apply(&world.state, Some(&service.spec), &mut given, false).map_err(invalid)?;
    let mut changed = Service {
        spec: accept(world, given)?,
        stopped: false,
        ..service.clone()
    };
    convert::service::carry_over(&service.spec, &mut changed.spec);
    if service.is_redeployed_by(&changed.spec) {
        changed.image = resolve(&changed.spec);
    }
    runs_anew(&service.spec, &mut changed.spec);
    match as_rollback {
        true => changed.update_status = rollback_status(&changed.spec, world.now),
        false => keep_working_spec(&world.state, service, &mut changed, world.now),
    }
    write(world, changed);
    Ok(())
}

fn roll_back(world: &mut World, service: &Service) -> Result<(), Refusal> {
    let mut spec = service.previous_spec.clone().ok_or(invalid("no previous spec"))?;
    if depends::is_previous_held(&world.state, service) {
        return Err(invalid("its previous spec also waited for dependencies"));
    }
    protection::roll_back(&service.spec, &mut spec);
    guard(world, &spec)?;
    let changed = Service {
        image: service.image_after(&spec, service.previous_image.clone()),
        update_status: rollback_status(&spec, world.now),
        spec,
        stopped: false,
        ..service.clone()
    };
    write(world, changed);
    Ok(())
}

fn write(world: &mut World, service: Service) {
    world.must(vec![Write::Spec {
        version: service.meta.version,
        object: service.into(),
    }]);
}

fn accept(world: &mut World, given: api::ServiceSpec) -> Result<ServiceSpec, Refusal> {
    // A simulated network's id is its name, so there is nothing to resolve.
    let spec = convert::service::spec_from(given, None).map_err(invalid)?;
    guard(world, &spec)?;
    Ok(spec)
}

/// No tag ever moves.
fn resolve(spec: &ServiceSpec) -> Option<Arc<ServiceImage>> {
    let name = image_of(&spec.task_template);
    let image = match name.starts_with("missing") {
        true => ServiceImage::Missing("No such image".into()),
        false => ServiceImage::Resolved(ResolvedImage {
            digest: format!("sha256:{:0>64}", name.rsplit('v').next()?),
            ..ResolvedImage::default()
        }),
    };
    (!is_exact(name)).then(|| Arc::new(image))
}

fn guard(world: &mut World, spec: &ServiceSpec) -> Result<(), Refusal> {
    if let Some(refusal) = refusals(world, std::slice::from_ref(spec), &[]).pop() {
        return Err(invalid(refusal.message));
    }
    if let Some(query) = survey::of_services(&world.state, [spec]) {
        look_for_data(world, &query);
    }
    Ok(())
}

fn refusals(world: &World, specs: &[ServiceSpec], pruned: &[String]) -> Vec<api::VolumeFinding> {
    let guard = Guard::new(&world.state, world.now, specs, pruned);
    guard.refusals(
        &guard
            .query()
            .map(|query| gather(world, &query))
            .unwrap_or_default(),
    )
}

pub fn plan_volumes(world: &mut World, request: &VolumePlanRequest) -> VolumePlan {
    let query = survey::of_services(&world.state, &request.services);
    let reports = query
        .map(|query| look_for_data(world, &query))
        .unwrap_or_default();
    let (mut plan, proposals) = volumes::plan(&world.state, world.now, request, &reports);
    plan.refusals
        .extend(refusals(world, &request.services, &request.pruned));
    for proposal in proposals {
        store(world, proposal.writes);
    }
    plan
}

pub fn look_for_data(world: &mut World, query: &VolumeQuery) -> survey::Reports {
    let reports = gather(world, query);
    let writes = survey::apply(&world.state, query, &reports);
    store(world, writes);
    reports
}

fn gather(world: &World, query: &VolumeQuery) -> survey::Reports {
    let hosts = world.hosts.iter();
    hosts
        .map(|(id, host)| (id.clone(), host.agent.disk.as_ref().unwrap().survey(query)))
        .collect()
}
