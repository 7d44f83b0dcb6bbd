//! `attach`.

use super::options::Streams;
use crate::commands::shared_args;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::{Raw, join};
use anyhow::{Result, bail};
use clap::ArgMatches;
use serde_json::Value as Json;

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
    let id = &object(m, "name")?;
    let info: Json = s.client.get(&format!("/containers/{id}/json")).await?;
    if info["State"]["Running"] != true {
        bail!("cannot attach to a stopped container, start it first");
    }
    let (tty, stdin) = (
        info["Config"]["Tty"] == true,
        info["Config"]["OpenStdin"] == true && !on(m, "no-stdin"),
    );
    let keys = &crate::settings::detach_keys(text(m, "detach-keys"));
    // A wait that began later would not notice a restart of the daemon.
    let end = super::run::begin_wait(&s.client, id, "").await?;
    let stream = super::run::open_streams(&s.client, id, Streams::outputs_and(stdin), keys).await?;
    if on(m, "sig-proxy") {
        shoal_node_spawn::spawn(super::run::forward_signals(s.client.clone(), id.to_owned()));
    }
    if tty {
        shoal_node_spawn::spawn(super::run::follow_size(
            s.client.clone(),
            format!("/containers/{id}"),
        ));
    }
    let raw = if tty && stdin { Raw::enter() } else { None };
    let result = join(stream, stdin, tty).await;
    drop(raw);
    result?;
    // The detach keys and the end of the input leave the container running.
    if stdin
        && let Ok(now) = s.client.get::<Json>(&format!("/containers/{id}/json")).await
        && now["State"]["Running"] == true
        && now["State"]["Restarting"] != true
        && now["State"]["StartedAt"] == info["State"]["StartedAt"]
    {
        return Ok(0);
    }
    super::run::exit_status(end).await
}
