//! `/swarm`.

use super::handler::{Api, Routes};
use crate::body;
use crate::gates;
use crate::params::{Params, Version};
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, post};
use http::HeaderMap;
use shoal_api_backend::{RestoreSwarm, UpdateSwarm};
use shoal_api_types::swarm::{InitRequest, JoinRequest, Spec, UnlockRequest};
use std::collections::BTreeMap;
use std::net::SocketAddr;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/swarm", get(inspect))
        .route("/swarm/init", post(init))
        .route("/swarm/join", post(join))
        .route("/swarm/leave", post(leave))
        .route("/swarm/update", post(update))
        .route("/swarm/join-token", post(join_token))
        .route("/swarm/unlockkey", get(unlock_key))
        .route("/swarm/unlock", post(unlock))
        .route("/shoal/swarm/backup", post(backup))
        .route("/shoal/swarm/managers", post(suggest_managers))
        .route("/shoal/swarm/restore", post(restore))
        .route("/shoal/swarm/start-replicas", post(start_replicas))
        .route("/shoal/swarm/take-over", post(take_over))
}

async fn inspect(State(api): Api) -> Answer {
    Ok(reply::json(&api.swarm.control()?.inspect().await?))
}

async fn init(State(api): Api, Version(version): Version, headers: HeaderMap, body: Body) -> Answer {
    let mut request: InitRequest = body::json(&headers, body).await?;
    gates::swarm_init(&mut request, version);
    // The node's id, a bare JSON string.
    Ok(reply::json(&api.swarm.init(request).await?))
}

async fn join(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request: JoinRequest = body::json(&headers, body).await?;
    api.swarm.join(request).await?;
    Ok(reply::ok())
}

async fn leave(State(api): Api, params: Params) -> Answer {
    api.swarm.leave(params.flag("force")).await?;
    Ok(reply::ok())
}

async fn update(State(api): Api, params: Params, headers: HeaderMap, body: Body) -> Answer {
    let spec: Spec = body::json_update(&headers, body).await?;
    let options = UpdateSwarm {
        version: params.version("swarm")?,
        rotate_worker_token: params.flag("rotateWorkerToken"),
        rotate_manager_token: params.flag("rotateManagerToken"),
        rotate_manager_unlock_key: params.flag("rotateManagerUnlockKey"),
    };
    api.swarm.control()?.update(options, spec).await?;
    Ok(reply::ok())
}

async fn join_token(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    Ok(reply::json(&api.swarm.control()?.join_token(request).await?))
}

async fn unlock_key(State(api): Api) -> Answer {
    Ok(reply::json(&api.swarm.control()?.unlock_key().await?))
}

async fn suggest_managers(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let managers: BTreeMap<String, SocketAddr> = body::json(&headers, body).await?;
    for (node, addr) in managers {
        api.swarm.suggest_manager(node, addr)?;
    }
    Ok(reply::ok())
}

async fn start_replicas(State(api): Api, params: Params) -> Answer {
    api.swarm.start_replicas(params.get("service")).await?;
    Ok(reply::ok())
}

async fn take_over(State(api): Api) -> Answer {
    api.swarm.take_over().await?;
    Ok(reply::ok())
}

async fn unlock(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request: UnlockRequest = body::json(&headers, body).await?;
    api.swarm.unlock(request).await?;
    Ok(reply::ok())
}

async fn backup(State(api): Api, params: Params, headers: HeaderMap) -> Answer {
    let bytes = api
        .swarm
        .backup(backup_key(&headers), params.flag("stale"))
        .await?;
    Ok(reply::bytes("application/octet-stream", bytes))
}

async fn restore(State(api): Api, params: Params, headers: HeaderMap, body: Body) -> Answer {
    let request = RestoreSwarm {
        init: InitRequest {
            listen_addr: params.get("listen-addr").to_owned(),
            advertise_addr: params.get("advertise-addr").to_owned(),
            data_path_addr: params.get("data-path-addr").to_owned(),
            availability: params.get("availability").to_owned(),
            ..Default::default()
        },
        key: backup_key(&headers).to_owned(),
        backup: body::upload(body),
    };
    let restored = api.swarm.restore(request).await?;
    let answer = serde_json::json!({"NodeID": restored.node_id, "Warnings": restored.warnings});
    Ok(reply::json(&answer))
}

fn backup_key(headers: &HeaderMap) -> &str {
    let key = headers.get("x-shoal-backup-key");
    key.and_then(|key| key.to_str().ok()).unwrap_or_default()
}
