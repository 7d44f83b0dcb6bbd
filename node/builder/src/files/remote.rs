//! Files that are fetched: by URL, or from a git repository with the program `git`.

use std::fs::{self, File};
use std::io::{BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use futures_util::{StreamExt, pin_mut};
use sha2::{Digest as _, Sha256};
use shoal_node_core_build::{Git, Remote, Url};
use shoal_node_core_host::tarball::Tar;
use shoal_node_drivers_images::{Images, Sink};
use shoal_node_os::decompress::decompress;
use tokio::process::Command;

use super::credentials::Access;
use super::{Folder, Folders, FreeSpace, unpacked};
use crate::client::Client;
use crate::error::{Error, Result, of_images};
use crate::ssh_agent::ForwardedAgent;

/// Nothing on this host can be reached as a repository.
const GIT_PROTOCOLS: &str = "git:http:https:ssh";

/// Downloads a file into a folder of its own, with its name. Returns the digest too, `sha256:…`.
pub(crate) async fn download(
    images: &Images,
    folders: &Folders,
    client: &Arc<dyn Client>,
    url: &Url,
) -> Result<(Folder, String)> {
    let access = Access::to_file(&**client, &url.url).await?;
    if matches!(url.name.as_str(), "" | "." | "..") || url.name.contains(['/', '\0']) {
        return Err(Error::invalid(format!(
            "cannot determine filename for source {}",
            access.url
        )));
    }
    let folder = folders.make()?;
    let path = folder.path().join(&url.name);
    let failed = |e: std::io::Error| Error::failed(format!("failed to load {}: {e}", access.url));
    let remote = images
        .remote_as(&access.url, access.authorization.as_deref().map(String::as_str))
        .await
        .map_err(of_images)?;
    // The time of the download would make another layer of the same file.
    let modified = remote.modified.unwrap_or(std::time::UNIX_EPOCH);
    let body = remote.stream(Sink::none());
    pin_mut!(body);
    let mut file = File::create(&path).map_err(failed)?;
    let (mut hash, mut space) = (Sha256::new(), FreeSpace::of(folder.path()));
    while let Some(piece) = body.next().await {
        let piece = piece.map_err(failed)?;
        space.check().map_err(failed)?;
        hash.update(&piece);
        file.write_all(&piece).map_err(failed)?;
    }
    file.set_modified(modified).map_err(failed)?;
    file.set_permissions(fs::Permissions::from_mode(0o600))
        .map_err(failed)?;
    let digest = format!("sha256:{}", hex::encode(hash.finalize()));
    if let Some(wanted) = &url.checksum
        && *wanted != digest
    {
        return Err(Error::failed(format!("digest mismatch {digest}: {wanted}")));
    }
    Ok((folder, digest))
}

/// Whether a file is an archive, as ADD sees it: a tar that has something in it, perhaps compressed.
pub(crate) fn is_archive(file: File) -> bool {
    let source = decompress(BufReader::new(file));
    source.is_ok_and(|source| matches!(Tar::new(source).next_member(), Ok(Some(_))))
}

/// A whole context from elsewhere.
pub(crate) struct Fetched {
    pub root: PathBuf,
    /// Of the download, or the commit.
    pub digest: String,
    _folder: Folder,
}

pub(crate) async fn fetch(
    images: &Images,
    folders: &Folders,
    client: &Arc<dyn Client>,
    text: &str,
    keep_git_dir: bool,
) -> Result<Fetched> {
    let remote = Remote::context(text).map_err(Error::invalid)?;
    match remote {
        Some(Remote::Git(mut git)) => {
            git.keep_git_dir |= keep_git_dir;
            let (folder, digest) = clone(folders, client, &git).await?;
            let root = checkout(&folder, &git.directory)?;
            Ok(Fetched {
                root,
                digest,
                _folder: folder,
            })
        }
        Some(Remote::Url(url)) => {
            let name = "downloaded".to_owned();
            let (downloaded, digest) = download(images, folders, client, &Url { name, ..url }).await?;
            let folder = folders.make()?;
            let root = folder.path().to_owned();
            crate::blocking(move || {
                let failed = |e: std::io::Error| Error::system(format!("read a remote context: {e}"));
                let path = downloaded.path().join("downloaded");
                let open = || File::open(&path).map_err(failed);
                match is_archive(open()?) {
                    true => unpacked(open()?, &root)?,
                    // A Dockerfile by itself.
                    false => drop(fs::copy(&path, root.join("Dockerfile")).map_err(failed)?),
                }
                Ok(Fetched {
                    root,
                    digest,
                    _folder: folder,
                })
            })
            .await
        }
        None => Err(Error::invalid(format!(
            "{text:?} is neither a URL nor a git repository"
        ))),
    }
}

/// Where a repository's directory lies; links in it do not lead out of the repository.
pub(crate) fn checkout(folder: &Folder, directory: &str) -> Result<PathBuf> {
    let top = folder.path().join(CHECKOUT);
    if directory.is_empty() {
        return Ok(top);
    }
    let found = fs::canonicalize(top.join(directory)).ok();
    let within = fs::canonicalize(&top).ok().zip(found);
    match within {
        Some((top, found)) if found.starts_with(&top) && found.is_dir() => Ok(found),
        _ => Err(Error::not_found(format!(
            "subdirectory {directory:?} is not in the repository"
        ))),
    }
}

const CHECKOUT: &str = "checkout";

/// Checks out one commit, with its submodules. Returns the commit too.
pub(crate) async fn clone(
    folders: &Folders,
    client: &Arc<dyn Client>,
    git: &Git,
) -> Result<(Folder, String)> {
    let folder = folders.make()?;
    let checkout = folder.path().join(CHECKOUT);
    fs::create_dir(&checkout).map_err(|e| Error::system(format!("create {}: {e}", checkout.display())))?;
    let (mut remote, mut env) = (
        git.remote.clone(),
        vec![("HOME", folder.path().display().to_string())],
    );
    let mut _agent = None;
    if remote.starts_with("http://") || remote.starts_with("https://") {
        let access = Access::to_repository(&**client, &remote).await?;
        remote = access.url;
        // Not in arguments, which all users see; and for this server only, since submodules may be elsewhere.
        if let Some(authorization) = access.authorization {
            env.extend([
                ("GIT_CONFIG_COUNT", "1".to_owned()),
                ("GIT_CONFIG_KEY_0", format!("http.{}/.extraHeader", access.origin)),
                ("GIT_CONFIG_VALUE_0", format!("Authorization: {}", *authorization)),
            ]);
        }
    } else if client.has_ssh("default").await? {
        let agent = ForwardedAgent::listen(folders, client, "default")?;
        env.push(("SSH_AUTH_SOCK", agent.socket.display().to_string()));
        _agent = Some(agent);
    }
    let run = |args: &'static [&'static str], more: Vec<String>| program(&checkout, &env, args, more);
    run(&["init", "--quiet"], Vec::new()).await?;
    run(&["remote", "add", "--", "origin"], vec![remote]).await?;
    let reference = match git.reference.as_str() {
        "" => "HEAD".to_owned(),
        reference => reference.to_owned(),
    };
    let one = run(
        &["fetch", "--quiet", "--depth=1", "--", "origin"],
        vec![reference.clone()],
    )
    .await;
    let commit = match one {
        Ok(_) => "FETCH_HEAD".to_owned(),
        // Many servers give a commit only with all that leads to it.
        Err(_) if is_commit(&reference) => {
            run(
                &["fetch", "--quiet", "--tags", "--", "origin"],
                vec!["+refs/heads/*:refs/remotes/origin/*".into()],
            )
            .await?;
            reference
        }
        Err(error) => return Err(error),
    };
    run(&["checkout", "--quiet", "--detach"], vec![commit]).await?;
    let commit = run(&["rev-parse", "HEAD"], Vec::new()).await?.trim().to_owned();
    if let Some(wanted) = &git.checksum
        && !commit.starts_with(wanted.as_str())
    {
        return Err(Error::failed(format!(
            "expected checksum to match {wanted}, got {commit}"
        )));
    }
    if checkout.join(".gitmodules").exists() {
        run(
            &[
                "submodule",
                "--quiet",
                "update",
                "--init",
                "--recursive",
                "--depth=1",
            ],
            Vec::new(),
        )
        .await?;
    }
    if !git.keep_git_dir {
        let removed = shoal_node_os::file::remove_directory(&checkout.join(".git"));
        removed.map_err(|e| Error::system(format!("remove .git: {e}")))?;
    }
    Ok((folder, commit))
}

fn is_commit(reference: &str) -> bool {
    (7..=64).contains(&reference.len()) && reference.bytes().all(|b| b.is_ascii_hexdigit())
}

async fn program(
    directory: &Path,
    env: &[(&str, String)],
    args: &[&str],
    more: Vec<String>,
) -> Result<String> {
    let mut git = Command::new("git");
    git.current_dir(directory)
        .args(["-c", "core.hooksPath=/dev/null"])
        .args(args)
        .args(more)
        .env("GIT_ALLOW_PROTOCOL", GIT_PROTOCOLS)
        .env("GIT_TERMINAL_PROMPT", "0")
        .env("GIT_CONFIG_NOSYSTEM", "1")
        .env("GIT_SSH_COMMAND", "ssh -oBatchMode=yes")
        .envs(env.iter().cloned())
        .env_remove("GIT_DIR")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let done = git.output().await.map_err(|e| match e.kind() {
        std::io::ErrorKind::NotFound => Error::system(
            "a git repository can be read only where the program git is installed: install it on this host",
        ),
        _ => Error::system(format!("run git: {e}")),
    })?;
    match done.status.success() {
        true => Ok(String::from_utf8_lossy(&done.stdout).into_owned()),
        false => Err(Error::failed(format!(
            "git {}: {}",
            args.first().unwrap_or(&""),
            String::from_utf8_lossy(&done.stderr).trim()
        ))),
    }
}
