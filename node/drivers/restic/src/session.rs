//! The commands of one job on one repository. They share a cache, which is deleted afterwards.

use crate::diagnosis::{LOCKED, NO_REPOSITORY, UNDELETED};
use crate::process::{Exit, Process, local};
use crate::{Restic, Result, Scratch, snapshot};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::restic::is_at_least;
use shoal_api_types::backup::{CLUSTER_REPOSITORY, FailureKind, JobError, Repository, StoredSnapshot};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

const CA_FILE: &str = "ca.pem";
/// Keeps a command line within the kernel's limit.
const IDS_MAX: usize = 1000;
/// Reading one takes a run of restic.
const LOCKS_MAX: usize = 8;
/// After this, restic removes a lock without looking for its process.
const LOCK_LIFETIME: Duration = Duration::from_secs(30 * 60);
/// The first release with `--exclude-xattr`.
const EXCLUDES_XATTRS: [u32; 3] = [0, 18, 0];

pub struct Session {
    restic: Restic,
    version: String,
    repository: Repository,
    pub(crate) scratch: Arc<Scratch>,
}

impl Session {
    /// Does not contact the target yet.
    pub async fn new(restic: &Restic, repository: &Repository) -> Result<Self> {
        let credentials = &repository.credentials;
        let has_keys = !credentials.access_key_id.0.is_empty() && !credentials.secret_access_key.0.is_empty();
        // Other backends run programs, and without keys restic would query the cloud's metadata service.
        if !(repository.location.starts_with('/') || (repository.location.starts_with("s3:") && has_keys)) {
            let message =
                "a target must be a directory, or S3 with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
            return Err(JobError::new(FailureKind::Config, message));
        }
        let version = restic.version().await?;
        // A restore must also work on a full disk.
        let scratch = Arc::new(Scratch::create(restic.tmp.clone(), restic.spare_tmp.clone()).await?);
        let written = tokio::fs::write(scratch.path().join(CA_FILE), &credentials.ca_certificate).await;
        written.map_err(local("write the CA certificate"))?;
        Ok(Self {
            restic: restic.clone(),
            version,
            repository: repository.clone(),
            scratch,
        })
    }

    /// Opens the repository, or creates it if that is allowed. Removes the locks that restic can prove to be stale.
    pub async fn prepare(&self) -> Result<()> {
        let unlock = self.writing(&["unlock"])?;
        let exit = self.run(self.reading(&["list", "locks"])).await?;
        if self.init_if_missing(&exit).await? {
            return Ok(());
        }
        let locks = String::from_utf8_lossy(&self.output(exit).await?).into_owned();
        for id in locks.split_whitespace().take(LOCKS_MAX) {
            if names_live_process(&self.run(self.reading(&["cat", "lock", id])).await?.output) {
                return Ok(());
            }
        }
        if !locks.is_empty() {
            // If this fails and a lock matters, the next command reports it.
            self.run(unlock).await?;
        }
        Ok(())
    }

    /// Oldest first. Creates the repository if that is allowed.
    pub async fn snapshots(&self) -> Result<Vec<StoredSnapshot>> {
        let exit = self.run(self.reading(&["snapshots", "--json"])).await?;
        match self.init_if_missing(&exit).await? {
            true => Ok(Vec::new()),
            false => snapshot::parse_list(&self.output(exit).await?),
        }
    }

    pub async fn forget(&self, ids: &[String], prune: bool) -> Result<()> {
        for ids in ids.chunks(IDS_MAX) {
            let args: Vec<&str> = ["forget", "--"]
                .into_iter()
                .chain(ids.iter().map(String::as_str))
                .collect();
            self.run_exclusive(&args).await?;
        }
        // restic can exit with 0 although the target has refused a deletion.
        if !ids.is_empty() && self.snapshots().await?.iter().any(|left| ids.contains(&left.id)) {
            return Err(JobError::new(FailureKind::Target, UNDELETED));
        }
        if !prune {
            return Ok(());
        }
        match self.run_exclusive(&["prune"]).await {
            // Deleting whole files needs no space.
            Err(error) if error.kind == FailureKind::TargetFull => {
                self.run_exclusive(&["prune", "--max-repack-size=0"]).await
            }
            done => done,
        }
    }

    /// `subset` is the part of the data to read; empty for none.
    pub async fn check(&self, subset: &str) -> Result<()> {
        let command = self.reading(&["check", &format!("--read-data-subset={subset}")]);
        self.output(self.run(command).await?).await.map(drop)
    }

    /// Restores the contents of a snapshot's directory, but not its own owner and mode. With a `path` in that directory,
    /// restores only that, as an entry of `target`. `skipped` is relative to what is restored.
    pub async fn restore(
        &self,
        snapshot: &str,
        directory: &str,
        path: &str,
        skipped: &[String],
        target: &Path,
    ) -> Result<()> {
        let mut command = self.reading(&["restore", "--sparse"]);
        let (parent, entry) = path.rsplit_once('/').unwrap_or(("", path));
        let literal = |path: &str| {
            let escape = |c| r"\*?[".contains(c).then_some('\\').into_iter().chain([c]);
            String::from_iter(path.chars().flat_map(escape))
        };
        if !entry.is_empty() {
            command.arg(format!("--include=/{}", literal(entry)));
        }
        // restic accepts only one of the two options.
        command.args(skipped.iter().map(|path| match entry {
            "" => format!("--exclude=/{}", literal(path)),
            _ => format!("--include=!/{}/{}", literal(entry), literal(path)),
        }));
        // Each host assigns its own labels. SELinux refuses to remove one, or to set one that its policy lacks.
        if is_at_least(&self.version, EXCLUDES_XATTRS) {
            command.arg("--exclude-xattr=security.selinux");
        }
        command
            .arg("--target")
            .arg(target)
            .arg("--")
            .arg(format!("{snapshot}:/{directory}/{parent}"));
        self.output(self.run(command).await?).await.map(drop)
    }

    /// A small file of a snapshot.
    pub async fn read(&self, snapshot: &str, file: &str) -> Result<Vec<u8>> {
        let command = self.reading(&["dump", "--", snapshot, &format!("/{file}")]);
        self.output(self.run(command).await?).await
    }

    /// A file of a snapshot. The stream ends with an error unless it was complete.
    pub async fn stream(&self, snapshot: &str, file: &str) -> Result<BoxStream<'static, Result<Bytes>>> {
        let process = self
            .start(self.reading(&["dump", "--", snapshot, &format!("/{file}")]))
            .await?;
        Ok(Box::pin(stream::try_unfold(process, |mut process| async move {
            process.waits_for_us.store(false, Ordering::Relaxed);
            let next = process.next().await?;
            process.waits_for_us.store(true, Ordering::Relaxed);
            match next {
                Ok(piece) => Ok(Some((piece, process))),
                Err(exit) => exit.result.map(|()| None),
            }
        })))
    }

    pub(crate) async fn run_exclusive(&self, args: &[&str]) -> Result<()> {
        let mut exit = self.run(self.writing(args)?).await?;
        if exit.code == Some(LOCKED) {
            self.prepare().await?;
            exit = self.run(self.writing(args)?).await?;
        }
        self.output(exit).await.map(drop)
    }

    async fn init_if_missing(&self, exit: &Exit) -> Result<bool> {
        if exit.code != Some(NO_REPOSITORY) || !self.repository.may_init || self.repository.read_only {
            return Ok(false);
        }
        if self.repository.name != CLUSTER_REPOSITORY {
            self.check_mounted().await?;
        }
        self.run(self.writing(&["init"])?).await?.result.map(|()| true)
    }

    async fn check_mounted(&self) -> Result<()> {
        let location = &self.repository.location;
        let config = format!("{location}/{CLUSTER_REPOSITORY}/config");
        if !location.starts_with('/') || tokio::fs::metadata(&config).await.is_ok() {
            return Ok(());
        }
        let message =
            format!("{config} does not exist: mount the target's directory, at the same path on every node");
        Err(JobError::new(FailureKind::Target, message))
    }

    pub(crate) async fn output(&self, exit: Exit) -> Result<Vec<u8>> {
        if exit.code == Some(NO_REPOSITORY) {
            self.check_mounted().await?;
            let message = format!(
                "there is no repository at {}: the address is wrong, or it was deleted",
                self.url()
            );
            return Err(JobError::new(FailureKind::Damaged, message));
        }
        exit.result.map(|()| exit.output)
    }

    pub(crate) async fn start(&self, command: Command) -> Result<Process> {
        Process::start(command, Some(self.scratch.clone()), self.restic.stall_timeout).await
    }

    pub(crate) async fn run(&self, command: Command) -> Result<Exit> {
        self.start(command).await?.finish().await
    }

    pub(crate) fn reading(&self, args: &[&str]) -> Command {
        self.command(&[&["--no-lock"], args].concat())
    }

    pub(crate) fn writing(&self, args: &[&str]) -> Result<Command> {
        match self.repository.read_only {
            true => Err(JobError::new(
                FailureKind::Config,
                "the target is paused: run `shoal backup resume`",
            )),
            false => Ok(self.command(args)),
        }
    }

    fn command(&self, args: &[&str]) -> Command {
        let (credentials, scratch) = (&self.repository.credentials, self.scratch.path());
        let mut command = self.restic.command();
        command.args((!self.scratch.has_room_for_cache).then_some("--no-cache"));
        command.arg("--quiet").args(args).envs([
            ("RESTIC_REPOSITORY", &self.url()),
            ("RESTIC_PASSWORD", &self.repository.password.0),
            ("AWS_ACCESS_KEY_ID", &credentials.access_key_id.0),
            ("AWS_SECRET_ACCESS_KEY", &credentials.secret_access_key.0),
            ("AWS_SESSION_TOKEN", &credentials.session_token.0),
            ("AWS_DEFAULT_REGION", &credentials.region),
        ]);
        command.envs(["HOME", "TMPDIR", "RESTIC_CACHE_DIR"].map(|name| (name, scratch)));
        if !credentials.ca_certificate.is_empty() {
            command.env("RESTIC_CACERT", scratch.join(CA_FILE));
        }
        command
    }

    fn url(&self) -> String {
        format!("{}/{}", self.repository.location, self.repository.name)
    }
}

/// `restic unlock` probes a lock's process with SIGHUP, and after a reboot that pid may be a service's.
fn names_live_process(lock: &[u8]) -> bool {
    #[derive(serde::Deserialize)]
    struct Lock {
        time: Timestamp,
        hostname: String,
        pid: u32,
    }
    serde_json::from_slice(lock).is_ok_and(|lock: Lock| {
        lock.time > Timestamp::from(SystemTime::now() - LOCK_LIFETIME)
            && lock.hostname.as_bytes() == rustix::system::uname().nodename().to_bytes()
            && Path::new(&format!("/proc/{}", lock.pid)).exists()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fresh_lock_with_a_reused_pid_is_not_probed() {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let lock = |age: Duration, host: &str, pid: u32| {
            let time = Timestamp::from(SystemTime::now() - age);
            serde_json::json!({"time": time, "hostname": host, "pid": pid})
                .to_string()
                .into_bytes()
        };
        let pid = std::process::id();
        assert!(names_live_process(&lock(Duration::ZERO, &host, pid)));
        assert!(!names_live_process(&lock(LOCK_LIFETIME * 2, &host, pid)));
        assert!(!names_live_process(&lock(Duration::ZERO, "another host", pid)));
        assert!(!names_live_process(&lock(Duration::ZERO, &host, u32::MAX)));
    }
}
