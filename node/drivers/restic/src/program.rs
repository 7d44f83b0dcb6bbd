//! The program on this host, and the environment that all its runs share.

use crate::Result;
use crate::process::Process;
use crate::scratch::Scratch;
use shoal_api_types::backup::restic::{bundled_with, check_version};
use shoal_api_types::backup::{FailureKind, JobError};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

#[derive(Clone)]
pub struct Restic {
    /// The program that `SHOAL_RESTIC` names. If it is missing, no other takes its place.
    chosen: Option<PathBuf>,
    bundled: Option<PathBuf>,
    /// Runs if the release has no restic of its own.
    fallback: PathBuf,
    /// For caches and temporary files. The caller empties it at each start.
    pub tmp: PathBuf,
    /// Takes its place while that disk is full or has failed. It may be in memory, so it gets no cache.
    pub spare_tmp: Option<PathBuf>,
    /// The values of `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
    pub proxies: [String; 3],
    /// A run that makes no progress for this long is ended.
    pub stall_timeout: Duration,
}

impl Restic {
    pub fn new(tmp: PathBuf, proxies: [String; 3]) -> Self {
        Self {
            chosen: std::env::var_os("SHOAL_RESTIC")
                .filter(|path| !path.is_empty())
                .map(PathBuf::from),
            bundled: std::env::current_exe().ok().and_then(|own| bundled_with(&own)),
            fallback: "restic".into(),
            tmp,
            spare_tmp: None,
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
            .map_err(|why| JobError::new(FailureKind::Restic, why))
    }

    /// A private directory on the usual disk.
    pub async fn scratch(&self) -> Result<Scratch> {
        Scratch::create(self.tmp.clone(), None).await
    }

    pub(crate) fn command(&self) -> Command {
        let bundled = self.bundled.as_ref().filter(|path| path.exists());
        let mut command = Command::new(self.chosen.as_ref().or(bundled).unwrap_or(&self.fallback));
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

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_types::backup::restic::HOW_TO_INSTALL;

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

    #[test]
    fn the_chosen_program_comes_before_the_bundled_one_and_the_path() {
        let prefix = tempfile::tempdir().unwrap();
        let mut restic = Restic::new(prefix.path().into(), Default::default());
        // The kernel's name for a program that an upgrade has replaced.
        restic.bundled = bundled_with(&prefix.path().join("bin/shoald (deleted)"));
        assert_eq!(restic.command().get_program(), "restic");
        let bundled = prefix.path().join("libexec/shoal/restic");
        std::fs::create_dir_all(bundled.parent().unwrap()).unwrap();
        std::fs::write(&bundled, "").unwrap();
        assert_eq!(restic.command().get_program(), bundled);
        restic.chosen = Some("/opt/restic".into());
        assert_eq!(restic.command().get_program(), "/opt/restic");
    }

    #[tokio::test]
    async fn a_missing_program_says_how_to_get_it() {
        let empty = tempfile::tempdir().unwrap();
        let mut restic = Restic::new(empty.path().into(), Default::default());
        restic.fallback = empty.path().join("restic");
        let error = restic.version().await.unwrap_err();
        assert!(
            error.kind == FailureKind::Restic && error.message.contains(HOW_TO_INSTALL),
            "{error}"
        );
    }
}
