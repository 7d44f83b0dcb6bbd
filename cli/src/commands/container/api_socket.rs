//! `--use-api-socket`: gives a container the daemon's socket and this client's registry logins.

use crate::commands::upload::Upload;
use crate::credentials;
use crate::json::JsonExt;
use anyhow::{Context, Result};
use http::Method;
use serde_json::{Value as Json, json};
use shoal_api_client::{Client, Target};

const SOCKET: &str = "/var/run/docker.sock";
const CONFIG_DIR: &str = "run/secrets/docker";

/// Edits a create request. Returns the `config.json` that the container needs, if any.
pub fn add(client: &Client, request: &mut Json) -> Option<Json> {
    let source = match client.target() {
        // On macOS the socket is forwarded from a virtual machine.
        Target::Unix(path) if cfg!(target_os = "linux") => path.display().to_string(),
        Target::Ssh {
            socket: Some(path), ..
        } => path.clone(),
        _ => SOCKET.into(),
    };
    let mounts = request["HostConfig"]["Mounts"].as_array_mut()?;
    mounts.push(json!({"Type": "bind", "Source": source, "Target": SOCKET}));
    if request["Env"]
        .texts()
        .any(|variable| variable.starts_with("DOCKER_CONFIG="))
    {
        return None;
    }
    let config = credentials::portable_config()?;
    request["Env"]
        .as_array_mut()?
        .push(format!("DOCKER_CONFIG=/{CONFIG_DIR}").into());
    Some(config)
}

pub async fn copy_config(client: &Client, id: &str, config: Json) -> Result<()> {
    let (body, upload) = Upload::start(move |archive| {
        archive.add_text(
            &format!("{CONFIG_DIR}/config.json"),
            config.to_string().as_bytes(),
        )
    });
    let copied = client
        .plain(
            Method::PUT,
            &format!("/containers/{id}/archive?path=/&noOverwriteDirNonDir=true"),
            body,
        )
        .await;
    upload.finish().await?;
    copied.with_context(|| format!("could not copy the registry logins into container {id}"))
}
