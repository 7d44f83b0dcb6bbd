//! Brings a directory of the client here. It lists what there is; we ask for the files that we lack; it sends them, several at
//! a time.

use super::contexts::{Contexts, Lease};
use super::listing::Listing;
use crate::status::from_client;
use bytes::Bytes;
use prost::Message;
use shoal_api_buildkit::files::{Packet, packet::Type};
use shoal_node_builder::{Error, Result};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Packets on their way to the client, and from it to the disk: of 32 KiB each.
const PACKETS: usize = 64;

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
}

/// `key` names the copy that is kept for the next build; empty for none. `told` hears how many bytes came so far.
pub(crate) async fn receive(
    client: Streaming<Packet>,
    out: mpsc::Sender<Packet>,
    contexts: &Arc<Contexts>,
    key: String,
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
    let contexts = contexts.clone();
    let change = blocking(move || contexts.change(&key, listing.into_entries())).await?;
    let wanted: Vec<u32> = change.difference.fetch.iter().map(|at| *at as u32).collect();
    let mut left = wanted.len();
    let (to_disk, mut from_client) = mpsc::channel::<(usize, Bytes)>(PACKETS);
    let written = tokio::task::spawn_blocking(move || change.complete(|| from_client.blocking_recv()));
    let asking = async {
        for id in wanted {
            let request = Packet {
                r#type: Type::Req.into(),
                id,
                ..Packet::default()
            };
            out.send(request).await.map_err(|_| Error::canceled())?;
        }
        Ok(())
    };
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
    tokio::spawn(async move {
        if out.send(end).await.is_ok() {
            let _ = client.message().await;
        }
    });
    Ok(lease)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Error::system(error.to_string()))?
        .map_err(|error| Error::system(format!("copying a build context: {error}")))
}

fn out_of_turn() -> Error {
    Error::invalid("the client sent a packet out of turn")
}
