//! `/services` and `/tasks`.

use super::handler::{Api, Routes};
use super::streams::{log_options, log_reply};
use crate::body;
use crate::filters;
use crate::gates;
use crate::params::{Params, Version};
use crate::reply::{self, Answer};
use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use http::{HeaderMap, StatusCode};
use shoal_api_backend::UpdateService;
use shoal_api_types::swarm::{ServiceCommand, ServiceSpec};

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/services", get(list))
        .route("/services/create", post(create))
        .route("/services/{id}", get(inspect).delete(remove))
        .route("/services/{id}/explain", get(explain))
        .route("/services/{id}/update", post(update))
        .route("/services/{id}/logs", get(logs))
        .route("/shoal/services/{id}/run", post(run))
        .route("/shoal/services/{id}/rebalance", post(rebalance))
        .route(
            "/shoal/services/{id}/stop",
            post(command).layer(Extension(ServiceCommand::Stop)),
        )
        .route(
            "/shoal/services/{id}/start",
            post(command).layer(Extension(ServiceCommand::Start)),
        )
        .route(
            "/shoal/services/{id}/restart",
            post(command).layer(Extension(ServiceCommand::Restart)),
        )
        .route("/shoal/stack-locks/{stack}", post(lock_stack))
        .route("/tasks", get(tasks))
        .route("/tasks/{id}", get(task))
        .route("/tasks/{id}/logs", get(task_logs))
}

async fn list(State(api): Api, Version(version): Version, params: Params) -> Answer {
    let filters = filters::read(&params, filters::SERVICES)?;
    let status = version.at_least(41) && params.flag("status");
    Ok(reply::json(
        &api.swarm.control()?.services(filters, status).await?,
    ))
}

async fn inspect(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    Ok(reply::json(
        &api.swarm
            .control()?
            .service(&id, params.flag("insertDefaults"))
            .await?,
    ))
}

async fn command(
    State(api): Api,
    Extension(command): Extension<ServiceCommand>,
    Path(id): Path<String>,
) -> Answer {
    api.swarm.control()?.command_service(&id, command).await?;
    Ok(reply::no_content())
}

async fn explain(State(api): Api, Path(id): Path<String>) -> Answer {
    Ok(reply::json(&api.swarm.control()?.explain_service(&id).await?))
}

async fn create(
    State(api): Api,
    Version(version): Version,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let mut spec: ServiceSpec = body::json(&headers, body).await?;
    gates::service(&mut spec, version);
    api.windows_drives.map_service(&mut spec);
    let auth = body::registry_auth_raw(&headers);
    let created = api
        .swarm
        .control()?
        .create_service(spec, auth, params.flag("holdHistory"))
        .await?;
    Ok(reply::json_with(StatusCode::CREATED, &created))
}

async fn update(
    State(api): Api,
    Version(version): Version,
    Path(id): Path<String>,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let mut spec: ServiceSpec = body::json_update(&headers, body).await?;
    gates::service(&mut spec, version);
    api.windows_drives.map_service(&mut spec);
    let options = UpdateService {
        version: params.version("service")?,
        registry_auth: body::registry_auth_raw(&headers),
        registry_auth_from: params.get("registryAuthFrom").to_owned(),
        rollback: params.get("rollback").to_owned(),
        keep_previous: params.flag("keepPrevious"),
        as_rollback: params.flag("asRollback"),
        end_protection: params.flag("endProtection"),
        hold_history: params.flag("holdHistory"),
    };
    Ok(reply::json(
        &api.swarm.control()?.update_service(&id, options, spec).await?,
    ))
}

async fn run(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let run = api.swarm.control()?.run_job(&id, params.flag("replace")).await?;
    Ok(reply::json(&run))
}

async fn lock_stack(State(api): Api, Path(stack): Path<String>, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    api.swarm.control()?.lock_stack(&stack, request).await?;
    Ok(reply::no_content())
}

async fn rebalance(State(api): Api, Path(id): Path<String>, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    let plan = api.swarm.control()?.rebalance_service(&id, request).await?;
    Ok(reply::json(&plan))
}

async fn remove(State(api): Api, Path(id): Path<String>) -> Answer {
    api.swarm.control()?.remove_service(&id).await?;
    Ok(reply::ok())
}

async fn logs(State(api): Api, Version(version): Version, Path(id): Path<String>, params: Params) -> Answer {
    let log = api
        .swarm
        .control()?
        .service_logs(&id, log_options(&params)?)
        .await?;
    Ok(log_reply(log, version))
}

async fn tasks(State(api): Api, params: Params) -> Answer {
    let filters = filters::read(&params, filters::TASKS)?;
    Ok(reply::json(&api.swarm.control()?.tasks(filters).await?))
}

async fn task(State(api): Api, Path(id): Path<String>) -> Answer {
    Ok(reply::json(&api.swarm.control()?.task(&id).await?))
}

async fn task_logs(
    State(api): Api,
    Version(version): Version,
    Path(id): Path<String>,
    params: Params,
) -> Answer {
    let log = api.swarm.control()?.task_logs(&id, log_options(&params)?).await?;
    Ok(log_reply(log, version))
}
