//! Cache mounts between nodes: a node that lacks one starts from a copy of another node's.
//!
//! A copy never delays the holder's own builds. If one of them uses the mount meanwhile, the copy may be torn and is discarded.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use shoal_api_backend::BoxStream;
use shoal_node_drivers_archive::{ClientPath, Options, Shift, export, unpack};
use tokio::time::timeout;
use tokio_util::io::ReaderStream;

use super::{About, CacheMounts, Owner, data, name};
use crate::cache::peers::{Holders, Peers};
use crate::error::{Error, Result};
use crate::files::{Folder, Folders, receive_with};
use crate::transcript::Transcript;

const CHUNK_BYTES: usize = 256 << 10;
/// A copy is given up when nothing moves for so long.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

impl CacheMounts {
    /// None if there is no such mount or a step uses it. Each use changes the answer.
    pub fn idle(&self, name: &str) -> Option<About> {
        let table = self.table.lock();
        table
            .get(name)
            .filter(|entry| entry.users == 0 && !entry.outdated)
            .map(|entry| entry.about.clone())
    }

    pub fn send(self: &Arc<Self>, name: &str) -> Result<BoxStream<Result<Bytes>>> {
        // Only a name of the table becomes a path.
        let before = self
            .idle(name)
            .ok_or_else(|| Error::not_found("the cache mount is in use or was removed"))?;
        let permit = self.sends.clone().try_acquire_owned();
        let permit =
            permit.map_err(|_| Error::failed("too many cache mounts are being copied from this node"))?;
        let failed = |e: io::Error| Error::io("send a cache mount", e);
        let top = File::open(data(&self.directory, name)).map_err(failed)?;
        let (writer, reader) = pipe().map_err(failed)?;
        let writing = shoal_node_spawn::spawn_blocking(move || {
            let _permit = permit;
            let out = BufWriter::with_capacity(CHUNK_BYTES, writer);
            export(top.as_fd(), &Shift::default(), out)
                .map_err(io::Error::other)?
                .flush()
        });
        let (mounts, name) = (self.clone(), name.to_owned());
        let verdict = async move {
            writing.await.map_err(|e| failed(e.into()))?.map_err(failed)?;
            match mounts.idle(&name) == Some(before) {
                true => Ok(Bytes::new()),
                false => Err(Error::failed("the cache mount changed while it was copied")),
            }
        };
        let tar = ReaderStream::with_capacity(reader, CHUNK_BYTES).map_err(failed);
        Ok(tar.chain(stream::once(verdict)).boxed())
    }

    /// The files of another node's mount with this id and owner; None if no node delivers them.
    pub async fn copy_from(
        &self,
        peers: &dyn Peers,
        folders: &Folders,
        id: &str,
        owner: Owner,
        transcript: &Transcript,
    ) -> Option<Folder> {
        let name = name(id, owner);
        let mut holders = Holders::new(peers, &name, |peers, node, name| {
            peers
                .has_mount(node, name)
                .map_ok(|has| has.then_some(()))
                .boxed()
        });
        loop {
            let (node, ()) = holders.next().await?;
            transcript
                .line(&format!("copying the cache mount {id} from node {node}"))
                .await;
            match copy(peers, folders, &node, &name, self.bytes_max).await {
                Ok(folder) => return Some(folder),
                Err(error) => transcript.line(&format!("could not copy it: {error}")).await,
            }
        }
    }
}

/// From a blocking writer, which a stalled reader cannot hold for ever, to an asynchronous reader.
fn pipe() -> io::Result<(UnixStream, tokio::net::UnixStream)> {
    let (writer, reader) = UnixStream::pair()?;
    writer.set_write_timeout(Some(STALL_TIMEOUT))?;
    reader.set_nonblocking(true)?;
    Ok((writer, tokio::net::UnixStream::from_std(reader)?))
}

async fn copy(
    peers: &dyn Peers,
    folders: &Folders,
    node: &str,
    name: &str,
    bytes_max: Option<u64>,
) -> Result<Folder> {
    let stalled = |_| Error::failed(format!("the node sent nothing for {STALL_TIMEOUT:?}"));
    let tar = timeout(STALL_TIMEOUT, peers.read_mount(node, name))
        .await
        .map_err(stalled)??;
    let bounded = stream::try_unfold(
        (tar, bytes_max.unwrap_or(u64::MAX)),
        move |(mut tar, room)| async move {
            let Some(chunk) = timeout(STALL_TIMEOUT, tar.next())
                .await
                .map_err(stalled)?
                .transpose()?
            else {
                return Ok(None);
            };
            let room = room.checked_sub(chunk.len() as u64);
            let room =
                room.ok_or_else(|| Error::failed("it exceeds this node's size limit for a cache mount"))?;
            Ok::<_, Error>(Some((chunk, (tar, room))))
        },
    );
    let bounded = bounded.map_err(io::Error::other).boxed();
    receive_with(folders, bounded, |tar, path| {
        let failed = |e: io::Error| Error::step("unpack the copy", e);
        let root = File::open(path).map_err(failed)?;
        unpack(root.as_fd(), &ClientPath::new("/"), &mut *tar, Options::default())
            .map_err(|e| Error::step("unpack the copy", e))?;
        // The holder's verdict comes after the end of the archive.
        io::copy(tar, &mut io::sink()).map(drop).map_err(failed)
    })
    .await
    .map(|(folder, ())| folder)
}
