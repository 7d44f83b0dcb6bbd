//! `/containers`: wait, logs, attach, stats, export, archive.

use super::handler::{Api, Routes};
use crate::body;
use crate::frames::{SYSTEM_ERROR, content_type, frame};
use crate::hijack::Takeover;
use crate::params::{Params, Version};
use crate::reply::{self, Answer, Failure};
use crate::websocket::Handshake;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_util::{StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use shoal_api_backend::{Attach, Error, LogStream, Logs, PutArchive, WaitCondition};
use shoal_api_types::container::{PathStat, WaitResponse};
use shoal_api_types::os_error;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/containers/{id}/wait", post(wait))
        .route("/containers/{id}/logs", get(logs))
        .route("/containers/{id}/attach", post(attach))
        .route("/containers/{id}/attach/ws", get(attach_websocket))
        .route("/containers/{id}/stats", get(stats))
        .route("/containers/{id}/export", get(export))
        .route(
            "/containers/{id}/archive",
            get(archive_get).head(archive_head).put(archive_put),
        )
}

/// The header goes out once the wait is registered, the body when it is over: `docker run` starts the container in between.
async fn wait(State(api): Api, Version(version): Version, Path(id): Path<String>, params: Params) -> Answer {
    let condition = match params.get("condition") {
        _ if !version.at_least(30) => WaitCondition::NotRunning,
        "" | "not-running" => WaitCondition::NotRunning,
        "next-exit" => WaitCondition::NextExit,
        "removed" => WaitCondition::Removed,
        other => return Err(Error::invalid(format!("invalid condition: \"{other}\"")).into()),
    };
    let ended = api.containers.wait(&id, condition).await?.take(1);
    if !version.at_least(30) {
        // Those clients take the status for the answer: it comes when the wait is over.
        let answer: Vec<WaitResponse> = ended.try_collect().await?;
        let mut body = serde_json::json!({"StatusCode": answer.first().map_or(-1, |a| a.status_code)});
        if let Some(error) = answer.first().and_then(|a| a.error.as_ref()) {
            body["Error"] = serde_json::json!({"Message": error.message});
        }
        return Ok(reply::json(&body));
    }
    // A failed wait cuts the response: `docker wait` ignores an error in the answer, and succeeds.
    let lines = ended.map(|answer| match answer {
        Ok(answer) => reply::line(&answer).map_err(std::io::Error::other),
        Err(error) => Err(std::io::Error::other(error.message)),
    });
    Ok(reply::typed(
        StatusCode::OK,
        "application/json",
        Body::from_stream(lines),
    ))
}

/// The parameters that every log has.
pub(super) fn log_options(params: &Params) -> Result<Logs, Failure> {
    let options = Logs {
        stdout: params.flag("stdout"),
        stderr: params.flag("stderr"),
        follow: params.flag("follow"),
        timestamps: params.flag("timestamps"),
        details: params.flag("details"),
        hide_env: params.flag("hide-env"),
        // Anything that is no number is all of it, as in Docker.
        tail: params.get("tail").parse().ok(),
        since: params.time("since")?,
        until: params.time("until")?,
        joined: false,
    };
    if !options.stdout && !options.stderr {
        return Err(Error::invalid("Bad parameters: you must choose at least one stream").into());
    }
    Ok(options)
}

pub(super) fn log_reply(log: LogStream, version: shoal_api_backend::ApiVersion) -> Response {
    let tty = log.tty;
    // What fails from here on is said in the log's own words: it cannot be said in a status any more.
    let frames = log.frames.flat_map(move |chunk| {
        let (bytes, failure) = match chunk {
            Ok(bytes) => (bytes, None),
            Err(error) => {
                let text = format!("Error grabbing logs: {}\n", os_error::reword(&error.message));
                match tty {
                    // Without frames, only a broken response fails the client.
                    true => (text.into(), Some(Err(error))),
                    false => (frame(SYSTEM_ERROR, text).into(), None),
                }
            }
        };
        futures_util::stream::iter(std::iter::once(Ok(bytes)).chain(failure))
    });
    reply::bytes(content_type(tty, version), Box::pin(frames))
}

async fn logs(
    State(api): Api,
    Version(version): Version,
    Path(id): Path<String>,
    params: Params,
    headers: HeaderMap,
) -> Answer {
    let mut options = log_options(&params)?;
    options.joined = !options.follow && copies(&headers);
    let log = api.containers.logs(&id, options).await?;
    Ok(log_reply(log, version))
}

/// The stock command line and ours copy what is in frames to their output, and spend more on a frame than on its bytes. SDKs
/// give each frame to their users, who take it for a line.
fn copies(headers: &HeaderMap) -> bool {
    let agent = headers.get(http::header::USER_AGENT);
    let agent = agent.and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    ["Docker-Client/", "shoal/"]
        .iter()
        .any(|name| agent.starts_with(name))
}

fn attach_options(params: &Params, all_streams: bool) -> Attach {
    Attach {
        logs: params.flag("logs"),
        stream: params.flag("stream"),
        stdin: all_streams || params.flag("stdin"),
        stdout: all_streams || params.flag("stdout"),
        stderr: all_streams || params.flag("stderr"),
        detach_keys: params.text("detachKeys"),
    }
}

async fn attach(
    State(api): Api,
    Version(version): Version,
    Path(id): Path<String>,
    params: Params,
    mut request: Request,
) -> Answer {
    let options = attach_options(&params, false);
    let takeover = Takeover::of(&mut request)?;
    let attached = api.containers.attach(&id, options).await?;
    takeover.join(attached, version)
}

async fn attach_websocket(
    State(api): Api,
    Version(version): Version,
    Path(id): Path<String>,
    params: Params,
    mut request: Request,
) -> Answer {
    // Which streams are wanted could not be said before 1.42.
    let options = attach_options(&params, !version.at_least(42));
    let handshake = Handshake::of(&mut request)?;
    let attached = api.containers.attach(&id, options).await?;
    handshake.join(attached, version.at_least(28))
}

async fn stats(State(api): Api, Version(version): Version, Path(id): Path<String>, params: Params) -> Answer {
    let stream = params.flag_or("stream", true);
    let one_shot = version.at_least(41) && params.flag("one-shot");
    if stream && one_shot {
        return Err(Error::invalid("cannot have stream=true and one-shot=true").into());
    }
    let samples = api.containers.stats(&id, stream, one_shot).await?;
    let mut samples = samples.map_ok(move |mut sample| {
        if !version.at_least(52) {
            sample.os_type.clear();
        }
        sample
    });
    if stream {
        let samples = samples.filter_map(|sample| std::future::ready(sample.ok()));
        return Ok(reply::json_stream("application/json", samples));
    }
    let missing = || Error::system("no statistics are available for the container");
    Ok(reply::json(&samples.try_next().await?.ok_or_else(missing)?))
}

async fn export(State(api): Api, Path(id): Path<String>) -> Answer {
    Ok(reply::bytes(
        "application/octet-stream",
        api.containers.export(&id).await?,
    ))
}

fn needed_path(params: &Params) -> Result<&str, Failure> {
    match params.get("path") {
        "" => Err(Error::invalid("missing required parameter: path").into()),
        path => Ok(path),
    }
}

fn with_stat(mut response: Response, stat: &PathStat) -> Response {
    let json = serde_json::to_vec(stat).unwrap_or_default();
    if let Ok(value) = HeaderValue::from_str(&BASE64_STANDARD.encode(json)) {
        response
            .headers_mut()
            .insert("x-docker-container-path-stat", value);
    }
    response
}

async fn archive_head(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let stat = api.containers.archive_stat(&id, needed_path(&params)?).await?;
    Ok(with_stat(StatusCode::OK.into_response(), &stat))
}

async fn archive_get(State(api): Api, method: Method, Path(id): Path<String>, params: Params) -> Answer {
    if method == Method::HEAD {
        return archive_head(State(api), Path(id), params).await;
    }
    let (stat, tar) = api.containers.archive_get(&id, needed_path(&params)?).await?;
    Ok(with_stat(reply::bytes("application/x-tar", tar), &stat))
}

async fn archive_put(State(api): Api, Path(id): Path<String>, params: Params, body: Body) -> Answer {
    let options = PutArchive {
        path: needed_path(&params)?.to_owned(),
        no_overwrite_dir_non_dir: params.flag("noOverwriteDirNonDir"),
        copy_uid_gid: params.flag("copyUIDGID"),
    };
    api.containers
        .archive_put(&id, options, body::upload(body))
        .await?;
    Ok(reply::ok())
}
