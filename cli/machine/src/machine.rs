//! The machine, with `status`, `shell` and `stop`.

use crate::lima::Lima;
use crate::program::output;
use crate::provider::{Provider, local_path, open_lock};
use crate::wsl::Wsl;
use anyhow::{Context, Result, bail, ensure};
use serde::Serialize;
use shoal_api_client::{Client, Contexts};
use shoal_api_types::system::Version;
use shoal_cli_platform::file;
use shoal_node_core_machine::{State, guest};
use std::fs::{File, TryLockError};
use std::process::Command;
use std::time::Duration;

pub(crate) const ABSENT: &str = "there is no machine: `shoal machine start` creates it";
/// The volumes' names at the last stop, so that `rm` need not start the machine to name them.
pub(crate) const VOLUMES_FILE: &str = "volumes";
const ENGINE_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Machine {
    pub(crate) provider: Box<dyn Provider>,
    pub(crate) contexts: Contexts,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Status {
    /// `absent`, `stopped`, `broken`, `degraded` (the engine does not respond) or `running`.
    pub state: &'static str,
    pub provider: &'static str,
    pub endpoint: String,
    pub version: String,
    /// The reason and remedy, unless it is running.
    pub message: String,
}

impl Machine {
    pub fn new(contexts: Contexts) -> Result<Machine> {
        let provider: Box<dyn Provider> = if cfg!(windows) {
            Box::new(Wsl::find()?)
        } else {
            Box::new(Lima::find()?)
        };
        Ok(Machine { provider, contexts })
    }

    pub async fn status(&self) -> Result<Status> {
        let mut status = Status {
            provider: self.provider.name(),
            ..Status::default()
        };
        (status.state, status.message) = match self.provider.state()? {
            State::Absent => ("absent", ABSENT.into()),
            State::DataOnly => ("absent", format!("{ABSENT}, with the data disk that was kept")),
            State::Stopped => ("stopped", "`shoal machine start` starts it".into()),
            State::Broken(reason) => (
                "broken",
                format!("{reason}; run `shoal machine stop --force`, then start it"),
            ),
            State::Running => {
                status.endpoint = self.provider.endpoint()?;
                match engine_version(&status.endpoint).await {
                    Ok(version) => {
                        status.version = version;
                        ("running", String::new())
                    }
                    Err(error) => (
                        "degraded",
                        format!("{error}; `shoal machine start` starts it, or reports why it cannot"),
                    ),
                }
            }
        };
        Ok(status)
    }

    /// Returns the command's exit code.
    pub async fn shell(&self, words: &[String]) -> Result<u8> {
        // Lima would exit with 0 without running anything.
        ensure!(
            self.provider.state()? == State::Running,
            "the machine is not running: run `shoal machine start`"
        );
        // Ctrl-C is for the child.
        tokio::spawn(async { while tokio::signal::ctrl_c().await.is_ok() {} });
        let status = tokio::process::Command::from(self.provider.shell(words))
            .status()
            .await?;
        Ok(status
            .code()
            .and_then(|code| u8::try_from(code).ok())
            .unwrap_or(u8::MAX))
    }

    pub fn stop(&self, force: bool) -> Result<()> {
        // Force is the way out when another command hangs.
        let _lock = (!force).then(lock).transpose()?;
        match self.provider.state()? {
            State::Absent | State::DataOnly => bail!(ABSENT),
            State::Stopped => {}
            _ if force => self.provider.power_off(true)?,
            State::Broken(reason) => {
                bail!("the machine is broken: {reason}; run `shoal machine stop --force`")
            }
            State::Running => self.shut_down()?,
        }
        println!("The machine is stopped.");
        Ok(())
    }

    pub(crate) fn shut_down(&self) -> Result<()> {
        if let Ok(names) = output(&mut self.guest("volumes")) {
            // A full disk must not prevent the stop.
            let _ = file::replace(&local_path(VOLUMES_FILE)?, names.as_bytes());
        }
        println!("Stopping the containers");
        output(&mut self.guest("stop"))
            .context("could not stop the containers (`shoal machine stop --force` powers the machine off)")?;
        self.provider.power_off(false)
    }

    /// A command of the guest's script.
    pub(crate) fn guest(&self, verb: &str) -> Command {
        let mut command = self.provider.as_root();
        command.args([guest::PATH, verb]);
        command
    }
}

pub(crate) fn lock() -> Result<File> {
    let file = open_lock("lock")?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            bail!("another `shoal machine` command is running: wait until it ends")
        }
        Err(TryLockError::Error(error)) => Err(error).context("could not lock the machine"),
    }
}

pub(crate) async fn engine_version(endpoint: &str) -> Result<String> {
    let request = async {
        let mut client = Client::new(endpoint.parse()?)?;
        client.negotiate().await?;
        // The field `Version` has that of the compatible Docker.
        let platform = client.get::<Version>("/version").await?.platform;
        anyhow::Ok(platform.name.trim_start_matches("Shoal ").to_owned())
    };
    let response = tokio::time::timeout(ENGINE_TIMEOUT, request)
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()));
    response.with_context(|| format!("the engine does not respond at {endpoint}"))
}
