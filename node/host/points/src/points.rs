//! The two forms of a point: changes to a copy, and a directory tree.

use crate::capture::{Capture, Host};
use crate::draft::Draft;
use crate::error::{Error, Result};
use crate::outbox::{Outbox, Pass};
use crate::point::{Point, Request};
use crate::scratch::Scratch;
use crate::source::Source;
use futures_util::StreamExt;
use shoal_api_types::backup::snapshot_entry;
use shoal_node_drivers_archive::{self as archive, Mirror};
use shoal_node_engine::Engine;
use shoal_node_volumes::pipe;
use std::collections::BTreeMap;
use std::fs::File;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio_util::sync::CancellationToken;

/// In the scratch directory.
const TREE: &str = "tree";

/// A cheap handle. Dropping one of its futures cancels the point.
#[derive(Clone)]
pub struct Points(Arc<Host>);

/// A point as files, which are deleted when it is dropped.
pub struct Tree {
    pub point: Point,
    /// The files whose data is only in the [`Draft`].
    pub stand_ins: u64,
    path: PathBuf,
    scratch: Arc<Scratch>,
}

impl Tree {
    /// Contains each volume and host path under its [`snapshot_entry`].
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Resolves when the tree must be dropped, because running containers need its space.
    pub async fn disk_full(&self) -> Error {
        self.scratch.disk_full().await
    }
}

impl Points {
    pub fn new(engine: &Engine) -> Self {
        Self(Arc::new(Host {
            containers: engine.containers.clone(),
            table: engine.volumes.table().clone(),
            overruns: Default::default(),
        }))
    }

    /// Sends the passes that bring the copies described by `mirrors` to a new point, and returns their mirrors. A volume
    /// without a mirror has an empty copy. The copies are consistent only after all passes, and only if this succeeds.
    pub async fn changes(
        &self,
        request: Request,
        mirrors: &BTreeMap<String, Mirror>,
        out: Sender<Pass>,
    ) -> Result<(Point, BTreeMap<String, Mirror>)> {
        let mut capture = self.open(request).await?;
        for source in &mut capture.sources {
            source.mirror = mirrors.get(&source.name).cloned();
        }
        supervise(capture, out, |mut capture, outbox| {
            let point = capture.run(outbox)?;
            let mirrors = capture.sources.into_iter().map(|source| source.finish(outbox));
            Ok((point, mirrors.collect::<Result<_>>()?))
        })
        .await
    }

    /// The one of `names` that has caused `error`: it is unreadable, or the largest of those that do not fit.
    pub async fn culprit(&self, error: &Error, names: Vec<String>) -> Option<String> {
        let &Error::NoSpace { free, .. } = error else {
            return names.into_iter().find(|name| error.is_about(name));
        };
        let host = self.0.clone();
        let measure = move |name: String| Some((Source::open(&host.table, &name).ok()?.bytes(), name));
        let largest = thread(move || Ok(names.into_iter().filter_map(measure).max()));
        let (bytes, name) = largest.await.ok()??;
        (bytes > free).then_some(name)
    }

    pub async fn open(&self, request: Request) -> Result<Capture> {
        let host = self.0.clone();
        thread(move || Capture::open(host, request)).await
    }
}

impl Capture {
    /// A draft, if the point needs one. `excluded` are paths in the tree that will not be stored.
    pub async fn draft(self, excluded: Vec<String>) -> Result<(Self, Option<Draft>)> {
        thread(move || Draft::prepare(&self, excluded).map(|draft| (self, draft))).await
    }

    /// Without reflinks, this needs space for a copy of all files that the draft lacks.
    pub async fn tree(self, mut draft: Option<Draft>) -> Result<Tree> {
        let (scratch, (out, passes)) = (self.scratch.clone(), channel(1));
        let captured = supervise(self, out, move |mut capture, outbox| {
            outbox.is_local = true;
            let copied = capture
                .sources
                .iter_mut()
                .filter(|source| source.clones.is_none());
            let needed = copied.map(|source| {
                let saved = draft.as_mut().map_or(0, |draft| draft.apply_to(source));
                source.bytes().saturating_sub(saved)
            });
            capture.scratch.check_space(needed.sum())?;
            capture.scratch.create_directory(TREE)?;
            for source in &capture.sources {
                capture.scratch.create_directory(&place(&source.name))?;
            }
            let point = capture.run(outbox)?;
            let mut mirrors = Vec::new();
            for source in capture.sources {
                let entry = source.entry();
                mirrors.extend(source.mirror.map(|mirror| (entry, mirror)));
                if let Some(clones) = source.clones {
                    let arranged = clones.arrange(&place(&source.name), capture.scratch.file()?);
                    arranged.map_err(|e| Error::archive(&source.name, e))?;
                }
            }
            Ok((point, draft.map(|draft| (draft, mirrors))))
        });
        let (point, drafted) = match tokio::join!(captured, apply(&scratch, passes)) {
            (Ok(point), applied) => applied.map(|()| point)?,
            // A failure of either ends the other.
            (Err(error), Err(cause)) if error.is_cancelled() => return Err(cause),
            (Err(error), _) => return Err(error),
        };
        let (path, mut stand_ins) = (scratch.path().join(TREE), 0);
        if let Some((draft, mirrors)) = drafted {
            let (tree, attempt) = (path.clone(), "could not match the point with the uploaded files");
            stand_ins = thread(move || {
                draft
                    .reconcile(&tree, &mirrors)
                    .map_err(|e| Error::io(attempt, e))
            })
            .await?;
        }
        Ok(Tree {
            point,
            stand_ins,
            path,
            scratch,
        })
    }
}

fn place(volume: &str) -> String {
    format!("{TREE}/{}", snapshot_entry(volume))
}

/// Runs `work` and sends its passes, unless the disk fills up or the future is dropped.
async fn supervise<T: Send + 'static>(
    capture: Capture,
    out: Sender<Pass>,
    work: impl FnOnce(Capture, &mut Outbox) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (scratch, cancel) = (capture.scratch.clone(), CancellationToken::new());
    let mut outbox = Outbox::new(scratch.clone(), out, cancel.clone());
    let _cancel = cancel.drop_guard();
    let done = thread(move || {
        let value = work(capture, &mut outbox)?;
        outbox.finish().map(|()| value)
    });
    tokio::select! {
        result = done => result,
        error = scratch.disk_full() => Err(error),
    }
}

/// Applies passes to the local copies.
async fn apply(scratch: &Arc<Scratch>, mut passes: Receiver<Pass>) -> Result<()> {
    while let Some(Pass { volume, tar }) = passes.recv().await {
        let disk = scratch.clone();
        let tar = tar.map(move |chunk| disk.check_space(0).map_err(Into::into).and(chunk));
        let (reader, feed) = pipe::reader(Box::pin(tar), CancellationToken::new());
        let scratch = scratch.clone();
        let applied = thread(move || {
            let copy = File::open(scratch.path().join(place(&volume)));
            let copy = copy.map_err(|e| Error::io(format!("could not open the copy of {volume}"), e))?;
            archive::update_unsynced(copy.as_fd(), reader).map_err(|e| Error::archive(&volume, e))
        });
        tokio::join!(applied, feed).0?;
    }
    Ok(())
}

async fn thread<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let runtime = Handle::current();
    pipe::thread(move || {
        let _runtime = runtime.enter();
        Ok(work())
    })?
    .await?
}
