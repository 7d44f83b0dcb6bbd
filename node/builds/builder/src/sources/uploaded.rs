//! Contexts that deploys upload as deltas. Each is kept as its archive, which is the next delta's base, and as the files that builds read.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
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
    let base = earlier
        .as_deref()
        .and_then(|kept| Some((archive(kept).ok()?, kept.digest().to_owned())));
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

/// Returns the digest. An archive that is the earlier one is not written.
fn write_archive(earlier: Option<(File, String)>, delta: impl Read, folder: &Path) -> io::Result<String> {
    let base = earlier.as_ref().map(|(base, _)| base);
    let mut upload = Upload::new(base, delta, u64::MAX)?;
    let (mut buffer, mut old) = (vec![0; BUFFER], vec![0; BUFFER]);
    let (mut equal, mut count) = (0, upload.read(&mut buffer)?);
    while count > 0
        && base.is_some_and(|base| base.read_exact_at(&mut old[..count], equal).is_ok())
        && old[..count] == buffer[..count]
    {
        equal += count as u64;
        count = upload.read(&mut buffer)?;
    }
    if let Some((_, digest)) = earlier
        .as_ref()
        .filter(|(_, digest)| digest_of(&upload).as_ref() == Some(digest))
    {
        return Ok(digest.clone());
    }
    let mut file = io::BufWriter::with_capacity(BUFFER, File::create(folder.join(ARCHIVE))?);
    let mut space = FreeSpace::of(folder);
    let mut write = |bytes: &[u8]| space.check().and_then(|()| file.write_all(bytes));
    if let Some(base) = base {
        for offset in (0..equal).step_by(BUFFER) {
            let old = &mut old[..(equal - offset).min(BUFFER as u64) as usize];
            base.read_exact_at(old, offset)?;
            write(old)?;
        }
    }
    while count > 0 {
        write(&buffer[..count])?;
        count = upload.read(&mut buffer)?;
    }
    file.flush()?;
    Ok(digest_of(&upload).ok_or(io::ErrorKind::UnexpectedEof)?)
}

fn digest_of(upload: &Upload<&File, impl Read>) -> Option<String> {
    upload
        .digest()
        .map(|digest| format!("sha256:{}", hex::encode(digest)))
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

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_core_delta::encode_upload;
    use shoal_tests_mutate::Dice;

    #[test]
    fn an_archive_is_written_only_if_it_differs_from_the_earlier_one() {
        let mut dice = Dice::new(1);
        let old: Vec<u8> = (0..3 * BUFFER + 100).map(|_| dice.below(256) as u8).collect();
        let send = |earlier: Option<(File, String)>, new: &[u8]| {
            let list = earlier.as_ref().map(|_| list_chunks(&old[..]).unwrap());
            let (mut delta, folder) = (Vec::new(), tempfile::tempdir().unwrap());
            encode_upload(&list.unwrap_or_default(), new, &mut delta).unwrap();
            let digest = write_archive(earlier, &delta[..], folder.path()).unwrap();
            (File::open(folder.path().join(ARCHIVE)).ok(), digest)
        };
        let (base, digest) = send(None, &old);
        let base = base.unwrap();
        let earlier = || Some((base.try_clone().unwrap(), digest.clone()));
        assert!(matches!(send(earlier(), &old), (None, same) if same == digest));
        let edited = |at: usize| [&old[..at], b"edit", &old[at..]].concat();
        for new in [
            edited(0),
            edited(2 * BUFFER + 7),
            edited(old.len()),
            old[..BUFFER + 7].to_vec(),
        ] {
            let mut written = Vec::new();
            send(earlier(), &new)
                .0
                .unwrap()
                .read_to_end(&mut written)
                .unwrap();
            assert!(written == new);
        }
    }
}
