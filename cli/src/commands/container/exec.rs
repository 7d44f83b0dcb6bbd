//! `exec`.

use crate::commands::shared_args;
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::{INCOMPLETE, Raw, is_terminal, join, size};
use anyhow::{Context, Result, bail, ensure};
use clap::{Arg, ArgMatches};
use serde_json::{Value as Json, json};
use shoal_api_client::Body;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "exec"],
        also: &[&["exec"]],
        about: "Start another process in a running container",
        args: |c| {
            let command = Arg::new("command")
                .value_name("COMMAND")
                .num_args(1..)
                .required(true)
                .trailing_var_arg(true)
                .allow_hyphen_values(true);
            container_and_words(c, command)
                .arg(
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
        "Privileged": on(m, "privileged"), "Env": env, "DetachKeys": crate::settings::detach_keys(text(m, "detach-keys")), "Cmd": words_after_container(m),
        "User": text(m, "user").unwrap_or_default(), "WorkingDir": text(m, "workdir").unwrap_or_default(),
    });
    let path = format!("/containers/{}/exec", object(m, "name")?);
    let created: Json = s.client.submit(&path, &body).await?;
    let id = created["Id"].text();
    if detach {
        let start = json!({"Detach": true, "Tty": tty});
        s.client.post_json(&format!("/exec/{id}/start"), &start).await?;
        return Ok(0);
    }
    Ok(start_attached(s, id, stdin, tty).await?.unwrap_or(0))
}

/// Returns the exec's exit status, or None if the user has detached from it.
pub async fn start_attached(s: &Session, id: &str, stdin: bool, tty: bool) -> Result<Option<u8>> {
    let mut start = json!({"Detach": false, "Tty": tty});
    if let (true, Some((rows, columns))) = (tty, size()) {
        start["ConsoleSize"] = json!([rows, columns]);
    }
    let stream = s
        .client
        .attach(&format!("/exec/{id}/start"), Body::json(&start)?)
        .await?;
    let raw = if tty && stdin { Raw::enter() } else { None };
    if tty {
        shoal_node_spawn::spawn(super::run::follow_size(s.client.clone(), format!("/exec/{id}")));
    }
    let result = join(stream, stdin, tty).await;
    drop(raw);
    result?;
    let info: Json = s
        .client
        .get(&format!("/exec/{id}/json"))
        .await
        .context("could not get the command's exit status")?;
    // Only the detach keys end the stream of a running process.
    ensure!(info["Running"] != true || (tty && stdin), INCOMPLETE);
    let status = u8::try_from(info["ExitCode"].as_i64().unwrap_or(0) & 0xff).unwrap_or(1);
    Ok((info["Running"] != true).then_some(status))
}
