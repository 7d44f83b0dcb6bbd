//! The lock of a stack, held for the length of one command.

use super::api;
use crate::exit::interruption;
use crate::leaf::Session;
use anyhow::{Context, Result, anyhow, bail};
use clap::ArgMatches;
use shoal_api_client::{Client, Error};
use shoal_api_types::go::percent_encode;
use shoal_api_types::swarm::{LockAction, STACK_LOCK_LEASE, StackLockRequest};
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

const WAIT_INTERVAL: Duration = Duration::from_millis(500);
/// A lock that cannot be released expires.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct Lock {
    client: Client,
    stack: String,
    token: String,
    holder: String,
    /// False if the cluster has no locks.
    is_held: bool,
    lost: CancellationToken,
    interrupted: CancellationToken,
    ended: CancellationToken,
    /// What an interruption leaves behind.
    consequence: Arc<Mutex<String>>,
}

impl Lock {
    /// Waits while another command has it.
    pub async fn take(s: &Session, m: &ArgMatches, stack: &str, command: &str) -> Result<Lock> {
        Self::with_token(s, m, stack, command, format!("{:x}", rand::random::<u128>())).await
    }

    /// The lease that keeps the service of `stack run`. It makes no other command wait.
    pub async fn for_run(s: &Session, m: &ArgMatches, stack: &str, token: String) -> Result<Lock> {
        Self::with_token(s, m, stack, "run", token).await
    }

    async fn with_token(
        s: &Session,
        m: &ArgMatches,
        stack: &str,
        command: &str,
        token: String,
    ) -> Result<Lock> {
        let mut lock = Lock {
            client: s.client.clone(),
            stack: stack.into(),
            token,
            holder: format!(
                "`stack {command}` (process {} on {})",
                std::process::id(),
                shoal_cli_platform::host_name()
            ),
            is_held: false,
            lost: CancellationToken::new(),
            interrupted: CancellationToken::new(),
            ended: CancellationToken::new(),
            consequence: Arc::default(),
        };
        let (began, mut action) = (Instant::now(), LockAction::Take);
        loop {
            let sent = api::retry(async || match lock.send(action).await {
                Err(error) if error.status().is_some_and(|status| status < 500 || status == 501) => {
                    Ok(Err(error))
                }
                sent => Ok(Ok(sent?)),
            });
            match sent.await? {
                Ok(()) => break,
                Err(Error::Daemon { status: 409, message }) => {
                    if super::args::timeout(m).is_some_and(|timeout| began.elapsed() >= timeout) {
                        bail!("timed out waiting for stack {stack}, and nothing was changed: {message}");
                    }
                    if std::mem::replace(&mut action, LockAction::Wait) == LockAction::Take {
                        eprintln!("waiting for stack {stack}: {message}");
                    }
                }
                // The command itself says what is wrong with a name or a role, and notes an earlier release.
                Err(error) if api::is_unavailable(&error) || error.status() == Some(400) => return Ok(lock),
                Err(error) => return Err(error).with_context(|| format!("could not lock stack {stack}")),
            }
            tokio::time::sleep(WAIT_INTERVAL).await;
        }
        lock.is_held = true;
        // Compose's builds and the packing of files block this thread.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let keeper = lock.clone();
        let spawned = std::thread::Builder::new().spawn(move || runtime.block_on(keeper.keep()));
        spawned.context("could not start the thread that renews the stack's lock")?;
        Ok(lock)
    }

    /// Runs `work` unless the lock is lost, and releases the lock.
    pub async fn during<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let result = tokio::select! {
            biased;
            // The other thread ends the process.
            () = self.interrupted.cancelled() => std::future::pending().await,
            () = self.lost.cancelled() => Err(self.superseded()),
            result = work => result,
        };
        self.ended.cancel();
        self.release().await;
        result
    }

    /// Sets what Ctrl-C prints from now on.
    pub fn on_interruption(&self, consequence: &str) {
        if let Ok(mut text) = self.consequence.lock() {
            consequence.clone_into(&mut text);
        }
    }

    /// Precedes writes, because this process may have been suspended since the last renewal.
    pub async fn confirm(&self) -> Result<()> {
        api::retry(async || match self.send(LockAction::Renew).await {
            Err(error) if error.status() == Some(409) => Err(self.superseded()),
            // An earlier release has become the leader.
            Err(error) if api::is_unavailable(&error) || !self.is_held => Ok(()),
            sent => Ok(sent?),
        })
        .await
    }

    async fn keep(self) {
        let renew = async {
            loop {
                tokio::time::sleep(STACK_LOCK_LEASE / 5).await;
                let sent = tokio::time::timeout(STACK_LOCK_LEASE / 2, self.send(LockAction::Renew)).await;
                if sent.is_ok_and(|sent| sent.is_err_and(|error| error.status() == Some(409))) {
                    self.lost.cancel();
                }
            }
        };
        // The handlers stay installed, so this thread must go on ending the process after the command's work.
        let renew = async {
            self.ended.run_until_cancelled(renew).await;
            std::future::pending().await
        };
        let status = tokio::select! {
            status = interruption() => status,
            status = renew => status,
        };
        // No write may follow the release.
        self.interrupted.cancel();
        if let Ok(text) = self.consequence.lock()
            && !text.is_empty()
            && !self.ended.is_cancelled()
        {
            // Its reader may have gone.
            let _ = writeln!(std::io::stderr(), "interrupted: {text}");
        }
        self.release().await;
        std::process::exit(status.into());
    }

    async fn release(&self) {
        if self.is_held {
            let _ = tokio::time::timeout(RELEASE_TIMEOUT, self.send(LockAction::Release)).await;
        }
    }

    async fn send(&self, action: LockAction) -> Result<(), Error> {
        let request = StackLockRequest {
            action,
            token: self.token.clone(),
            holder: self.holder.clone(),
        };
        let path = format!("/shoal/stack-locks/{}", percent_encode(&self.stack));
        self.client.post_json(&path, &request).await
    }

    fn superseded(&self) -> anyhow::Error {
        anyhow!(
            "another command has taken over stack {}, because this one could not renew its lock: check `shoal stack diff`",
            self.stack
        )
    }
}
