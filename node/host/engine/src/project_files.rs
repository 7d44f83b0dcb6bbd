//! Project files in a task's container: who may mount them, and the volumes that they seed.

use crate::blocking::blocking;
use crate::error::{Result, failed, invalid};
use crate::images::{Store, project_files};
use crate::state::Record;
use crate::volumes::VolumeTable;
use shoal_api_types::mount::Mount;
use shoal_node_core_host::project_files::{check_mount, ignored_paths, of_mount, seed};
use shoal_node_drivers_images::Image;
use shoal_node_seeding::Seed;
use std::collections::BTreeMap;
use std::path::PathBuf;

fn stack(record: &Record) -> Option<&str> {
    let stack = record.config.labels.get("com.docker.stack.namespace");
    stack.map(String::as_str)
}

/// Like a config, a stack's own files are not subject to the trust policy.
pub fn are_own(record: &Record, image: &Image) -> bool {
    record.of_task && project_files::of(image).is_some_and(|files| stack(record) == Some(&files.stack))
}

/// No signature covers them, so they never are a root file system.
pub fn refuse_to_run(image: &Image) -> Result<()> {
    match project_files::of(image) {
        Some(files) => Err(invalid(format!(
            "{} holds project files of the stack {}, and cannot be run",
            image.id, files.stack
        ))),
        None => Ok(()),
    }
}

/// Brings the seeded volumes of a task up to date before it starts. `places` has those that are mounted for this run.
pub async fn seed_volumes(
    images: &Store,
    volumes: &VolumeTable,
    record: &Record,
    places: &BTreeMap<String, PathBuf>,
) -> Result<()> {
    for mount in seeded_mounts(record) {
        let place = places.get(&mount.source).cloned();
        seed_one(
            images,
            record,
            mount,
            place.unwrap_or_else(|| volumes.path(&mount.source)),
        )
        .await?;
    }
    Ok(())
}

/// Creates the subpaths into which the image's files are about to be copied.
pub async fn prepare_copy_up(images: &Store, volumes: &VolumeTable, record: &Record) -> Result<()> {
    for mount in seeded_mounts(record) {
        let copies = mount
            .volume_options
            .as_ref()
            .is_some_and(|options| !options.no_copy);
        let place = volumes.path(&mount.source);
        if copies && place.is_dir() && !volumes.is_locked(&mount.source) {
            seed_one(images, record, mount, place).await?;
        }
    }
    Ok(())
}

fn seeded_mounts(record: &Record) -> Vec<&Mount> {
    let mounts = record.host.mounts.iter();
    mounts
        .filter(|mount| record.of_task && seed(mount).is_some())
        .collect()
}

async fn seed_one(images: &Store, record: &Record, mount: &Mount, volume: PathBuf) -> Result<()> {
    check_mount(mount, stack(record)).map_err(invalid)?;
    let image = of_mount(mount).and_then(|files| images.get(&files.image_id()).ok());
    let wanted = Seed {
        subpath: mount.volume_options.clone().unwrap_or_default().subpath,
        version: seed(mount).unwrap_or_default().into(),
        layer: image.and_then(|image| image.lower.first().cloned()),
        ignored: ignored_paths(mount),
    };
    let what = format!(
        "copy the project's files for {} into volume {}",
        mount.target, mount.source
    );
    blocking(move || shoal_node_seeding::apply(&volume, &wanted).map_err(|e| failed(what, e))).await
}
