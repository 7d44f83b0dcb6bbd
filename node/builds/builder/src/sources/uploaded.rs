//! Contexts that deploys upload as deltas. Each is kept as its archive, which is the next delta's base, and as the files that builds read.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use shoal_api_backend::{self as api, BoxStream, ContextName};
use shoal_node_core_delta::{Upload, list_chunks};

use super::store::{About, KeptSource, Sources, key};
use crate::client::Tree;
use crate::error::{Error, Kind, Result};
use crate::files::{Folders, FreeSpace, Patch, receive_with};

const KIND: &str = "source.local";
const ARCHIVE: &str = "archive";
const FILES: &str = "files";
const BUFFER: usize = 256 << 10;

/// A stack's deployers never get the contexts of an admin, which may have files that no image has.
fn key_of(context: &ContextName) -> String {
    key(&[KIND, context.stack.as_deref().unwrap_or_default(), &context.name])
}

fn archive(source: &KeptSource) -> io::Result<File> {
    File::open(source.data().join(ARCHIVE))
}

/// Empty if the context is not kept, or unreadable: its next upload then replaces it.
pub(crate) async fn chunks(sources: &Sources, context: &ContextName) -> Result<Vec<u8>> {
    let kept = sources.find(&key_of(context));
    crate::blocking(move || Ok(kept.and_then(|kept| list_chunks(archive(&kept).ok()?).ok())))
        .await
        .map(Option::unwrap_or_default)
}

/// Returns the context's digest. The earlier version stays until this one has arrived whole.
pub(crate) async fn store(
    sources: &Arc<Sources>,
    folders: &Folders,
    context: &ContextName,
    delta: BoxStream<api::Result<Bytes>>,
) -> Result<String> {
    let key = key_of(context);
    let earlier = sources.find(&key);
    let base = earlier.as_deref().and_then(|earlier| archive(earlier).ok());
    let delta = delta.map(|piece| piece.map_err(io::Error::other)).boxed();
    let (folder, digest) = receive_with(folders, delta, move |delta, path| {
        let written = write_archive(base, delta, path);
        written.map_err(|e| Error::wrap(Kind::Invalid, e).context("could not read the build context"))
    })
    .await?;
    if let Some(same) = earlier.as_ref().filter(|earlier| earlier.digest() == digest) {
        same.mark_used();
        return Ok(digest);
    }
    let own = sources.clone();
    let unpacked = move || unpack(&own, earlier, folder.path()).map(|()| folder);
    let folder = crate::blocking(unpacked).await?;
    let about = About {
        key,
        kind: KIND.into(),
        description: format!("build context {}", context.name),
        digest: digest.clone(),
        ..About::default()
    };
    sources.add(about, folder).await?;
    Ok(digest)
}

/// `reference` is `NAME@DIGEST`.
pub(crate) fn open(sources: &Sources, stack: Option<String>, reference: &str) -> Result<Tree> {
    let (name, digest) = reference.rsplit_once('@').unwrap_or_default();
    let name = name.to_owned();
    let kept = sources.find(&key_of(&ContextName { stack, name }));
    let kept = kept.filter(|kept| kept.digest() == digest).ok_or_else(|| {
        Error::not_found(format!(
            "the build context {reference:.400} was pruned or replaced: upload it again"
        ))
    })?;
    Ok(Tree::new(kept.data().join(FILES), kept))
}

fn write_archive(base: Option<File>, delta: impl Read, folder: &Path) -> io::Result<String> {
    let (mut upload, mut space) = (Upload::new(base, delta, u64::MAX)?, FreeSpace::of(folder));
    let mut file = io::BufWriter::with_capacity(BUFFER, File::create(folder.join(ARCHIVE))?);
    let mut buffer = vec![0; BUFFER];
    while let count @ 1.. = upload.read(&mut buffer)? {
        space.check()?;
        file.write_all(&buffer[..count])?;
    }
    file.flush()?;
    let digest = upload.digest().ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(format!("sha256:{}", hex::encode(digest)))
}

/// Takes over the earlier version's files, unless a build reads them.
fn unpack(sources: &Sources, earlier: Option<Arc<KeptSource>>, folder: &Path) -> Result<()> {
    let failed = |e| Error::io("unpack the build context", e);
    let (new, files) = (
        File::open(folder.join(ARCHIVE)).map_err(failed)?,
        folder.join(FILES),
    );
    let patch = earlier.and_then(|earlier| {
        let patch = Patch::between(&archive(&earlier).ok()?, &new).ok()?;
        sources.salvage(earlier, FILES, &files).then_some(patch)
    });
    let whole = || fs::create_dir(&files).and_then(|()| Patch::whole(&new));
    patch.map_or_else(whole, Ok).map_err(failed)?.apply(&new, &files)
}
