//! `attach`.

use super::options::Streams;
use crate::commands::shared_args;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::{Raw, join};
use anyhow::{Result, bail};
use clap::ArgMatches;
use http::Method;
use serde_json::Value as Json;
use shoal_api_client::Body;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "attach"],
        also: &[&["attach"]],
        about: "Connect this terminal to a container's main process",
        args: |c| {
            name(c, "CONTAINER")
                .arg(switch("no-stdin", "Show output only, and send no input"))
                .arg(switch(
                    "sig-proxy",
                    "Relay signals such as Ctrl-C to the container; by default they end only this command",
                ))
                .arg(shared_args::detach_keys())
        },
        run: |s, m| Box::pin(attach(s, m)),
    }
}

async fn attach(s: &Session, m: &ArgMatches) -> Result<u8> {
    let id = required(m, "name")?;
    let info: Json = s.client.get(&format!("/containers/{id}/json")).await?;
    if info["State"]["Running"] != true {
        bail!("cannot attach to a stopped container, start it first");
    }
    let (tty, stdin) = (
        info["Config"]["Tty"] == true,
        info["Config"]["OpenStdin"] == true && !on(m, "no-stdin"),
    );
    let keys = text(m, "detach-keys").unwrap_or_default();
    let stream = super::run::open_streams(&s.client, id, Streams::outputs_and(stdin), keys).await?;
    if on(m, "sig-proxy") {
        tokio::spawn(super::run::forward_signals(s.client.clone(), id.to_owned()));
    }
    if tty {
        tokio::spawn(super::run::follow_size(
            s.client.clone(),
            format!("/containers/{id}"),
        ));
    }
    let raw = if tty && stdin { Raw::enter() } else { None };
    let result = join(stream, stdin, tty).await;
    drop(raw);
    result?;
    let info: Json = s.client.get(&format!("/containers/{id}/json")).await?;
    if info["State"]["Running"] == true {
        return Ok(0);
    }
    let end: Json = s
        .client
        .json(Method::POST, &format!("/containers/{id}/wait"), Body::Empty)
        .await?;
    Ok(u8::try_from(end["StatusCode"].as_i64().unwrap_or(1) & 0xff).unwrap_or(1))
}
