//! A host that runs scripts, and its lines of progress.

use crate::ssh::{self, Output, Session};
use anyhow::{Context, Result, anyhow, ensure};
use futures_util::{StreamExt, stream};
use shoal_node_core_provision::Destination;
use std::fmt::Display;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::sync::Mutex;

/// By default sshd drops connections while ten others log in, and all hosts may share one jump host.
const LOGINS_MAX: usize = 8;
const PARALLEL_MAX: usize = 32;
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(900);

/// Its errors do not name the host: [`all`] and [`Host::named`] add that.
pub struct Host {
    pub destination: Destination,
    /// Whether the login writes to standard output, which breaks Docker's `ssh://`.
    pub is_noisy: bool,
    name_width: usize,
    /// Empty after a failed or cancelled call; the next one connects again.
    session: Mutex<Option<Session>>,
}

impl Host {
    /// Connects to all hosts and becomes root there. The error has every host that failed.
    pub async fn connect(destinations: &[Destination]) -> Result<Vec<Host>> {
        gather(Host::connect_each(destinations, true).await)
    }

    pub(crate) async fn connect_each(
        destinations: &[Destination],
        shows_progress: bool,
    ) -> Vec<Result<Host>> {
        let name_width = destinations
            .iter()
            .map(|one| one.to_string().len())
            .max()
            .unwrap_or(0);
        let logins = stream::iter(destinations).map(|destination| async move {
            if shows_progress {
                report(destination, name_width, "connecting");
            }
            let session = Session::open(destination)
                .await
                .map_err(|error| named(destination, &error))?;
            Ok(Host {
                destination: destination.clone(),
                is_noisy: session.is_noisy,
                name_width,
                session: Mutex::new(Some(session)),
            })
        });
        // Prompts must not overlap.
        let parallel = if ssh::is_interactive() { 1 } else { LOGINS_MAX };
        logins.buffered(parallel).collect().await
    }

    /// Prints a line of progress.
    pub fn report(&self, text: impl Display) {
        report(&self.destination, self.name_width, &text.to_string());
    }

    pub fn named(&self, error: anyhow::Error) -> anyhow::Error {
        named(&self.destination, &error)
    }

    /// Runs `script` with `sh -eu` as root, and returns its trimmed output. Values go into `args`, and never into the script.
    pub async fn run(&self, script: &'static str, args: &[&str]) -> Result<String> {
        Ok(self.output(script, args, &[]).await?.checked()?.text())
    }

    /// Like [`Host::run`], with standard input, and for any exit code.
    pub async fn output(&self, script: &'static str, args: &[&str], input: &[u8]) -> Result<Output> {
        tokio::time::timeout(
            SCRIPT_TIMEOUT,
            self.stream(script, args, input, input.len() as u64),
        )
        .await
        .with_context(|| format!("no response within {SCRIPT_TIMEOUT:?}"))?
    }

    /// The script must read its input before it writes much.
    pub(crate) async fn stream(
        &self,
        script: &'static str,
        args: &[&str],
        input: impl AsyncRead + Unpin,
        length: u64,
    ) -> Result<Output> {
        let mut slot = self.session.lock().await;
        let mut session = match slot.take_if(Session::is_open) {
            Some(session) => session,
            None => Session::open(&self.destination).await?,
        };
        let output = session.run(script, args, input, length).await?;
        *slot = Some(session);
        Ok(output)
    }
}

/// Runs `step` for all hosts in parallel, with each one's index, and lets all finish. The error has every host that failed.
pub async fn all<T>(hosts: &[Host], step: impl AsyncFn(usize, &Host) -> Result<T>) -> Result<Vec<T>> {
    let step = &step;
    let steps = stream::iter(hosts.iter().enumerate())
        .map(|(index, host)| async move { step(index, host).await.map_err(|error| host.named(error)) });
    gather(steps.buffered(PARALLEL_MAX).collect().await)
}

pub(crate) fn gather<T>(results: Vec<Result<T>>) -> Result<Vec<T>> {
    let errors: Vec<String> = results
        .iter()
        .filter_map(|result| Some(result.as_ref().err()?.to_string()))
        .collect();
    ensure!(errors.is_empty(), errors.join("\n"));
    results.into_iter().collect()
}

fn named(destination: &Destination, error: &anyhow::Error) -> anyhow::Error {
    anyhow!(
        "{destination}: {}",
        ssh::printable(&format!("{error:#}")).replace('\n', "\n    ")
    )
}

fn report(destination: &Destination, width: usize, text: &str) {
    println!("{:width$}  {}", destination.to_string(), ssh::printable(text));
}
