//! Serves the engine on named pipes, with one `wsl.exe` for each connection. It parses no HTTP and opens no port.

use crate::provider::{Provider, open_lock};
use crate::server;
use crate::wsl::Wsl;
use anyhow::{Context, Result};
use shoal_cli_platform::pipe::{Listener, Pipe};
use shoal_node_core_machine::guest;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, copy, sink, split};
use tokio::process::{Child, Command};
use tokio::sync::Semaphore;

const DOCKER_PIPE: &str = "//./pipe/docker_engine";
/// For each pipe. A connection occupies up to two of tokio's 512 blocking threads.
const CONNECTIONS_MAX: usize = 120;
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Keeps the distribution running, and returns when it stops.
pub async fn serve() -> Result<()> {
    let (wsl, name) = (Arc::new(Wsl::find()?), server::pipe());
    let own = Listener::bind(&name)
        .with_context(|| format!("could not create the pipe {name}, which another process may have"))?;
    for listener in [own].into_iter().chain(Listener::bind(DOCKER_PIPE)) {
        tokio::spawn(accept(listener, wsl.clone()));
    }
    let lock = open_lock(server::LOCK)?;
    lock.lock().context("could not take the server's lock")?;
    // Released by the exit, together with the pipes.
    std::mem::forget(lock);
    let mut holder = spawn(&wsl, &[guest::PATH, "hold"])?;
    // `wait` would close the input, which ends the holder.
    let _input = holder.stdin.take();
    eprintln!("the machine has stopped ({})", holder.wait().await?);
    Ok(())
}

fn spawn(wsl: &Wsl, words: &[&str]) -> Result<Child> {
    let mut command = Command::from(wsl.as_root());
    command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped());
    command
        .kill_on_drop(true)
        .spawn()
        .context("could not run wsl.exe")
}

async fn accept(mut listener: Listener, wsl: Arc<Wsl>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = permits.clone().acquire_owned().await {
        let accepted = listener.accept().await;
        let Ok(pipe) = accepted.inspect_err(|error| eprintln!("could not accept a connection: {error}"))
        else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let wsl = wsl.clone();
        tokio::spawn(async move {
            if let Err(error) = relay(pipe, &wsl).await {
                eprintln!("could not relay a connection: {error:#}");
            }
            drop(permit);
        });
    }
}

/// Ends with the engine's output, which continues after the client has ended its input.
async fn relay(pipe: Pipe, wsl: &Wsl) -> Result<()> {
    let mut child = spawn(wsl, &["shoal", "system", "dial-stdio"])?;
    let (mut input, mut output) = child
        .stdin
        .take()
        .zip(child.stdout.take())
        .context("wsl.exe has no streams")?;
    let (mut reader, mut writer) = split(pipe);
    let upload = tokio::spawn(async move {
        let _ = copy(&mut reader, &mut input).await;
        drop(input);
        // A client may read an early error only after it has sent its whole request.
        let _ = copy(&mut reader, &mut sink()).await;
    });
    // An error means that the client has gone.
    if copy(&mut output, &mut writer).await.is_ok() {
        let _ = writer.shutdown().await;
    }
    upload.abort();
    Ok(())
}
