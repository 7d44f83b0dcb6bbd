//! A checkout of a git repository, made with the program `git`. The kept one serves while its ref has not moved.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{AtFlags, Timespec, Timestamps, futimens, utimensat};
use shoal_node_core_build::{Git, GitRef};
use tokio::process::Command;

use super::Fetcher;
use super::credentials::Access;
use super::store::{About, KeptSource};
use crate::error::{Error, Result};
use crate::files::{FreeSpace, walk};
use crate::ssh_agent::ForwardedAgent;

const KIND: &str = "source.git.checkout";
/// Nothing on this host can be reached as a repository.
const GIT_PROTOCOLS: &str = "git:http:https:ssh";
/// An unknown host is accepted, as BuildKit does, and is not recorded. A key in the node's `known_hosts` must match.
const SSH_COMMAND: &str = "ssh -oBatchMode=yes -oStrictHostKeyChecking=accept-new '-oUserKnownHostsFile=/dev/null ~/.ssh/known_hosts'";
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl Fetcher {
    /// Returns the checkout and the directory in it that the URL names.
    pub async fn checkout(&self, git: &Git) -> Result<(Arc<KeptSource>, PathBuf)> {
        let source = self.repository(git).await?;
        let root = subdirectory(&source.data(), &git.directory)?;
        Ok((source, root))
    }

    async fn repository(&self, git: &Git) -> Result<Arc<KeptSource>> {
        let is_http = git.remote.starts_with("http://") || git.remote.starts_with("https://");
        let remote = match is_http {
            true => Access::public_url(&git.remote),
            false => git.remote.clone(),
        };
        let options = format!("{} {} {}", git.keep_git_dir, git.skip_submodules, git.commit_time);
        let key = self.key(&[KIND, &remote, &git.reference, &options]);
        let kept = self.sources.find(&key).filter(|kept| {
            let object = kept.about.version.rsplit(' ').next().unwrap_or_default();
            git.verify(kept.digest(), object).is_ok()
        });
        // A prefix can be guessed, and another commit may share it, so only a full id skips the server and its login.
        let has_full_id = git.pinned().is_some() || git.checksum.as_ref().is_some_and(|id| id.len() >= 40);
        if let Some(kept) = kept.as_ref().filter(|_| has_full_id) {
            kept.mark_used();
            return Ok(kept.clone());
        }

        let folder = self.folders.make()?;
        let mut cli = GitCli {
            directory: folder.path().to_owned(),
            env: self.images.registries().proxies.environment(),
            remote,
        };
        if self.stack.is_some() {
            // Also for redirects and submodules.
            cli.env.push(("GIT_ALLOW_PROTOCOL", "https".to_owned()));
        }
        let mut _agent = None;
        if is_http {
            let access = Access::to_repository(&*self.client, &git.remote).await?;
            // Not in arguments, which all users see; and for this server only, since submodules may be elsewhere.
            if let Some(authorization) = access.authorization {
                cli.env.extend([
                    ("GIT_CONFIG_COUNT", "1".to_owned()),
                    ("GIT_CONFIG_KEY_0", format!("http.{}/.extraHeader", access.origin)),
                    ("GIT_CONFIG_VALUE_0", format!("Authorization: {}", *authorization)),
                ]);
            }
        } else if self.client.has_ssh("default").await? {
            let agent = ForwardedAgent::listen(&self.folders, &self.client, "default", None)?;
            cli.env
                .push(("SSH_AUTH_SOCK", agent.socket.display().to_string()));
            _agent = Some(agent);
        }
        let mut found = match git.pinned() {
            Some(pinned) => pinned,
            None => {
                let listing = cli
                    .run(&["ls-remote", "--symref", "--", &cli.remote, git.pattern()])
                    .await?;
                git.resolve(&listing).map_err(Error::failed)?
            }
        };
        if let Some(kept) = kept.filter(|kept| kept.about.version == version(&found)) {
            kept.mark_used();
            return Ok(kept);
        }
        let commit = cli.check_out(git, &mut found).await?;
        let about = About {
            key,
            kind: KIND.into(),
            description: format!("git snapshot for {}#{}", cli.remote, git.reference),
            digest: commit,
            version: version(&found),
            ..About::default()
        };
        self.sources.add(about, folder).await
    }
}

fn version(found: &GitRef) -> String {
    format!("{} {}", found.name, found.object)
}

/// Links on the way do not lead out of the repository.
fn subdirectory(top: &Path, directory: &str) -> Result<PathBuf> {
    let found = fs::canonicalize(top.join(directory)).ok();
    match fs::canonicalize(top).ok().zip(found) {
        Some((top, found)) if found.starts_with(&top) && found.is_dir() => Ok(found),
        _ => Err(Error::not_found(format!(
            "subdirectory {directory:?} is not in the repository"
        ))),
    }
}

struct GitCli {
    directory: PathBuf,
    env: Vec<(&'static str, String)>,
    /// Without credentials.
    remote: String,
}

impl GitCli {
    /// Fills the empty directory and returns the commit. `found` is updated if its ref has moved meanwhile.
    async fn check_out(&self, git: &Git, found: &mut GitRef) -> Result<String> {
        let mut init = vec!["init", "--quiet"];
        if found.object.len() == 64 {
            init.push("--object-format=sha256");
        }
        self.run(&init).await?;
        self.run(&["remote", "add", "--", "origin", &self.remote]).await?;
        let by_id = git.pinned().is_some() || found.name.is_empty();
        let wanted = if by_id { &found.object } else { &found.name };
        let fetch = [
            "fetch",
            "--quiet",
            "--no-tags",
            "--depth=1",
            "--",
            "origin",
            wanted.as_str(),
        ];
        let fetched = match self.run_shallow(&fetch).await {
            Ok(_) => "FETCH_HEAD",
            // Many servers send a commit only as part of a branch or tag.
            Err(_) if by_id => {
                self.run(&["fetch", "--quiet", "--tags", "--", "origin"]).await?;
                wanted.as_str()
            }
            Err(error) => return Err(error),
        };
        let ids = self
            .run(&["rev-parse", fetched, &format!("{fetched}^{{commit}}")])
            .await?;
        let (object, commit) = ids.trim().split_once('\n').unwrap_or_default();
        git.verify(commit, object).map_err(Error::failed)?;
        // An abbreviated id stays as it is, because that is what the next build resolves to.
        if !by_id {
            found.object = object.to_owned();
        }
        self.run(&["checkout", "--quiet", "--detach", commit]).await?;
        if git.keep_git_dir && !found.name.is_empty() {
            self.run(&["update-ref", &found.name, object]).await?;
        }
        if !git.skip_submodules && self.directory.join(".gitmodules").exists() {
            self.run_shallow(&[
                "submodule",
                "--quiet",
                "update",
                "--init",
                "--recursive",
                "--depth=1",
            ])
            .await?;
        }
        let time = match git.commit_time {
            true => self
                .run(&["log", "-1", "--format=%ct"])
                .await?
                .trim()
                .parse()
                .ok(),
            false => None,
        };
        let (directory, keep_git_dir) = (self.directory.clone(), git.keep_git_dir);
        crate::blocking(move || {
            let finished = finish(&directory, keep_git_dir, time);
            finished.map_err(|e| Error::io("finish a git checkout", e))
        })
        .await?;
        Ok(commit.to_owned())
    }

    /// Runs a command that has `--depth=1`, and again without it if the server is a plain web server.
    async fn run_shallow(&self, args: &[&str]) -> Result<String> {
        match self.run(args).await {
            Err(error) if error.message.contains("does not support shallow") => {
                let args: Vec<&str> = args.iter().copied().filter(|arg| *arg != "--depth=1").collect();
                self.run(&args).await
            }
            done => done,
        }
    }

    async fn run(&self, args: &[&str]) -> Result<String> {
        let mut git = Command::new("git");
        git.current_dir(&self.directory)
            .args([
                "-c",
                "core.hooksPath=/dev/null",
                "-c",
                "core.logAllRefUpdates=false",
            ])
            .args(["-c", "gc.auto=0", "-c", "maintenance.auto=false"])
            .args(args)
            .env("GIT_ALLOW_PROTOCOL", GIT_PROTOCOLS)
            .env("GIT_TERMINAL_PROMPT", "0")
            .env("GIT_CONFIG_NOSYSTEM", "1")
            .env("GIT_SSH_COMMAND", SSH_COMMAND)
            // No configuration is read from the daemon's home, or from a repository around the data root.
            .env("HOME", "/dev/null")
            .env(
                "GIT_CEILING_DIRECTORIES",
                self.directory.parent().unwrap_or(&self.directory),
            )
            .env("LC_ALL", "C")
            .envs(self.env.iter().cloned())
            .env_remove("GIT_DIR")
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let done = tokio::select! {
            done = git.output() => done,
            full = disk_full(&self.directory) => Err(full),
        };
        let done = done.map_err(|e| match e.kind() {
            io::ErrorKind::NotFound => {
                Error::system("could not fetch a git repository: git is not installed on this host")
            }
            _ => Error::io("run git", e),
        })?;
        match done.status.success() {
            true => Ok(String::from_utf8_lossy(&done.stdout).into_owned()),
            false => Err(Error::failed(format!(
                "failed to fetch remote {}: git {}: {}",
                self.remote,
                args.first().unwrap_or(&""),
                String::from_utf8_lossy(&done.stderr).trim()
            ))),
        }
    }
}

async fn disk_full(directory: &Path) -> io::Error {
    let mut space = FreeSpace::of(directory);
    loop {
        tokio::time::sleep(SPACE_CHECK_INTERVAL).await;
        if let Err(error) = space.check() {
            return error;
        }
    }
}

/// Removes what the image must not have, and gives all files the same time if there is one.
fn finish(checkout: &Path, keep_git_dir: bool, unix_seconds: Option<i64>) -> io::Result<()> {
    match keep_git_dir {
        true => shoal_node_os::file::remove(&checkout.join(".git/FETCH_HEAD"))?,
        false => shoal_node_os::file::remove_directory(&checkout.join(".git"))?,
    }
    let Some(tv_sec) = unix_seconds else {
        return Ok(());
    };
    let time = Timespec { tv_sec, tv_nsec: 0 };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    let top = File::open(checkout)?;
    walk(&top, |path, _, _| {
        utimensat(&top, path, &times, AtFlags::SYMLINK_NOFOLLOW).map(|()| true)
    })?;
    Ok(futimens(&top, &times)?)
}
