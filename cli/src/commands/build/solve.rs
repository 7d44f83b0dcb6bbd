//! A build over BuildKit's protocol, for the flags that `POST /build` cannot carry.

use super::plan::{Attributes, Plan, attributes};
use super::run::{FRAME, Run};
use super::session;
use crate::exit::Exit;
use crate::json::JsonExt;
use crate::leaf::Session;
use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderMap, Uri};
use prost::Message;
use serde_json::{Value as Json, json};
use shoal_api_buildkit::control::control_client::ControlClient;
use shoal_api_buildkit::control::{SolveRequest, StatusRequest};
use shoal_api_buildkit::frontend::llb_bridge_client::LlbBridgeClient;
use shoal_api_buildkit::{MESSAGE_BYTES_MAX, frontend, rpc};
use shoal_api_types::go::parse_bool;
use std::io::{self, Write};
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

const FRONTEND: &str = "dockerfile.v0";
pub const IMAGE_ID: &str = "containerimage.config.digest";
const DESCRIPTOR: &str = "containerimage.descriptor";

/// Returns the content of `--metadata-file`.
pub async fn build(s: &Session, mut plan: Plan, run: &mut Run) -> Result<Json> {
    let (channel, _session) = connect(s, &mut plan.request, plan.offer).await?;
    let mut control = ControlClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let (mut watcher, r#ref) = (control.clone(), plan.request.r#ref.clone());
    plan.request.frontend = FRONTEND.into();
    let progress = async {
        let mut updates = watcher.status(StatusRequest { r#ref }).await?.into_inner();
        let mut frames = tokio::time::interval(FRAME);
        loop {
            tokio::select! {
                update = updates.message() => match update? {
                    Some(update) => run.update(update),
                    None => return Ok::<_, Status>(()),
                },
                _ = frames.tick() => run.draw(),
            }
        }
    };
    let (solved, progress) = tokio::join!(control.solve(plan.request), progress);
    let solved = solved.inspect_err(|status| run.failed_lines = failed_lines(status));
    let response = solved.map_err(failure)?.into_inner().exporter_response;
    if let Err(status) = progress {
        eprintln!(
            "WARNING: could not follow the build's progress: {}",
            status.message()
        );
    }
    let mut metadata = json!(response);
    if let Some(descriptor) = response.get(DESCRIPTOR) {
        metadata[DESCRIPTOR] = serde_json::from_slice(&BASE64_STANDARD.decode(descriptor)?)?;
    }
    for (layout, tag) in plan.image_tags {
        layout.tag(&tag, metadata[DESCRIPTOR].clone())?;
    }
    if let Some(manifest) = response.get("cache.manifest") {
        for (layout, tag) in plan.cache_tags {
            layout.tag(&tag, serde_json::from_str(manifest)?)?;
        }
    }
    Ok(metadata)
}

/// Prints the result of `--call METHOD[,format=json][,ignorestatus=true]`, and returns the exit code.
pub async fn call(s: &Session, mut plan: Plan, call: &str) -> Result<u8> {
    let (method, mut settings) = match call.split_once(',') {
        Some((method, rest)) => (method, attributes(rest).context("invalid --call")?),
        None => (call, Attributes::new()),
    };
    let is_json = settings.remove("format").is_some_and(|format| format == "json");
    let ignores_status = settings
        .remove("ignorestatus")
        .and_then(|value| parse_bool(&value))
        == Some(true);
    if let Some(key) = settings.keys().next() {
        bail!("invalid --call: {key} is neither format nor ignorestatus");
    }
    let (channel, _session) = connect(s, &mut plan.request, plan.offer).await?;
    let mut options = plan.request.frontend_attributes.clone();
    options.insert(
        "requestid".into(),
        format!("frontend.{}", if method == "check" { "lint" } else { method }),
    );
    let mut job = MetadataMap::new();
    job.insert("buildkit-controlapi-buildid", plan.request.r#ref.parse()?);
    let mut bridge = LlbBridgeClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let query = async {
        let request = frontend::SolveRequest {
            frontend: FRONTEND.into(),
            options,
            ..Default::default()
        };
        let response = bridge
            .solve(Request::from_parts(job.clone(), Default::default(), request))
            .await?;
        bridge
            .r#return(Request::from_parts(
                job,
                Default::default(),
                frontend::ReturnRequest::default(),
            ))
            .await?;
        Ok(response.into_inner().result.unwrap_or_default().metadata)
    };
    let mut control = ControlClient::new(channel);
    let (_, mut result) = tokio::try_join!(control.solve(plan.request), query).map_err(failure)?;
    let report = result.remove("result.json").unwrap_or_default();
    let error = serde_json::from_slice::<Json>(&report).unwrap_or_default()["buildError"]["message"]
        .text()
        .to_owned();
    let has_failed = result.get("result.statuscode").is_some_and(|code| code != "0");
    io::stdout().write_all(&if is_json {
        report
    } else {
        result.remove("result.txt").unwrap_or_default()
    })?;
    if !error.is_empty() {
        bail!("ERROR: {error}");
    }
    if method == "check" && !has_failed && !is_json {
        println!("The Dockerfile has no warnings.");
    }
    Ok(u8::from(has_failed && !ignores_status))
}

async fn connect(
    s: &Session,
    request: &mut SolveRequest,
    offer: session::Offer,
) -> Result<(Channel, session::Served)> {
    [request.r#ref, request.session] = rand::random::<[u128; 2]>().map(|id| format!("{id:032x}"));
    let served = session::open(&s.client, &request.session, offer).await?;
    let mut connection = Some(hyper_util::rt::TokioIo::new(
        s.client.http2("/grpc", HeaderMap::new()).await?,
    ));
    let once = tower::service_fn(move |_: Uri| {
        std::future::ready(
            connection
                .take()
                .ok_or(io::Error::from(io::ErrorKind::NotConnected)),
        )
    });
    // An error's details travel in a header.
    let endpoint = Endpoint::from_static("http://localhost").http2_max_header_list_size(1 << 20);
    let channel = endpoint.connect_with_connector(once).await;
    Ok((channel.context("could not connect to the builder")?, served))
}

fn failure(status: Status) -> Exit {
    Exit(1, format!("ERROR: {}", status.message()))
}

fn failed_lines(status: &Status) -> Vec<(usize, usize)> {
    let details = rpc::Status::decode(status.details()).unwrap_or_default().details;
    let source = details
        .iter()
        .find(|detail| detail.type_url.ends_with("errdefs.Source+json"));
    let source: Json = source
        .and_then(|detail| serde_json::from_slice(&detail.value).ok())
        .unwrap_or_default();
    let lines = |range: &Json| {
        ["start", "end"]
            .map(|end| range[end]["line"].number() as usize)
            .into()
    };
    source["ranges"].items().map(lines).collect()
}
