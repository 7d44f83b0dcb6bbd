//! `cp`: between a container and this host, with docker's rules about what a destination means.

pub mod extract;
mod local;
pub mod rename;

use crate::commands::upload::Upload;
use crate::format;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Context, Result, anyhow, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::ArgMatches;
use futures_util::StreamExt;
use http::{HeaderMap, Method};
use rename::{CopyPath, base, clean, directory, prepare};
use shoal_api_client::{Body, query};
use shoal_api_types::container::PathStat;
use shoal_cli_platform::path::with_slashes;
use std::io::{IsTerminal, Write};
use std::path::{Component, Path};
use tokio::io::AsyncWriteExt;

/// Bits of Go's `os.FileMode`.
const DIR: u32 = 1 << 31;
const SYMLINK: u32 = 1 << 27;
const DEVICE: u32 = 1 << 26;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "cp"],
        also: &[&["cp"]],
        about: "Copy files into or out of a container",
        args: |c| {
            c.arg(switch("archive", "Keep the owner and group of each file").short('a'))
                .arg(switch("follow-link", "If the source is a symbolic link, copy its target").short('L'))
                .arg(switch("quiet", "Do not show progress (it is shown only on a terminal)").short('q'))
                .arg(positional("source", "CONTAINER:SRC_PATH|SRC_PATH|-"))
                .arg(positional("target", "DEST_PATH|-|CONTAINER:DEST_PATH"))
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (source, target) = (required(m, "source")?, required(m, "target")?);
    anyhow::ensure!(
        !source.is_empty() && !target.is_empty(),
        "the source or the destination is empty"
    );
    match (split(source), split(target)) {
        ((Some(_), _), (Some(_), _)) => bail!("copying between containers is not supported"),
        ((None, _), (None, _)) => bail!("must specify at least one container source"),
        ((Some(container), path), (None, target)) => from(s, m, container, path, target).await?,
        ((None, source), (Some(container), path)) => to(s, m, source, container, path).await?,
    }
    Ok(0)
}

/// `CONTAINER:PATH`, or a path of this host: what begins with a slash, a dot or, on Windows, a drive.
fn split(text: &str) -> (Option<&str>, &str) {
    match text.split_once(':') {
        Some((container, path)) if !text.starts_with(['/', '.']) && !Path::new(text).has_root() => {
            (Some(container), path)
        }
        _ => (None, text),
    }
}

async fn stat(s: &Session, container: &str, path: &str) -> Result<PathStat> {
    let path = query(&format!("/containers/{container}/archive"), &[("path", path)]);
    let (headers, _) = s
        .client
        .stream(Method::HEAD, &path, Body::Empty, HeaderMap::new())
        .await?;
    decode(&headers)
}

fn decode(headers: &HeaderMap) -> Result<PathStat> {
    let text = headers.get("x-docker-container-path-stat");
    let text = text.ok_or_else(|| anyhow!("the daemon's response has no file information for the path"))?;
    Ok(serde_json::from_slice(&BASE64_STANDARD.decode(text.as_bytes())?)?)
}

async fn from(s: &Session, m: &ArgMatches, container: &str, path: &str, target: &str) -> Result<()> {
    let target = match target {
        "-" => "-".to_owned(),
        target => absolute(target)?,
    };
    if target != "-" {
        writable(&target)?;
    }
    let (mut path, mut rebased) = (path.to_owned(), None);
    if on(m, "follow-link")
        && let Ok(stat) = stat(s, container, &path).await
        && stat.mode & SYMLINK != 0
    {
        let mut target = stat.link_target;
        if !target.starts_with('/') {
            target = format!("{}/{target}", directory(&path));
        }
        rebased = Some(base(&path));
        path = target;
    }
    let url = query(&format!("/containers/{container}/archive"), &[("path", &path)]);
    let (headers, mut tar) = s.client.download(&url).await?;
    if target == "-" {
        let mut out = tokio::io::stdout();
        while let Some(chunk) = tar.next().await {
            out.write_all(&chunk?).await?;
        }
        return Ok(out.flush().await?);
    }
    let source = CopyPath {
        is_dir: decode(&headers)?.mode & DIR != 0,
        path,
        exists: true,
    };
    let mut local = local_target(&target)?;
    let (drive, rest) = split_drive(&local.path);
    local.path = rest;
    let mut destination = prepare(&source, &local)?;
    destination.directory.insert_str(0, &drive);
    if let Some(name) = rebased {
        // Named after the link, not after what it leads to.
        destination.rename.get_or_insert((base(&source.path), name));
    }
    let (reader, mut writer) = std::io::pipe()?;
    let work = shoal_node_spawn::spawn_blocking(move || extract::extract(reader, &destination));
    let (mut size, mut received) = (0, Ok(()));
    while let Some(chunk) = tar.next().await {
        let Ok(chunk) = chunk.map_err(|error| received = Err(error)) else {
            break;
        };
        size += chunk.len() as u64;
        // Blocking is harmless: the reader has its own thread, and this one has no other work.
        if writer.write_all(&chunk).is_err() {
            // The other end says why.
            break;
        }
    }
    drop(writer);
    // Also after a failure, so that the incomplete file is removed.
    let extracted = work.await?;
    received.with_context(|| format!("the copy to {target} is incomplete"))?;
    extracted?;
    say(m, size, &target);
    Ok(())
}

async fn to(s: &Session, m: &ArgMatches, source: &str, container: &str, path: &str) -> Result<()> {
    let mut target = CopyPath {
        path: path.to_owned(),
        exists: false,
        is_dir: false,
    };
    let mut found = stat(s, container, path).await;
    if let Ok(link) = &found
        && link.mode & SYMLINK != 0
    {
        target.path = match link.link_target.starts_with('/') {
            true => link.link_target.clone(),
            false => format!("{}/{}", directory(path), link.link_target),
        };
        found = stat(s, container, &target.path).await;
    }
    if let Ok(stat) = &found {
        if stat.mode & DEVICE != 0 {
            bail!("destination \"{container}:{path}\" must be a directory or a regular file: got a device");
        }
        (target.exists, target.is_dir) = (true, stat.mode & DIR != 0);
    }
    let (body, into, packing) = if source == "-" {
        if !target.is_dir {
            bail!("destination \"{container}:{path}\" must be a directory");
        }
        (Body::Tar(Box::new(tokio::io::stdin())), target.path.clone(), None)
    } else {
        let source = local::Source::find(&absolute(source)?, on(m, "follow-link"))?;
        let destination = prepare(&source.given, &target)?;
        let into = destination.directory.clone();
        let (body, upload) = Upload::start(move |archive| local::pack(&source, &destination, archive));
        (body, into, Some(upload))
    };
    let url = query(
        &format!("/containers/{container}/archive"),
        &[
            ("path", &into),
            ("noOverwriteDirNonDir", "true"),
            ("copyUIDGID", if on(m, "archive") { "true" } else { "" }),
        ],
    );
    let put = s.client.plain(Method::PUT, &url, body).await;
    let sent = match packing {
        Some(upload) => upload.finish().await?,
        None => 0,
    };
    put?;
    say(m, sent, &format!("{container}:{}", target.path));
    Ok(())
}

fn say(m: &ArgMatches, size: u64, target: &str) {
    if !on(m, "quiet") && std::io::stderr().is_terminal() {
        eprintln!(
            "Successfully copied {} to {target}",
            format::human_size(size as f64)
        );
    }
}

/// Separates `C:` or `//server/share` from the rest, which follows the rules of Linux paths.
fn split_drive(path: &str) -> (String, String) {
    let length = match Path::new(path).components().next() {
        Some(Component::Prefix(drive)) => drive.as_os_str().len(),
        _ => 0,
    };
    (path[..length].into(), clean(&format!("/{}", &path[length..])))
}

/// Absolute and cleaned, with `/` as the separator, and a `/` or `/.` at its end kept.
fn absolute(path: impl AsRef<Path>) -> Result<String> {
    let full = match path.as_ref() {
        path if path.is_absolute() => path.to_owned(),
        path => std::env::current_dir()?.join(path),
    };
    let (drive, rest) = split_drive(&with_slashes(full).to_string_lossy());
    Ok(drive + &rest)
}

fn local_directory(path: &str) -> String {
    let (drive, rest) = split_drive(path);
    drive + &directory(&rest)
}

/// Docker's checks of a path on this host.
fn writable(path: &str) -> Result<()> {
    let parent = local_directory(path);
    if std::fs::metadata(&parent).is_err_and(|e| e.kind() == std::io::ErrorKind::NotFound) {
        bail!("invalid output path: directory {parent:?} does not exist");
    }
    match std::fs::metadata(path) {
        Ok(found) if !found.is_dir() && !found.is_file() => {
            bail!("invalid output path: {path:?} must be a directory or a regular file")
        }
        _ => Ok(()),
    }
}

/// Links at the destination are followed, as they are when a file is written.
fn local_target(path: &str) -> Result<CopyPath> {
    let mut path = path.to_owned();
    for _ in 0..40 {
        match std::fs::symlink_metadata(&path) {
            Ok(found) if found.is_symlink() => {
                path = absolute(Path::new(&local_directory(&path)).join(std::fs::read_link(&path)?))?;
            }
            Ok(found) => {
                return Ok(CopyPath {
                    path,
                    exists: true,
                    is_dir: found.is_dir(),
                });
            }
            Err(_) => {
                let parent = local_directory(&path);
                let above = std::fs::metadata(&parent).with_context(|| format!("stat {parent}"))?;
                if !above.is_dir() {
                    bail!("not a directory: {parent}");
                }
                return Ok(CopyPath {
                    path,
                    exists: false,
                    is_dir: false,
                });
            }
        }
    }
    bail!("too many links: {}", Path::new(&path).display())
}
