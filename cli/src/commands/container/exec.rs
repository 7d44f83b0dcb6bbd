//! `exec`.

use crate::commands::shared_args;
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::{Raw, is_terminal, join, size};
use anyhow::{Result, bail};
use clap::{Arg, ArgMatches};
use serde_json::{Value as Json, json};
use shoal_api_client::Body;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "exec"],
        also: &[&["exec"]],
        about: "Start another process in a running container",
        args: |c| {
            c.arg(
                switch(
                    "detach",
                    "Run the command in the background, without showing its output",
                )
                .short('d'),
            )
            .arg(shared_args::detach_keys())
            .arg(shared_args::env())
            .arg(many("env-file", "File with one NAME=VALUE per line"))
            .arg(switch("interactive", "Keep the process's standard input open").short('i'))
            .arg(switch("privileged", "Grant the command all capabilities"))
            .arg(switch("tty", "Give the process a terminal").short('t'))
            .arg(one("user", "string", "Run as USER[:GROUP], by name or number").short('u'))
            .arg(one("workdir", "string", "Directory in which the process starts").short('w'))
            .arg(positional("name", "CONTAINER"))
            .arg(
                Arg::new("command")
                    .value_name("COMMAND")
                    .num_args(1..)
                    .required(true)
                    .trailing_var_arg(true)
                    .allow_hyphen_values(true),
            )
        },
        run: |s, m| Box::pin(exec(s, m)),
    }
}

async fn exec(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (detach, stdin, tty) = (on(m, "detach"), on(m, "interactive"), on(m, "tty"));
    if tty && stdin && !detach && !is_terminal() {
        bail!("the input device is not a TTY");
    }
    let env = super::options::env_of(m)?;
    let body = json!({
        "AttachStdin": stdin && !detach, "AttachStdout": !detach, "AttachStderr": !detach, "Tty": tty, "Detach": detach,
        "Privileged": on(m, "privileged"), "Env": env, "DetachKeys": text(m, "detach-keys"), "Cmd": list(m, "command"),
        "User": text(m, "user").unwrap_or_default(), "WorkingDir": text(m, "workdir").unwrap_or_default(),
    });
    let path = format!("/containers/{}/exec", required(m, "name")?);
    let created: Json = s.client.submit(&path, &body).await?;
    let id = created["Id"].text();
    let mut start = json!({"Detach": detach, "Tty": tty});
    if detach {
        s.client.post_json(&format!("/exec/{id}/start"), &start).await?;
        return Ok(0);
    }
    if let (true, Some((rows, columns))) = (tty, size()) {
        start["ConsoleSize"] = json!([rows, columns]);
    }
    let (_, stream) = s
        .client
        .hijack(&format!("/exec/{id}/start"), Body::json(&start)?)
        .await?;
    let raw = if tty && stdin { Raw::enter() } else { None };
    if tty {
        tokio::spawn(super::run::follow_size(s.client.clone(), format!("/exec/{id}")));
    }
    let result = join(stream, stdin, tty).await;
    drop(raw);
    result?;
    let info: Json = s.client.get(&format!("/exec/{id}/json")).await?;
    Ok(u8::try_from(info["ExitCode"].as_i64().unwrap_or(0) & 0xff).unwrap_or(1))
}
