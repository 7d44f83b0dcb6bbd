//! Fills the new copies of a restore from a snapshot, a standby's copy or a kept version.

use super::read::{base_name, check_no_journal, manifest};
use super::{Handle, on_disk, patiently};
use crate::Jobs;
use crate::error::{Result, failed};
use futures_util::TryStreamExt;
use shoal_api_backend as backend;
use shoal_api_types::backup::{FailureKind, Fill, JobError, Origin, Replace, Repository, snapshot_entry};
use shoal_api_types::event::STACK;
use shoal_node_core_cluster::keys;
use shoal_node_drivers_restic::Session;
use shoal_node_volumes::{ANONYMOUS, NewCopy, Wanted};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::AsyncReadExt;

const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const BLOCK_BYTES: usize = 4096;

impl Jobs {
    /// Returns whether some copies wait until the data's users have stopped.
    pub(super) async fn fill(
        &self,
        restoring: &Handle,
        repository: &Repository,
        fill: Fill,
        has_stopped: bool,
    ) -> Result<bool> {
        let (table, mut is_deferred) = (self.table().clone(), false);
        match fill.origin.clone() {
            Origin::Snapshot(id) => {
                let session = self.session(repository).await?;
                return self.download(restoring, &session, &id, &fill, has_stopped).await;
            }
            Origin::Kept(until) => {
                on_disk(restoring, move |restoring| {
                    fill.names.iter().try_for_each(|(old, name)| {
                        let (files, saved) = table.describe_kept(old, until)?;
                        let wanted = wanted(&fill, name, saved);
                        match fill.is_beside {
                            true => restoring.add_copy(wanted, &files, fill.stops),
                            false => restoring
                                .add(
                                    vec![Wanted {
                                        kept: Some(until),
                                        ..wanted
                                    }],
                                    fill.stops,
                                )
                                .map(drop),
                        }
                    })
                })
                .await?
            }
            Origin::Standby(set) => {
                on_disk(restoring, move |restoring| {
                    table
                        .standbys()
                        .read(&set, fill.names.keys(), |old, files, saved| {
                            restoring.add_copy(wanted(&fill, &fill.names[old], saved), files, fill.stops)
                        })
                })
                .await?
            }
            Origin::Empty => {
                is_deferred = on_disk(restoring, move |restoring| {
                    let empty = Wanted {
                        entry: (!fill.path.is_empty()).then(|| base_name(&fill.path).to_owned()),
                        ..Wanted::default()
                    };
                    let all = fill.names.values().map(|name| wanted(&fill, name, empty.clone()));
                    let copies = restoring.add(all.collect(), fill.stops)?;
                    if !has_stopped && copies.iter().any(|copy| copy.is_deferred) {
                        return Ok(true);
                    }
                    patiently(|| restoring.prepare(&copies))?;
                    copies.iter().try_for_each(|copy| restoring.fill_empty(copy))?;
                    Ok(false)
                })
                .await?
            }
        }
        self.stoppable_users(restoring).await.map(|_| is_deferred)
    }

    async fn download(
        &self,
        restoring: &Handle,
        session: &Session,
        id: &str,
        fill: &Fill,
        has_stopped: bool,
    ) -> Result<bool> {
        let mut manifest = manifest(session, id).await?;
        let omitted = crate::jobs::find(session.snapshots().await?, id)?.lacks();
        let (mut all, mut sources) = (Vec::new(), BTreeMap::new());
        for (old, name) in &fill.names {
            let lacks = || {
                JobError::new(
                    FailureKind::Config,
                    format!("snapshot {id:.8} has no volume {old}"),
                )
            };
            let saved = manifest.remove(old).ok_or_else(lacks)?;
            let entry = match fill.path.as_str() {
                "" => (saved.file && name.starts_with('/')).then(|| base_name(old).to_owned()),
                path => Some(base_name(path).to_owned()),
            };
            let root = entry.is_none().then_some(saved.root);
            sources.insert(name.clone(), (snapshot_entry(old), root));
            all.push(wanted(
                fill,
                name,
                Wanted {
                    labels: saved.labels,
                    options: saved.options,
                    entry,
                    excluded: excluded_below(&omitted, &Path::new(old).join(&fill.path)),
                    ..Wanted::default()
                },
            ));
        }
        // Every refusal comes before the first download.
        let (stops, bytes) = (fill.stops, fill.bytes);
        let mut copies = on_disk(restoring, move |restoring| restoring.add(all, stops)).await?;
        self.stoppable_users(restoring).await?;
        if let Err(error) = on_disk(self.table(), move |table| table.expire_kept(bytes)).await {
            tracing::warn!(%error, "could not remove the kept versions that expire");
        }
        let is_blocked = |copy: &&NewCopy| fill.replace != Replace::Discard && copy.spare_bytes() == Ok(0);
        if let Some(copy) = copies.iter().find(is_blocked) {
            return Err(no_room(copy));
        }
        let deferred: Vec<_> = copies
            .extract_if(.., |copy| copy.is_deferred && !has_stopped)
            .collect();
        if fill.replace == Replace::Discard {
            let mut sizes = BTreeMap::new();
            for copy in &deferred {
                let verified = verify(session, id, &sources[&copy.name].0).await;
                sizes.insert(
                    copy.name.clone(),
                    verified.map_err(|error| error.context("could not verify the snapshot"))?,
                );
            }
            on_disk(restoring, move |restoring| restoring.set_sizes(&sizes)).await?;
        }
        let prepared = copies.clone();
        on_disk(restoring, move |restoring| {
            patiently(|| restoring.prepare(&prepared))
        })
        .await?;
        for copy in copies {
            let (name, path) = match &copy.part_of {
                Some((name, point)) => (name, Path::new(&fill.path).join(point).display().to_string()),
                None => (&copy.name, fill.path.clone()),
            };
            let Some((directory, root)) = sources.get_mut(name) else {
                continue;
            };
            let root = root.take_if(|_| copy.part_of.is_none());
            let skipped = Vec::from_iter(copy.inner.iter().map(|point| point.display().to_string()));
            let restored = tokio::select! {
                restored = session.restore(id, directory, &path, &skipped, &copy.directory) => restored,
                // The only data may have used the reserve before.
                () = disk_full(&copy), if fill.replace != Replace::Discard => return Err(no_room(&copy)),
            };
            if let Err(error) = restored {
                on_disk(&copy, NewCopy::check_disk).await?;
                let is_full = error.message.contains("no space left") || copy.spare_bytes() == Ok(0);
                return Err(if is_full { no_room(&copy) } else { error });
            }
            if !fill.path.is_empty() && copy.part_of.is_none() {
                let head = head_of(&copy.directory.join(base_name(&fill.path))).await;
                check_no_journal(
                    session,
                    &format!("{id}:/{directory}"),
                    &fill.path,
                    &head.unwrap_or_default(),
                )
                .await?;
            }
            on_disk(restoring, move |restoring| {
                let applied = root.map_or(Ok(()), |root| root.apply(&copy.directory));
                applied.map_err(|error| {
                    backend::Error::internal(failed("set a volume's owner and mode")(error))
                })?;
                restoring.filled(&copy)
            })
            .await?;
        }
        Ok(!deferred.is_empty())
    }
}

/// `omitted` describes what a snapshot lacks.
fn excluded_below(omitted: &[String], top: &Path) -> Vec<PathBuf> {
    let locations = omitted.iter().filter_map(|what| {
        what.strip_prefix("excluded volume ")
            .or(what.strip_prefix("excluded host path "))
    });
    locations
        .filter_map(|location| Some(Path::new(location).strip_prefix(top).ok()?.to_owned()))
        .collect()
}

/// The first bytes of a regular file.
async fn head_of(path: &Path) -> Option<[u8; 16]> {
    tokio::fs::symlink_metadata(path)
        .await
        .ok()
        .filter(|found| found.is_file())?;
    let mut head = [0; 16];
    tokio::fs::File::open(path)
        .await
        .ok()?
        .read_exact(&mut head)
        .await
        .ok()?;
    Some(head)
}

/// `saved` has what the version says of the data.
fn wanted(fill: &Fill, name: &str, mut saved: Wanted) -> Wanted {
    // A plain prune would remove it.
    saved.labels.remove(ANONYMOUS);
    if let Some(stack) = &fill.stack {
        if fill.is_beside {
            // Compose offers to delete a volume whose hash is another's.
            saved.labels.remove("com.docker.compose.config-hash");
            for key in [STACK, "com.docker.compose.project"] {
                if saved.labels.remove(key).is_some() && name != stack {
                    saved.labels.insert(key.into(), stack.clone());
                }
            }
        }
        saved.labels = keys::volume_labels(name, saved.labels, &[stack.as_str()]);
    }
    let is_foreign = name.starts_with('/') && !fill.own_folders.iter().any(|own| own == name);
    Wanted {
        name: name.to_owned(),
        is_outdated: fill.outdated.iter().any(|other| other == name),
        path: if fill.is_beside {
            String::new()
        } else {
            fill.path.clone()
        },
        replace: match fill.replace {
            _ if is_foreign => Replace::Refuse,
            Replace::Refuse if name.starts_with('/') => Replace::Keep,
            replace => replace,
        },
        ..saved
    }
}

/// Reads all of a directory, which makes restic check each hash. Returns about the space that it needs without its holes.
async fn verify(session: &Session, id: &str, directory: &str) -> Result<u64> {
    let (mut archive, mut bytes) = (session.stream(id, directory).await?, 0);
    while let Some(piece) = archive.try_next().await? {
        let blocks = piece
            .chunks(BLOCK_BYTES)
            .filter(|block| block.iter().any(|byte| *byte != 0));
        bytes += blocks.map(|block| block.len() as u64).sum::<u64>();
    }
    Ok(bytes)
}

/// A snapshot's size includes holes, so it cannot tell in advance whether a restore fits.
async fn disk_full(copy: &NewCopy) {
    loop {
        tokio::time::sleep(SPACE_CHECK_INTERVAL).await;
        if copy.spare_bytes() == Ok(0) {
            return;
        }
    }
}

/// The leader adds the commands that help.
fn no_room(copy: &NewCopy) -> JobError {
    let message = format!(
        "no space left for a new copy of {}, apart from the reserve for running containers",
        copy.name
    );
    JobError::new(FailureKind::Other, message)
}
