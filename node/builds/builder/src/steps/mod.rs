//! One step: from the layers below it to a layer of its own.

mod copy;
mod mounts;
mod run;
mod tree;
mod volumes;

use std::io::Write;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Mode, OFlags};
use shoal_node_core_build::process::Root;
use shoal_node_core_build::{Op, Step};
use shoal_node_drivers_images::{self as images, Digest, Images, Sealed};
use shoal_node_drivers_runtime as runtime;
use tokio_util::sync::CancellationToken;

use self::tree::Target;
use crate::builder::Inner;
use crate::clock::now;
use crate::error::{Error, Result, of_images};
use crate::files::Files;
use crate::flights::Made;
use crate::snapshot::Snapshot;
use crate::transcript::Transcript;

pub(crate) use run::Setting;

/// `files` has one for each input of the step.
pub(crate) async fn make(
    inner: Arc<Inner>,
    setting: Arc<Setting>,
    step: Step,
    parent: Option<Digest>,
    files: Vec<Arc<Files>>,
    transcript: Arc<Transcript>,
    cancel: CancellationToken,
) -> Result<Made> {
    let slot = tokio::select! {
        slot = inner.slots.acquire() => slot,
        () = cancel.cancelled() => return Err(Error::canceled()),
    };
    let _slot = slot.map_err(|_| Error::system("the builder is shutting down"))?;
    let snapshot = Snapshot::new(&inner.images, parent.as_ref()).await?;
    let (mut mounted, mut warnings) = (Vec::new(), Vec::new());
    let has_layers = parent.is_some();
    match &step.op {
        Op::Run(instruction) => {
            let run = run::run(
                &inner,
                &setting,
                &step,
                instruction,
                &files,
                &snapshot,
                &transcript,
                &cancel,
            );
            mounted = run.await?;
        }
        Op::Copy(instruction) => {
            let (rootfs, instruction, inputs) =
                (snapshot.rootfs.clone(), instruction.clone(), step.inputs.clone());
            let work = move || {
                let root = writable(rootfs)?;
                let origins = files.iter().zip(&inputs);
                let origins: Vec<_> = origins
                    .map(|(files, input)| copy::Origin { files, input })
                    .collect();
                copy::copy(&Target { root, has_layers }, &instruction, &origins)
            };
            warnings = crate::blocking(work).await?;
        }
        Op::Workdir(workdir) => {
            let (rootfs, workdir) = (snapshot.rootfs.clone(), workdir.clone());
            let work = move || {
                let root = writable(rootfs)?;
                tree::workdir(&Target { root, has_layers }, &workdir)
            };
            warnings = crate::blocking(work).await?;
        }
        Op::Image { .. } => return Err(Error::system("a base image cannot be run as a step")),
    }
    for warning in warnings {
        transcript.line(&format!("WARNING: {warning}")).await;
    }
    if cancel.is_cancelled() {
        return Err(Error::canceled());
    }
    Ok(Made {
        layer: seal(&inner.images, &snapshot, mounted).await?,
        created: now(),
    })
}

/// The root of a step, mounted nowhere that anybody sees, for as long as the descriptor is open.
pub(crate) fn writable(rootfs: Root) -> Result<OwnedFd> {
    let overlay = runtime::Rootfs::Overlay {
        lower: rootfs.lower,
        upper: rootfs.upper,
        work: rootfs.work,
        partial: false,
        // After a power cut the layer is unpacked again from its archive.
        volatile: true,
    };
    overlay
        .detached(None)
        .map_err(|e| Error::io("mount the root of a step", e))
}

pub(crate) async fn seal(store: &Images, snapshot: &Snapshot, mounted: Vec<String>) -> Result<Sealed> {
    let mounted = mounted.into_iter().map(PathBuf::from).collect();
    store
        .seal(snapshot.key(), mounted, difference)
        .await
        .map_err(of_images)
}

fn difference(upper: &Path, out: &mut dyn Write) -> images::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let failed = |source: std::io::Error| images::Error::Storage {
        attempt: "read",
        path: upper.to_owned(),
        source,
    };
    let top = rustix::fs::open(upper, flags, Mode::empty()).map_err(|e| failed(e.into()))?;
    let written = shoal_node_drivers_archive::layer(top.as_fd(), None, out);
    written.map(drop).map_err(|e| failed(std::io::Error::other(e)))
}
