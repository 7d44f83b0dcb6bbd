//! `run`, `create` and `start`.

use super::api_socket;
use super::id_file::IdFile;
use super::options::{self, Streams};
use crate::commands::image::args::{auth, with_tag};
use crate::commands::progress;
use crate::commands::shared_args;
use crate::exit::{Exit, error_message};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::settings;
use crate::stand_in::is_docker;
use crate::terminal::{Raw, is_terminal, join, size};
use anyhow::{Result, bail};
use clap::{ArgMatches, Command};
use futures_util::StreamExt;
use http::{HeaderMap, Method};
use serde_json::{Value as Json, json};
use shoal_api_client::{Attachment, Body, ByteStream, Client, query};
use shoal_cli_platform::Signals;
use shoal_cli_platform::terminal::Resizes;

const REMOVAL_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

pub fn create() -> Leaf {
    Leaf {
        path: &["container", "create"],
        also: &[&["create"]],
        about: "Create a container without starting it",
        args: |c| image_and_command(options::args(c)),
        run: |s, m| {
            Box::pin(async move {
                println!("{}", make(s, m, true, if is_docker() { 1 } else { 125 }).await?);
                Ok(0)
            })
        },
    }
}

pub fn run() -> Leaf {
    Leaf {
        path: &["container", "run"],
        also: &[&["run"]],
        about: "Start a command in a new container",
        args: |c| {
            image_and_command(
                options::args(c)
                    .arg(switch("detach", "Run in the background and print the container's ID").short('d'))
                    .arg(
                        switch(
                            "sig-proxy",
                            "Relay signals such as Ctrl-C to the container (default true)",
                        )
                        .default_value("true"),
                    )
                    .arg(shared_args::detach_keys()),
            )
        },
        run: |s, m| Box::pin(foreground(s, m)),
    }
}

pub fn start() -> Leaf {
    Leaf {
        path: &["container", "start"],
        also: &[&["start"]],
        about: "Start created or stopped containers",
        args: |c: Command| {
            names(c, "CONTAINER")
                .arg(switch("attach", "Show the container's output and relay signals to it").short('a'))
                .arg(switch("interactive", "Connect standard input to the container").short('i'))
                .arg(one("checkpoint", "string", "Resume from this checkpoint"))
                .arg(shared_args::checkpoint_dir())
                .arg(shared_args::detach_keys())
        },
        run: |s, m| {
            Box::pin(async move {
                let ids = list(m, "names");
                let checkpoint =
                    ["checkpoint", "checkpoint-dir"].map(|flag| (flag, text(m, flag).unwrap_or_default()));
                if on(m, "attach") || on(m, "interactive") {
                    let [id] = &ids[..] else {
                        bail!("you cannot start and attach multiple containers at once")
                    };
                    let id = &segment(id)?;
                    let info: Json = s.client.get(&format!("/containers/{id}/json")).await?;
                    let tty = info["Config"]["Tty"] == true;
                    let session = Foreground {
                        id,
                        streams: Streams::outputs_and(on(m, "interactive")),
                        checkpoint: &checkpoint,
                        tty,
                        removed: info["HostConfig"]["AutoRemove"] == true,
                        sig_proxy: true,
                        detach_keys: &settings::detach_keys(text(m, "detach-keys")),
                    };
                    // Only `run` has statuses of its own in Docker's CLI.
                    return attached(&s.client, session).await.map_err(|error| {
                        match is_docker() && error.is::<Exit>() {
                            true => Exit(1, error.to_string()).into(),
                            false => error,
                        }
                    });
                }
                each_path(s, m, Method::POST, |id| {
                    query(&format!("/containers/{id}/start"), &checkpoint)
                })
                .await
            })
        },
    }
}

/// Creates, pulling the image where the policy says so. Returns the ID. `failure` is the exit status if valid flags fail.
async fn make(s: &Session, m: &ArgMatches, attach: bool, failure: u8) -> Result<String> {
    let client = &s.client;
    let image = required(m, "image")?;
    let pull = text(m, "pull").unwrap_or("missing");
    if !["always", "missing", "never"].contains(&pull) {
        return Err(Exit(
            125,
            format!("invalid pull option: '{pull}': must be one of \"always\", \"missing\" or \"never\""),
        )
        .into());
    }
    let exit = |status: u8, e: anyhow::Error| {
        anyhow::Error::from(Exit(status, format!("shoal: {}", error_message(&e))))
    };
    let refused = |e: anyhow::Error| exit(failure, e);
    let mut body = options::request(m, attach).map_err(|e| exit(125, e))?;
    let id_file = text(m, "cidfile")
        .map(IdFile::create)
        .transpose()
        .map_err(refused)?;
    settings::add_proxies(&mut body, &client.target().to_string());
    let logins = on(m, "use-api-socket")
        .then(|| api_socket::add(client, &mut body))
        .flatten();
    if let Some((rows, columns)) = size() {
        body["HostConfig"]["ConsoleSize"] = json!([rows, columns]);
    }
    let platform = &*settings::platform(text(m, "platform"));
    if pull == "always" {
        fetch(client, image, platform, on(m, "quiet"))
            .await
            .map_err(refused)?;
    }
    let path = query(
        "/containers/create",
        &[
            ("name", text(m, "name").unwrap_or_default()),
            ("platform", platform),
        ],
    );
    let first: shoal_api_client::Result<Json> = client.submit(&path, &body).await;
    let created = match first {
        Err(e) if e.status() == Some(404) && pull == "missing" => {
            if !on(m, "quiet") {
                eprintln!("Unable to find image '{}' locally", with_tag(image));
            }
            fetch(client, image, platform, on(m, "quiet"))
                .await
                .map_err(refused)?;
            client.submit(&path, &body).await.map_err(|e| refused(e.into()))?
        }
        other => other.map_err(|e| refused(e.into()))?,
    };
    print_warnings(&created, "WARNING: ");
    let id = created["Id"].text().to_owned();
    if let Some(file) = id_file {
        file.write(&id).map_err(refused)?;
    }
    if let Some(config) = logins {
        api_socket::copy_config(client, &id, config)
            .await
            .map_err(refused)?;
    }
    Ok(id)
}

async fn fetch(client: &Client, image: &str, platform: &str, quiet: bool) -> Result<()> {
    let path = query(
        "/images/create",
        &[("fromImage", &with_tag(image)), ("platform", platform)],
    );
    let lines = client
        .lines(Method::POST, &path, Body::Empty, auth(image))
        .await?;
    // Standard output belongs to the container.
    progress::show_on(std::io::stderr(), lines, quiet).await.map(drop)
}

async fn foreground(s: &Session, m: &ArgMatches) -> Result<u8> {
    let detach = on(m, "detach");
    let (stdin, tty) = (on(m, "interactive"), on(m, "tty"));
    if tty && stdin && !detach && !is_terminal() {
        bail!("the input device is not a TTY");
    }
    if detach && given(m, "attach") && is_docker() {
        bail!("conflicting options: cannot specify both --attach and --detach");
    }
    let id = make(s, m, !detach, 125).await?;
    if detach {
        let started = s.client.post(&format!("/containers/{id}/start")).await;
        if started.is_ok() || is_docker() {
            println!("{id}");
        }
        started.map_err(|e| Exit(start_code(&e.to_string()), format!("shoal: {e}")))?;
        return Ok(0);
    }
    let streams = Streams {
        stdin,
        ..options::streams(m, true)?
    };
    if !streams.stdout && !streams.stderr {
        println!("{id}");
    }
    let session = Foreground {
        id: &id,
        streams,
        checkpoint: &[],
        tty,
        removed: on(m, "rm"),
        sig_proxy: on(m, "sig-proxy"),
        detach_keys: &settings::detach_keys(text(m, "detach-keys")),
    };
    attached(&s.client, session).await
}

/// A container that is started with our terminal or pipes at its streams.
struct Foreground<'a> {
    id: &'a str,
    streams: Streams,
    /// Parameters of the start.
    checkpoint: &'a [(&'a str, &'a str)],
    tty: bool,
    /// It goes when it ends.
    removed: bool,
    /// If false, a signal ends this client and the container keeps running.
    sig_proxy: bool,
    detach_keys: &'a str,
}

/// Attach first, wait second, start third: nothing that it prints and no exit is missed.
async fn attached(client: &Client, session: Foreground<'_>) -> Result<u8> {
    let Foreground {
        id,
        streams,
        checkpoint,
        tty,
        removed,
        sig_proxy,
        detach_keys,
    } = session;
    let stdin = streams.stdin;
    let stream = open_streams(client, id, streams, detach_keys).await?;
    let condition = if removed { "removed" } else { "next-exit" };
    let end = begin_wait(client, id, condition).await?;
    let started = client
        .post(&query(&format!("/containers/{id}/start"), checkpoint))
        .await;
    if let Err(e) = started {
        if removed {
            // The script's next command may use the name again.
            let _ = tokio::time::timeout(REMOVAL_TIMEOUT, exit_status(end)).await;
        }
        let text = e.to_string();
        return Err(Exit(start_code(&text), format!("shoal: {text}")).into());
    }
    let raw = if tty { Raw::enter() } else { None };
    let signals = sig_proxy.then(|| shoal_node_spawn::spawn(forward_signals(client.clone(), id.to_owned())));
    let resizes =
        tty.then(|| shoal_node_spawn::spawn(follow_size(client.clone(), format!("/containers/{id}"))));
    let status = match join(stream, stdin, tty).await {
        Ok(()) if tty && stdin && runs_on(client, id).await => Ok(0),
        Ok(()) => exit_status(end).await,
        Err(error) => Err(error),
    };
    for task in [signals, resizes].into_iter().flatten() {
        task.abort();
    }
    drop(raw);
    status
}

/// Returns once the daemon has registered the wait.
pub(super) async fn begin_wait(client: &Client, id: &str, condition: &str) -> Result<ByteStream> {
    let path = query(&format!("/containers/{id}/wait"), &[("condition", condition)]);
    Ok(client
        .stream(Method::POST, &path, Body::Empty, HeaderMap::new())
        .await?
        .1)
}

pub(super) async fn exit_status(mut wait: ByteStream) -> Result<u8> {
    let mut body = Vec::new();
    while let Some(chunk) = wait.next().await {
        body.extend_from_slice(&chunk?);
    }
    let answer: Json = serde_json::from_slice(&body)?;
    if let Some(message) = answer["Error"]["Message"].as_str().filter(|e| !e.is_empty()) {
        return Err(Exit(125, format!("shoal: {message}")).into());
    }
    Ok(u8::try_from(answer["StatusCode"].as_i64().unwrap_or(1) & 0xff).unwrap_or(1))
}

/// The daemon ends the stream when the detach keys are typed, and otherwise once the end of the run can be seen. One that its
/// restart policy has started again has ended too.
async fn runs_on(client: &Client, id: &str) -> bool {
    let info: shoal_api_client::Result<Json> = client.get(&format!("/containers/{id}/json")).await;
    info.is_ok_and(|info| {
        info["State"]["Running"] == true && info["State"]["Restarting"] != true && info["RestartCount"] == 0
    })
}

/// Docker's rule: not found is 127, not executable 126, anything else 125.
fn start_code(message: &str) -> u8 {
    if message.contains("executable file not found") || message.contains("no such file or directory") {
        127
    } else if message.contains("permission denied") || message.contains("is a directory") {
        126
    } else {
        125
    }
}

/// Opens the standard streams of a container.
pub(super) async fn open_streams(
    client: &Client,
    id: &str,
    streams: Streams,
    keys: &str,
) -> Result<Attachment> {
    let [stdin, stdout, stderr] =
        [streams.stdin, streams.stdout, streams.stderr].map(|wanted| if wanted { "1" } else { "" });
    let path = query(
        &format!("/containers/{id}/attach?stream=1"),
        &[
            ("stdin", stdin),
            ("stdout", stdout),
            ("stderr", stderr),
            ("detachKeys", keys),
        ],
    );
    Ok(client.attach(&path, Body::Empty).await?)
}

/// Keeps the terminal of the container or exec at `path` the same size as ours.
pub(super) async fn follow_size(client: Client, path: String) {
    let Ok(mut resizes) = Resizes::watch() else {
        return;
    };
    loop {
        if let Some((rows, columns)) = size() {
            // A failure only means that it has ended.
            let _ = client.post(&format!("{path}/resize?h={rows}&w={columns}")).await;
        }
        resizes.wait().await;
    }
}

/// Sends our signals to the container. They are caught from this call on, before any of its output is shown.
pub(super) fn forward_signals(client: Client, id: String) -> impl Future<Output = ()> {
    let caught = Signals::catch();
    async move {
        let Ok(mut signals) = caught else { return };
        loop {
            let name = signals.receive().await;
            let path = query(&format!("/containers/{id}/kill"), &[("signal", name)]);
            let _ = client.post(&path).await;
        }
    }
}
