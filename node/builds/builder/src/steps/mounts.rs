//! What `RUN --mount` attaches to the root of a step, and what has to live as long as the step does.

use std::any::Any;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;
use std::sync::Arc;

use rustix::fs::OFlags;
use shoal_node_core_build::process::{Mount, Root, Source};
use shoal_node_core_build::{Input, MountKind, Run, Sharing};
use shoal_node_os::copy::{self, Options};
use shoal_node_os::root;
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use crate::builder::Inner;
use crate::cache_mounts::{Owner, SEED_MARK};
use crate::client::Client;
use crate::error::{Error, Result};
use crate::files::Files;
use crate::snapshot::Snapshot;
use crate::ssh_agent::ForwardedAgent;
use crate::transcript::Transcript;

const SCRIPT_MODE: u32 = 0o755;

/// Where mounts take their contents from.
pub(super) struct Supplies<'a> {
    pub inner: &'a Inner,
    pub transcript: &'a Transcript,
    pub cancel: &'a CancellationToken,
    /// No cache mount is copied from another node.
    pub no_cache: bool,
    pub client: &'a Arc<dyn Client>,
    pub inputs: &'a [Input],
    /// One for each input.
    pub files: &'a [Arc<Files>],
}

#[derive(Default)]
pub(super) struct Prepared {
    pub mounts: Vec<Mount>,
    /// `NAME=value`, in no key and no log.
    pub env: Vec<String>,
    /// Dropped when the step is over.
    pub keepers: Vec<Box<dyn Any + Send + Sync>>,
}

impl Prepared {
    fn add(&mut self, target: &str, source: Source, read_only: bool) {
        self.mounts.push(Mount {
            target: target.to_owned(),
            source,
            read_only,
        });
    }
}

pub(super) async fn prepare(run: &Run, supplies: &Supplies<'_>) -> Result<Prepared> {
    let mut prepared = Prepared::default();
    let mut has_agent = run.env.iter().any(|entry| entry.starts_with("SSH_AUTH_SOCK="));
    let mut caches = acquire_caches(run, supplies, &mut prepared).await?;
    for (at, mount) in run.mounts.iter().enumerate() {
        let target = mount.target.as_str();
        match &mount.kind {
            MountKind::Bind { input, writable } => {
                let source = bind(supplies, *input, *writable, &mut prepared).await?;
                prepared.add(target, source, !writable);
            }
            MountKind::Cache { read_only, .. } => {
                let path = caches
                    .remove(&at)
                    .ok_or_else(|| Error::system("a cache mount has no directory"))?;
                prepared.add(target, Source::Host(path), *read_only);
            }
            MountKind::Tmpfs { size, read_only } => {
                let bytes = u64::try_from(*size).unwrap_or(0);
                prepared.add(target, Source::Tmpfs { bytes }, *read_only);
            }
            MountKind::Secret {
                id,
                env,
                required,
                uid,
                gid,
                mode,
            } => {
                let Some(content) = supplies.client.secret(id).await? else {
                    if *required {
                        return Err(Error::not_found(format!("secret {id}: not found")));
                    }
                    prepared.env.extend(env.iter().map(|name| format!("{name}=")));
                    continue;
                };
                if let Some(name) = env {
                    prepared
                        .env
                        .push(format!("{name}={}", String::from_utf8_lossy(&content)));
                }
                if !target.is_empty() {
                    let source = Source::Memory {
                        content,
                        mode: *mode,
                        uid: *uid,
                        gid: *gid,
                    };
                    prepared.add(target, source, true);
                }
            }
            MountKind::Ssh {
                id,
                required,
                uid,
                gid,
                mode,
            } => {
                if !std::mem::replace(&mut has_agent, true) {
                    prepared.env.push(format!("SSH_AUTH_SOCK={target}"));
                }
                if !supplies.client.has_ssh(id).await? {
                    if *required {
                        return Err(Error::not_found(format!("unset ssh forward key {id}")));
                    }
                    continue;
                }
                let owner = Owner {
                    uid: *uid,
                    gid: *gid,
                    mode: *mode,
                };
                let socket = agent(supplies, id, owner, &mut prepared)?;
                prepared.add(target, Source::Host(socket), false);
            }
            MountKind::Script(text) => {
                let source = Source::Memory {
                    content: Zeroizing::new(text.as_bytes().to_vec()),
                    mode: SCRIPT_MODE,
                    uid: 0,
                    gid: 0,
                };
                prepared.add(target, source, true);
            }
        }
    }
    Ok(prepared)
}

/// The directories of a step's cache mounts, by their index among its mounts.
///
/// Each directory is acquired once, and all steps acquire them in the same order, so `sharing=locked` cannot deadlock.
async fn acquire_caches(
    run: &Run,
    supplies: &Supplies<'_>,
    prepared: &mut Prepared,
) -> Result<BTreeMap<usize, PathBuf>> {
    let mut wanted = BTreeMap::new();
    for (at, mount) in run.mounts.iter().enumerate() {
        let MountKind::Cache {
            id,
            input,
            sharing,
            uid,
            gid,
            mode,
            ..
        } = &mount.kind
        else {
            continue;
        };
        let owner = Owner {
            uid: *uid,
            gid: *gid,
            mode: *mode,
        };
        let seed = input.and_then(|input| {
            Some((
                supplies.files.get(input)?.clone(),
                supplies.inputs.get(input)?.path.clone(),
            ))
        });
        let is_default = (owner.uid, owner.gid, owner.mode) == (0, 0, 0o755);
        let inherited = seed.as_ref().filter(|(_, path)| is_default && path != "/");
        let owner = inherited
            .and_then(|(files, path)| owner_of(files, path))
            .unwrap_or(owner);
        // Other initial contents make another cache.
        let id = match seed
            .as_ref()
            .and_then(|(files, path)| Some((files.identity.as_ref()?, path)))
        {
            Some((identity, path)) => format!("{id}{SEED_MARK}{identity}{path}"),
            None => id.clone(),
        };
        let (strictest, _, users) = wanted.entry((id, owner)).or_insert((*sharing, seed, Vec::new()));
        if *strictest == Sharing::Shared {
            *strictest = *sharing;
        }
        users.push(at);
    }
    let (mut paths, inner) = (BTreeMap::new(), supplies.inner);
    for ((id, owner), (sharing, seed, users)) in wanted {
        let seed = move |empty: &File| seed.map_or(Ok(()), |(files, path)| seeded(&files, &path, empty));
        let copy = async {
            if supplies.no_cache {
                return None;
            }
            let copy = inner
                .mounts
                .copy_from(&*inner.peers, &inner.folders, &id, owner, supplies.transcript);
            supplies.cancel.run_until_cancelled(copy).await.flatten()
        };
        let lease = inner.mounts.acquire(&id, sharing, owner, copy, seed).await?;
        paths.extend(users.into_iter().map(|at| (at, lease.path())));
        prepared.keepers.push(Box::new(lease));
    }
    Ok(paths)
}

/// Files of a context are mounted as they lie there. Layers, and whatever may be written to, are mounted as layers with a
/// directory on top that is thrown away.
async fn bind(
    supplies: &Supplies<'_>,
    input: usize,
    writable: bool,
    prepared: &mut Prepared,
) -> Result<Source> {
    let missing = || Error::system("a mount has no source");
    let files = supplies.files.get(input).ok_or_else(missing)?.clone();
    let path = supplies.inputs.get(input).ok_or_else(missing)?.path.clone();
    let found = root::open(files.root(), OsStr::new(&path), OFlags::PATH).map_err(|errno| match errno {
        rustix::io::Errno::NOENT => Error::missing(&path),
        errno => Error::step(format!("open {path}"), errno),
    })?;
    if !writable && files.layers.len() == 1 && files.identity.is_none() {
        let name = format!("/proc/{}/fd/{}", std::process::id(), found.as_raw_fd());
        prepared.keepers.push(Box::new((found, files)));
        return Ok(Source::Host(PathBuf::from(name)));
    }
    let scratch = Snapshot::new(&supplies.inner.images, None).await?;
    let root = Root {
        lower: files.layers.clone(),
        ..scratch.rootfs.clone()
    };
    prepared.keepers.push(Box::new((scratch, files)));
    Ok(Source::Layers {
        root,
        path: if path == "/" { String::new() } else { path },
    })
}

/// The owner and mode of a cache's `source=` directory, which the cache takes unless the mount sets its own.
fn owner_of(files: &Files, path: &str) -> Option<Owner> {
    let directory = root::open(files.root(), OsStr::new(path), OFlags::PATH).ok()?;
    let stat = rustix::fs::fstat(&directory).ok()?;
    Some(Owner {
        uid: stat.st_uid,
        gid: stat.st_gid,
        mode: stat.st_mode & 0o7777,
    })
}

fn seeded(files: &Files, path: &str, empty: &File) -> Result<()> {
    let failed = |e: std::io::Error| Error::step(format!("copy {path} into a cache mount"), e);
    let directory = OFlags::RDONLY | OFlags::DIRECTORY;
    let source = root::open(files.root(), OsStr::new(path), directory).map_err(|e| failed(e.into()))?;
    let options = Options {
        attributes: true,
        ..Options::default()
    };
    copy::contents(&source, empty, &options).map_err(|e| failed(e.into()))
}

/// The client's agent, as a socket that belongs to `owner`.
fn agent(supplies: &Supplies<'_>, id: &str, owner: Owner, prepared: &mut Prepared) -> Result<PathBuf> {
    let label = supplies.inner.runner.socket_label();
    let agent = ForwardedAgent::listen(&supplies.inner.folders, supplies.client, id, label)?;
    let path = agent.socket.clone();
    let owned = chown(&path, Some(owner.uid), Some(owner.gid))
        .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(owner.mode)));
    owned.map_err(|e| Error::io("set the owner of the SSH agent socket", e))?;
    prepared.keepers.push(Box::new(agent));
    Ok(path)
}
