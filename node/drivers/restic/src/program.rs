//! The program on this host, and the environment that all its runs share.

use crate::Result;
use crate::process::{Process, local};
use shoal_api_types::backup::{FailureKind, JobError};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// The first release with exit codes for a missing repository, a lock and a wrong password.
const OLDEST: [u32; 3] = [0, 17, 1];
pub(crate) const HOW_TO_INSTALL: &str = "install restic 0.17.1 or later in the daemon's PATH, from your distribution or \
    https://github.com/restic/restic/releases";

#[derive(Clone)]
pub struct Restic {
    pub program: PathBuf,
    /// For caches and temporary files. The caller empties it at each start.
    pub tmp: PathBuf,
    /// The values of `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
    pub proxies: [String; 3],
    /// A run that makes no progress for this long is ended.
    pub stall_timeout: Duration,
}

impl Restic {
    pub fn new(tmp: PathBuf, proxies: [String; 3]) -> Self {
        Self {
            program: "restic".into(),
            tmp,
            proxies,
            stall_timeout: Duration::from_secs(90),
        }
    }

    /// Fails if the program is missing or too old. Never cached, so an installation needs no restart.
    pub async fn version(&self) -> Result<String> {
        let mut command = self.command();
        command.arg("version");
        let process = Process::start(command, None, self.stall_timeout).await?;
        let output = process.finish().await?.output;
        check_version(&String::from_utf8_lossy(&output))
    }

    /// A private directory, which is deleted when dropped.
    pub fn scratch(&self) -> Result<Arc<TempDir>> {
        let created = std::path::absolute(&self.tmp).and_then(|tmp| TempDir::with_prefix_in("restic-", tmp));
        created
            .map(Arc::new)
            .map_err(local("create a temporary directory"))
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.env_clear().current_dir("/").stdin(Stdio::null());
        for name in ["PATH", "SSL_CERT_FILE", "SSL_CERT_DIR"] {
            command.envs(std::env::var_os(name).map(|value| (name, value)));
        }
        command.envs(
            ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"]
                .into_iter()
                .zip(&self.proxies),
        );
        // restic's buffers grow with the number of CPUs.
        command.envs([("GOMAXPROCS", "2"), ("GOMEMLIMIT", "256MiB")]);
        command
    }
}

pub(crate) fn is_at_least(version: &str, oldest: [u32; 3]) -> bool {
    version
        .split(|c: char| !c.is_ascii_digit())
        .map_while(|number| number.parse::<u32>().ok())
        .ge(oldest)
}

fn check_version(output: &str) -> Result<String> {
    let word = output
        .strip_prefix("restic ")
        .and_then(|rest| rest.split_whitespace().next());
    let version: String = word.unwrap_or("of an unknown version").chars().take(40).collect();
    match is_at_least(&version, OLDEST) {
        true => Ok(version),
        false => Err(JobError::new(
            FailureKind::Restic,
            format!("restic {version} is too old: {HOW_TO_INSTALL}"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_number() {
        for (version, is_usable) in [
            ("0.9.6", false),
            ("0.17.0-1", false),
            ("0.17.1", true),
            ("0.18.1-dev", true),
            ("1.0.0", true),
            ("x", false),
        ] {
            let checked = check_version(&format!("restic {version} compiled with go1.24"));
            assert_eq!(checked.is_ok(), is_usable, "{version}");
        }
        shoal_tests_mutate::mutations(&["restic 0.18.0 compiled"], 500, |input| {
            drop(check_version(&String::from_utf8_lossy(input)));
        });
    }

    #[tokio::test]
    async fn a_missing_program_says_how_to_get_it() {
        let empty = tempfile::tempdir().unwrap();
        let mut restic = Restic::new(empty.path().into(), Default::default());
        restic.program = empty.path().join("restic");
        let error = restic.version().await.unwrap_err();
        assert!(
            error.kind == FailureKind::Restic && error.message.contains(HOW_TO_INSTALL),
            "{error}"
        );
    }
}
