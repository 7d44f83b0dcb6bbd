//! `/containers`: everything that is asked and answered at once. Streams are in `streams`.

use super::handler::{Api, Routes, on_behalf_of_client};
use crate::body;
use crate::bounds;
use crate::filters;
use crate::gates;
use crate::other_nodes;
use crate::params::{Params, Version};
use crate::remote::OtherNodes;
use crate::reply::{self, Answer, Failure};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::middleware::from_fn;
use axum::routing::{delete, get, post};
use http::{HeaderMap, StatusCode};
use shoal_api_backend::{
    ApiVersion, CommitContainer, CreateContainer, Error, ListContainers, Listed, RemoveContainer,
    StopContainer, TerminalSize,
};
use shoal_api_types::container::{Config, CreateRequest, UpdateConfig};
use shoal_api_types::message::IdResponse;
use std::sync::Arc;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/containers/json", get(list).layer(from_fn(on_behalf_of_client)))
        .route("/containers/create", post(create))
        .route("/containers/prune", post(prune))
        .route("/containers/{id}", delete(remove))
        .route("/containers/{id}/json", get(inspect))
        .route("/containers/{id}/start", post(start))
        .route("/containers/{id}/stop", post(stop))
        .route("/containers/{id}/restart", post(restart))
        .route("/containers/{id}/kill", post(kill))
        .route("/containers/{id}/pause", post(pause))
        .route("/containers/{id}/unpause", post(unpause))
        .route("/containers/{id}/rename", post(rename))
        .route("/containers/{id}/resize", post(resize))
        .route("/containers/{id}/top", get(top))
        .route("/containers/{id}/changes", get(changes))
        .route("/containers/{id}/update", post(update))
        .route("/commit", post(commit))
}

async fn list(
    State(api): Api,
    OtherNodes(remote): OtherNodes,
    Version(version): Version,
    params: Params,
) -> Answer {
    let filters = filters::any(&params)?;
    let remote = other_nodes::selected(remote, &filters, filters::CONTAINERS)?;
    let limit = usize::try_from(params.int("limit")?.unwrap_or(0)).unwrap_or(0);
    let options = ListContainers {
        all: params.flag("all"),
        limit,
        size: params.flag("size"),
        filters,
    };
    let (list, missing) = match remote {
        None => (api.containers.list(options).await?, Vec::new()),
        Some(remote) => {
            let found = remote.list(options).await?;
            let listed = found.items.into_iter().map(Listed::new).map(Arc::new);
            (listed.collect(), found.missing)
        }
    };
    let shape = gates::summary_shape(version);
    let texts: Result<Vec<&str>, _> = list
        .iter()
        .map(|one| {
            one.text(shape, |summary| {
                let mut summary = summary.clone();
                gates::summary(&mut summary, shape);
                reply::text(&summary)
            })
        })
        .collect();
    Ok(other_nodes::with_missing(reply::array(texts), &missing))
}

async fn create(
    State(api): Api,
    OtherNodes(remote): OtherNodes,
    Version(version): Version,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let mut request: CreateRequest = body::json(&headers, body).await?;
    bounds::check_container(&request)?;
    // Nobody can tell a list that was not sent from one that is null.
    request.config.on_build = request.config.on_build.filter(|list| !list.is_nil());
    if request == CreateRequest::default() {
        return Err(Error::invalid("config cannot be empty in order to create a container").into());
    }
    let warnings = gates::create(&mut request, version)?;
    api.windows_drives.map_container(&mut request.host_config);
    if api.containers.uses_cgroup_v1() {
        gates::old_cgroupns_mode(&mut request, version);
    }
    let platform = if version.at_least(41) {
        params.platform()?
    } else {
        None
    };
    let name = params.get("name");
    let qualified = name.trim_start_matches('/').split_once('/');
    let shared = match &remote {
        Some(remote) => {
            let node = qualified.map(|(node, _)| node);
            remote.resolve_shared(node, &mut request.host_config).await?
        }
        None => None,
    };
    let named = |name: &str| CreateContainer {
        name: name.to_owned(),
        platform,
        request,
        of_task: false,
        needs_lease: false,
        image_id: None,
        read_only_non_recursive: !version.at_least(44),
    };
    let mut created = match (remote, qualified, shared) {
        (Some(remote), Some((node, name)), _) => remote.create(node, named(name)).await?,
        (Some(remote), None, Some(node)) => {
            let mut created = remote.create(&node.id, named(name)).await?;
            let placed = format!(
                "The container was created on node {}, because it refers to a container there",
                node.name
            );
            created.warnings.push(placed);
            created
        }
        _ => api.containers.create(named(name)).await?,
    };
    created.warnings.extend(warnings);
    Ok(reply::json_with(StatusCode::CREATED, &created))
}

async fn inspect(
    State(api): Api,
    Version(version): Version,
    Path(id): Path<String>,
    params: Params,
) -> Answer {
    let container = api.containers.inspect(&id, params.flag("size")).await?;
    Ok(reply::json(&gates::inspect(container, version)))
}

/// The longest body that says nothing: `null` with some space, as Docker counts.
const NO_BODY_BYTES_MAX: u64 = 7;

async fn start(State(api): Api, Path(id): Path<String>, params: Params, headers: HeaderMap) -> Answer {
    let length = headers
        .get(http::header::CONTENT_LENGTH)
        .and_then(|v| v.to_str().ok()?.parse().ok());
    let chunked = headers.contains_key(http::header::TRANSFER_ENCODING);
    if chunked || length.is_some_and(|bytes: u64| bytes > NO_BODY_BYTES_MAX) {
        let text = "starting container with non-empty request body was deprecated since API v1.22 and removed in v1.24";
        return Err(Error::invalid(text).into());
    }
    if !params.get("checkpoint").is_empty() {
        return Err(Error::invalid("checkpoint is only supported in experimental mode").into());
    }
    api.containers.start(&id).await?;
    Ok(reply::no_content())
}

async fn stop(State(api): Api, Version(version): Version, Path(id): Path<String>, params: Params) -> Answer {
    api.containers.stop(&id, stop_options(&params, version)?).await?;
    Ok(reply::no_content())
}

async fn restart(
    State(api): Api,
    Version(version): Version,
    Path(id): Path<String>,
    params: Params,
) -> Answer {
    api.containers
        .restart(&id, stop_options(&params, version)?)
        .await?;
    Ok(reply::no_content())
}

fn stop_options(params: &Params, version: ApiVersion) -> Result<StopContainer, Failure> {
    let signal = if version.at_least(42) {
        params.text("signal")
    } else {
        None
    };
    Ok(StopContainer {
        signal,
        timeout: params.int("t")?,
    })
}

async fn kill(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    api.containers.kill(&id, params.get("signal")).await?;
    Ok(reply::no_content())
}

async fn pause(State(api): Api, Path(id): Path<String>) -> Answer {
    api.containers.pause(&id).await?;
    Ok(reply::no_content())
}

async fn unpause(State(api): Api, Path(id): Path<String>) -> Answer {
    api.containers.unpause(&id).await?;
    Ok(reply::no_content())
}

async fn rename(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let name = match api
        .remote
        .as_deref()
        .filter(|remote| remote.engines().is_member())
    {
        Some(remote) => remote.local_name(params.get("name")).await?,
        None => params.get("name").to_owned(),
    };
    api.containers.rename(&id, &name).await?;
    Ok(reply::no_content())
}

async fn remove(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let options = RemoveContainer {
        volumes: params.flag("v"),
        force: params.flag("force"),
        link: params.flag("link"),
    };
    api.containers.remove(&id, options).await?;
    Ok(reply::no_content())
}

async fn resize(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    api.containers.resize(&id, size(&params)?).await?;
    Ok(reply::ok())
}

/// `h` and `w`, both needed.
pub(super) fn size(params: &Params) -> Result<TerminalSize, Failure> {
    let read = |key: &str, name: &str| {
        let text = params.get(key);
        let digits = text.strip_prefix('-').unwrap_or(text);
        let is_number = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
        let why = if is_number {
            "value out of range"
        } else {
            "invalid syntax"
        };
        text.parse()
            .map_err(|_| Error::invalid(format!("invalid resize {name} \"{text}\": {why}")))
    };
    Ok(TerminalSize {
        height: read("h", "height")?,
        width: read("w", "width")?,
    })
}

async fn top(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    Ok(reply::json(
        &api.containers.top(&id, params.get("ps_args")).await?,
    ))
}

async fn changes(State(api): Api, Path(id): Path<String>) -> Answer {
    let changes = api.containers.changes(&id).await?;
    // None at all is no list, in Go.
    Ok(reply::json(&Some(changes).filter(|list| !list.is_empty())))
}

async fn update(
    State(api): Api,
    Version(version): Version,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let mut config: UpdateConfig = body::json(&headers, body).await?;
    if version.at_least(42) {
        config.resources.kernel_memory = 0;
    }
    gates::old_pids_limit(&mut config.resources, version);
    Ok(reply::json(&api.containers.update(&id, config).await?))
}

async fn prune(State(api): Api, params: Params) -> Answer {
    let filters = filters::read(&params, filters::PRUNE)?;
    Ok(reply::json(&api.containers.prune(filters).await?))
}

async fn commit(State(api): Api, params: Params, headers: HeaderMap, body: Body) -> Answer {
    let config: Option<Config> = body::json_or_default(&headers, body).await?;
    let request = CommitContainer {
        container: params.get("container").to_owned(),
        repo: params.get("repo").to_owned(),
        tag: params.get("tag").to_owned(),
        comment: params.get("comment").to_owned(),
        author: params.get("author").to_owned(),
        pause: params.flag_or("pause", true),
        changes: params.all("changes").map(str::to_owned).collect(),
        config,
    };
    let id = api.containers.commit(request).await?;
    Ok(reply::json_with(StatusCode::CREATED, &IdResponse { id }))
}
