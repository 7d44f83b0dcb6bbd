//! Files of this host as a tar in a request's body, packed while it is sent.

use crate::leaf::Session;
use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use shoal_api_client::Body;
use shoal_cli_platform::file::attributes;
use shoal_cli_platform::path::with_slashes;
use shoal_node_core_delta::{LIST_BYTES_MAX, count_new_bytes, encode_upload};
use shoal_node_spawn::BlockingTask;
use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, Read, Write};
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::ScopedJoinHandle;
use tar::{Builder, EntryType, Header};
use tokio::sync::mpsc;
use tokio_util::io::StreamReader;

const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_MAX: usize = 4;

/// The thread that packs a body.
pub struct Upload {
    packing: BlockingTask<Result<()>>,
    sent: Arc<AtomicU64>,
}

impl Upload {
    /// If `fill` fails, the request breaks off, so the daemon never takes a part for the whole.
    pub fn start(fill: impl FnOnce(&mut Archive) -> Result<()> + Send + 'static) -> (Body, Upload) {
        Upload::start_with(false, fill)
    }

    pub fn start_with(
        gzip: bool,
        fill: impl FnOnce(&mut Archive) -> Result<()> + Send + 'static,
    ) -> (Body, Upload) {
        Upload::spawn(move |out| pack(out, gzip, fill))
    }

    /// Sends only what is not in `list`, which [`chunk_list`] has returned.
    pub fn start_delta(
        list: Vec<u8>,
        fill: impl FnOnce(&mut Archive) -> Result<()> + Send + 'static,
    ) -> (Body, Upload) {
        Upload::spawn(move |out| pack_delta(out, &list, fill))
    }

    fn spawn(write: impl FnOnce(BufWriter<Chunks>) -> Result<()> + Send + 'static) -> (Body, Upload) {
        let (chunks, mut received) = mpsc::channel(CHUNKS_MAX);
        let sent = Arc::new(AtomicU64::new(0));
        let out = Chunks {
            chunks: chunks.clone(),
            sent: sent.clone(),
        };
        let packing = shoal_node_spawn::spawn_blocking(move || {
            let Err(error) = write(BufWriter::with_capacity(CHUNK_BYTES, out)) else {
                return Ok(());
            };
            match chunks.blocking_send(Err(io::ErrorKind::UnexpectedEof.into())) {
                Ok(()) => Err(error),
                // The request ended first, and its answer says why.
                Err(_) => Ok(()),
            }
        });
        let body = StreamReader::new(stream::poll_fn(move |cx| received.poll_recv(cx)));
        (Body::Tar(Box::new(body)), Upload { packing, sent })
    }

    /// Bytes so far.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Waits for the thread, and returns the body's length.
    pub async fn finish(mut self) -> Result<u64> {
        (&mut self.packing).await??;
        Ok(self.sent())
    }
}

fn pack(mut out: impl Write, gzip: bool, fill: impl FnOnce(&mut Archive) -> Result<()>) -> Result<()> {
    if !gzip {
        return Archive::write(&mut out, fill);
    }
    // Dropping it would complete the stream after a failure.
    let mut encoder = ManuallyDrop::new(flate2::write::GzEncoder::new(
        &mut out,
        flate2::Compression::fast(),
    ));
    Archive::write(&mut *encoder, fill)?;
    Ok(ManuallyDrop::into_inner(encoder).finish()?.flush()?)
}

/// The chunks that the node has of an earlier version. `None` if it takes no deltas, as releases up to 0.4.
pub async fn chunk_list(s: &Session, path: &str) -> Option<Vec<u8>> {
    let (mut body, mut list) = (s.client.download(path).await.ok()?.1, Vec::new());
    while let Some(piece) = body.try_next().await.ok()? {
        if list.len() + piece.len() > LIST_BYTES_MAX {
            return None;
        }
        list.extend_from_slice(&piece);
    }
    Some(list)
}

/// Counts the archive's bytes that are not in the node's `list`, before compression.
pub fn new_bytes(list: &[u8], fill: impl FnOnce(&mut Archive) -> Result<()> + Send) -> Result<u64> {
    read_packed(fill, |tar| count_new_bytes(list, tar))
}

fn pack_delta(
    out: impl Write,
    list: &[u8],
    fill: impl FnOnce(&mut Archive) -> Result<()> + Send,
) -> Result<()> {
    read_packed(fill, |tar| encode_upload(list, tar, out))
}

/// One thread reads the files while another consumes their archive.
fn read_packed<T>(
    fill: impl FnOnce(&mut Archive) -> Result<()> + Send,
    consume: impl FnOnce(&mut dyn Read) -> io::Result<T>,
) -> Result<T> {
    let (tar, pipe) = io::pipe()?;
    std::thread::scope(|scope| {
        let packer = scope.spawn(|| Archive::write(&mut BufWriter::with_capacity(CHUNK_BYTES, pipe), fill));
        let mut outcome = Outcome(Some(packer), Ok(()));
        let consumed = consume(&mut tar.chain(&mut outcome));
        outcome.1.and(consumed.map_err(Into::into))
    })
}

/// Follows a packer's bytes, and fails if that has failed.
struct Outcome<'a>(Option<ScopedJoinHandle<'a, Result<()>>>, Result<()>);

impl Read for Outcome<'_> {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        if let Some(packer) = self.0.take() {
            self.1 = packer
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
        self.1
            .as_ref()
            .map_or(Err(io::ErrorKind::UnexpectedEof.into()), |()| Ok(0))
    }
}

struct Chunks {
    chunks: mpsc::Sender<io::Result<Bytes>>,
    sent: Arc<AtomicU64>,
}

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = self.chunks.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        taken.map_err(|_| io::ErrorKind::ConnectionAborted)?;
        self.sent.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A tar that is being written.
pub struct Archive<'a> {
    /// Dropping it would write the end of an archive behind a failure.
    tar: ManuallyDrop<Builder<&'a mut dyn Write>>,
    /// The first name of each file that has several, by device and inode.
    links: HashMap<(u64, u64), PathBuf>,
}

impl<'a> Archive<'a> {
    pub fn write(out: &mut dyn Write, fill: impl FnOnce(&mut Archive) -> Result<()>) -> Result<()> {
        let mut archive = Archive {
            tar: ManuallyDrop::new(Builder::new(out)),
            links: HashMap::new(),
        };
        fill(&mut archive)?;
        Ok(ManuallyDrop::into_inner(archive.tar).into_inner()?.flush()?)
    }

    /// Adds one file, link or directory, without what is in the directory.
    pub fn add(&mut self, path: &Path, name: &Path, found: &Metadata) -> Result<()> {
        let added = self.append(path, name, found);
        added.with_context(|| format!("archive {}", path.display()))
    }

    /// For a caller that makes its own headers.
    pub fn tar(&mut self) -> &mut Builder<&'a mut dyn Write> {
        &mut self.tar
    }

    /// Adds a file that exists only in memory.
    pub fn add_text(&mut self, name: &str, text: &[u8]) -> Result<()> {
        let mut header = Header::new_gnu();
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(text.len() as u64);
        Ok(self.tar.append_data(&mut header, name, text)?)
    }

    fn append(&mut self, path: &Path, name: &Path, found: &Metadata) -> io::Result<()> {
        let (kind, attributes) = (found.file_type(), attributes(found));
        if attributes.is_socket {
            // tar has no type for one.
            return Ok(());
        }
        let mut header = Header::new_gnu();
        // The complete mode fails on Windows for a time before 1970.
        header.set_metadata_in_mode(found, tar::HeaderMode::Deterministic);
        header.set_mode(attributes.mode);
        header.set_uid(attributes.owner.0.into());
        header.set_gid(attributes.owner.1.into());
        // Whole seconds, no user's or group's name: as docker writes it.
        header.set_mtime(u64::try_from(attributes.modified.0).unwrap_or(0));
        header.set_size(0);
        if let Some(key) = attributes.hard_link {
            if let Some(first) = self.links.get(&key) {
                header.set_entry_type(EntryType::Link);
                return self.tar.append_link(&mut header, name, first);
            }
            self.links.insert(key, name.to_owned());
        }
        if kind.is_symlink() {
            return self
                .tar
                .append_link(&mut header, name, with_slashes(fs::read_link(path)?));
        }
        if kind.is_file() {
            header.set_size(found.len());
            let mut content = File::open(path)?.take(found.len());
            self.tar.append_data(&mut header, name, &mut content)?;
            return match content.limit() {
                0 => Ok(()),
                _ => Err(io::Error::other("the file became shorter while it was read")),
            };
        }
        self.tar.append_data(&mut header, name, io::empty())
    }
}

/// Visits a tree in the order of its names, with each path and its part below `top`, which has `/` as its separator.
/// A directory is read if `visit` returns true.
pub fn walk(top: &Path, mut visit: impl FnMut(&Path, &Path, &Metadata) -> Result<bool>) -> Result<()> {
    let mut todo = vec![(top.to_owned(), PathBuf::new())];
    while let Some((path, below)) = todo.pop() {
        let found = fs::symlink_metadata(&path).with_context(|| format!("lstat {}", path.display()))?;
        if visit(&path, &below, &found)? && found.is_dir() {
            let names =
                fs::read_dir(&path).and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
            let mut names: Vec<_> = names.with_context(|| format!("open {}", path.display()))?;
            names.sort();
            todo.extend(
                names
                    .iter()
                    .rev()
                    .map(|name| (path.join(name), with_slashes(below.join(name)))),
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn a_failure_while_packing_breaks_the_body_off() {
        let (body, upload) = Upload::start(|archive| {
            archive.add_text("first", b"text")?;
            anyhow::bail!("unreadable")
        });
        let Body::Tar(mut body) = body else {
            panic!("no tar")
        };
        let mut bytes = Vec::new();
        assert!(body.read_to_end(&mut bytes).await.is_err());
        assert_eq!(
            bytes.len(),
            1024,
            "a header and a block, but no end of an archive"
        );
        assert_eq!(upload.finish().await.unwrap_err().to_string(), "unreadable");
    }

    #[test]
    fn a_failure_while_packing_leaves_a_delta_without_its_end() {
        for fails in [false, true] {
            let mut delta = Vec::new();
            let packed = pack_delta(&mut delta, &[], |archive| {
                archive.add_text("first", &vec![7; 9 << 20])?;
                anyhow::ensure!(!fails, "unreadable");
                Ok(())
            });
            assert_eq!(
                packed.err().map(|error| error.to_string()),
                fails.then(|| "unreadable".into())
            );
            let mut tar = shoal_node_core_delta::Upload::new(None::<File>, &delta[..], u64::MAX).unwrap();
            assert_eq!(io::copy(&mut tar, &mut io::sink()).is_err(), fails);
        }
    }
}
