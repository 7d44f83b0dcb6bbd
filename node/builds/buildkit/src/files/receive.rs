//! Brings a directory of the client here. It lists what there is; we ask for the files that we lack; it sends them, several at
//! a time.

use super::contexts::{Contexts, Lease};
use super::listing::Listing;
use super::sample::{self, Check};
use crate::status::from_client;
use bytes::Bytes;
use prost::Message;
use shoal_api_buildkit::files::{Packet, packet::Type};
use shoal_node_builder::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Packets on their way to the client, and from it to the disk: of 32 KiB each.
const PACKETS: usize = 64;
/// Samples are held in memory, and a file may have grown since it was listed.
const SAMPLE_BYTES_MAX: usize = 16 << 20;

/// Packets for the client, and the stream that carries them.
pub(crate) fn outgoing() -> (mpsc::Sender<Packet>, ReceiverStream<Packet>) {
    let (sender, packets) = mpsc::channel(PACKETS);
    (sender, ReceiverStream::new(packets))
}

struct Incoming<T> {
    client: Streaming<Packet>,
    bytes: u64,
    told: T,
}

impl<T: Fn(u64) + Send + Sync> Incoming<T> {
    async fn next(&mut self) -> Result<Packet> {
        let packet = self
            .client
            .message()
            .await
            .map_err(|status| from_client(&status))?;
        let packet = packet.ok_or_else(|| Error::system("the client ended the transfer too early"))?;
        self.bytes += packet.encoded_len() as u64;
        (self.told)(self.bytes);
        match packet.r#type() {
            Type::Err => Err(Error::system(String::from_utf8_lossy(&packet.data))),
            _ => Ok(packet),
        }
    }

    /// Fetches fewer than `PACKETS` small files into memory.
    async fn samples(
        &mut self,
        out: &mpsc::Sender<Packet>,
        ids: Vec<usize>,
    ) -> Result<BTreeMap<usize, Vec<u8>>> {
        request(out, &ids).await?;
        let (mut waiting, mut bytes) = (BTreeSet::from_iter(ids), 0);
        let mut samples = BTreeMap::<usize, Vec<u8>>::new();
        while !waiting.is_empty() {
            let packet = self.next().await?;
            let id = packet.id as usize;
            if packet.r#type() != Type::Data || !waiting.contains(&id) {
                return Err(out_of_turn());
            }
            bytes += packet.data.len();
            if bytes > SAMPLE_BYTES_MAX {
                return Err(Error::invalid(
                    "a file of the build context grew during the transfer",
                ));
            }
            samples.entry(id).or_default().extend_from_slice(&packet.data);
            if packet.data.is_empty() {
                waiting.remove(&id);
            }
        }
        Ok(samples)
    }
}

async fn request(out: &mpsc::Sender<Packet>, ids: &[usize]) -> Result<()> {
    for id in ids {
        let request = Packet {
            r#type: Type::Req.into(),
            id: *id as u32,
            ..Packet::default()
        };
        out.send(request).await.map_err(|_| Error::canceled())?;
    }
    Ok(())
}

/// `key` names the copy that is kept for the next build; empty for none. With `refetch` none of its files is reused. `told`
/// hears how many bytes came so far.
pub(crate) async fn receive(
    client: Streaming<Packet>,
    out: mpsc::Sender<Packet>,
    contexts: &Arc<Contexts>,
    key: String,
    refetch: bool,
    told: impl Fn(u64) + Send + Sync,
) -> Result<Lease> {
    let mut incoming = Incoming {
        client,
        bytes: 0,
        told,
    };
    let mut listing = Listing::default();
    loop {
        let packet = incoming.next().await?;
        match (packet.r#type(), packet.stat) {
            (Type::Stat, Some(stat)) => listing.add(stat).map_err(Error::invalid)?,
            (Type::Stat, _) => break,
            _ => return Err(out_of_turn()),
        }
    }
    let (contexts, entries) = (contexts.clone(), listing.into_entries());
    let samples = match !refetch && contexts.has(&key) {
        true => incoming.samples(&out, sample::choose(&entries)).await?,
        false => BTreeMap::new(),
    };
    let check = Check { refetch, samples };
    let begin = move || Ok((contexts.change_checked(&key, entries, &check)?, check.samples));
    let (change, mut samples) = blocking(begin).await?;
    // A client sends each file only once.
    let (mut wanted, mut sampled) = (Vec::new(), Vec::new());
    for at in change.difference.fetch.iter().copied() {
        match samples.remove(&at) {
            Some(content) if content.is_empty() => sampled.push((at, Bytes::new())),
            Some(content) => sampled.extend([(at, content.into()), (at, Bytes::new())]),
            None => wanted.push(at),
        }
    }
    let mut left = wanted.len();
    let (to_disk, mut from_client) = mpsc::channel::<(usize, Bytes)>(PACKETS);
    let mut sampled = sampled.into_iter();
    let next = move || sampled.next().or_else(|| from_client.blocking_recv());
    let written = shoal_node_spawn::spawn_blocking(move || change.complete(next));
    let asking = request(&out, &wanted);
    let reading = async {
        while left > 0 {
            let packet = incoming.next().await?;
            match packet.r#type() {
                Type::Data => {}
                _ => return Err(out_of_turn()),
            }
            left -= usize::from(packet.data.is_empty());
            if to_disk.send((packet.id as usize, packet.data)).await.is_err() {
                // The disk says why.
                return Ok(());
            }
        }
        Ok::<_, Error>(())
    };
    tokio::try_join!(asking, reading)?;
    drop(to_disk);
    let lease = written.await.map_err(|error| Error::system(error.to_string()))?;
    let lease = lease.map_err(|error| Error::system(error.to_string()))?;
    let end = Packet {
        r#type: Type::Fin.into(),
        ..Packet::default()
    };
    // All files are here: the build does not wait for the client's answer.
    let mut client = incoming.client;
    shoal_node_spawn::spawn(async move {
        if out.send(end).await.is_ok() {
            let _ = client.message().await;
        }
    });
    Ok(lease)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = shoal_node_spawn::spawn_blocking(work).await;
    done.map_err(|error| Error::system(error.to_string()))?
        .map_err(|error| Error::system(format!("could not copy the build context: {error}")))
}

fn out_of_turn() -> Error {
    Error::invalid("the client sent an unexpected packet")
}
