//! Layers that travel as deltas, and the fallback to the whole layer.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use shoal_node_drivers_images::{Digest, Error, Sink};

use crate::bombs::Small;
use crate::nodes::{Bad, Net, Node};
use crate::{archive, file, import};

const NAME: &str = "127.0.0.1:1/team/app:1";
const SIZE: usize = 2 << 20;
const EDIT: usize = 20_000;

fn random(size: usize, seed: u64) -> Vec<u8> {
    let mut bytes = vec![0; size];
    SmallRng::seed_from_u64(seed).fill_bytes(&mut bytes);
    bytes
}

fn layer(version: u64) -> Vec<u8> {
    archive(&[
        file("same", &random(SIZE, 0)),
        file("edited", &random(EDIT, version)),
    ])
}

fn blob(node: &Node, version: u64) -> PathBuf {
    node.root
        .path()
        .join("images/blobs/sha256")
        .join(Digest::of(&layer(version)).hex())
}

/// Both nodes have version 1, and the sender has version 2.
struct Update {
    net: Arc<Net>,
    sender: Node,
    receiver: Node,
    old: String,
    new: String,
}

impl Update {
    async fn new() -> Update {
        Update::in_root(tempfile::tempdir().unwrap()).await
    }

    async fn in_root(root: tempfile::TempDir) -> Update {
        let net = Arc::new(Net::default());
        let (sender, receiver) = (net.node("sender"), net.node_in("receiver", root));
        let old = import(&sender.images, layer(1), NAME).await;
        receiver.bring(&old).await.unwrap();
        let new = import(&sender.images, layer(2), NAME).await;
        Update {
            net,
            sender,
            receiver,
            old,
            new,
        }
    }

    /// Fetches and checks version 2. Returns the bytes that were sent.
    async fn fetch(&self) -> Result<usize, Error> {
        let Node { exchange, side, .. } = &self.receiver;
        self.net.given.lock().unwrap().clear();
        let earlier = [Digest::parse(&self.old)?];
        exchange
            .bring(&self.new, &earlier, None, side.clone(), &Sink::none())
            .await?;
        assert!(fs::read(blob(&self.receiver, 2)).unwrap() == layer(2));
        assert!(self.receiver.content(&self.new, "same") == random(SIZE, 0));
        assert!(self.receiver.content(&self.new, "edited") == random(EDIT, 2));
        Ok(self.net.given.lock().unwrap().values().map(|given| given.0).sum())
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn only_the_change_is_sent_although_another_image_looks_alike() {
    let update = Update::new().await;
    let alike = archive(&[file("same", &random(SIZE + EDIT, 9))]);
    let other = import(&update.sender.images, alike, "127.0.0.1:1/other:1").await;
    update.receiver.bring(&other).await.unwrap();
    assert!(update.fetch().await.unwrap() < EDIT + 2000);
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_damaged_base_on_either_node_gives_the_right_image() {
    let damages: [fn(&Path); 3] = [
        |path| {
            let mut bytes = fs::read(path).unwrap();
            bytes[SIZE / 2] ^= 1;
            fs::write(path, bytes).unwrap();
        },
        |path| fs::write(path, &layer(1)[..SIZE / 2]).unwrap(),
        |path| fs::remove_file(path).unwrap(),
    ];
    for damage in damages {
        let update = Update::new().await;
        damage(&blob(&update.receiver, 1));
        assert!(update.fetch().await.unwrap() > SIZE);
        let update = Update::new().await;
        damage(&blob(&update.sender, 1));
        assert!(update.fetch().await.unwrap() < SIZE + 2 * EDIT);
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_pruned_base_or_an_older_sender_gives_the_whole_layer() {
    for case in ["sender", "receiver", "older"] {
        let update = Update::new().await;
        match case {
            "sender" => drop(
                update
                    .sender
                    .images
                    .remove(&update.old, true, false, &[])
                    .await
                    .unwrap(),
            ),
            "receiver" => drop(
                update
                    .receiver
                    .images
                    .remove(&update.old, true, false, &[])
                    .await
                    .unwrap(),
            ),
            _ => update.net.spoil("sender", Bad::Older),
        }
        assert!(update.fetch().await.unwrap() > SIZE, "{case}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_failing_sender_is_reported_or_replaced() {
    for (bad, message) in [
        (Bad::Breaks(EDIT / 2), "connection reset"),
        (Bad::Lies, "verification failed"),
    ] {
        let update = Update::new().await;
        let spare = update.net.node("spare");
        spare.bring(&update.new).await.unwrap();
        update.net.spoil("sender", bad);
        update
            .receiver
            .side
            .shunned
            .lock()
            .unwrap()
            .insert("spare".into());
        let error = update.fetch().await.unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
        assert!(update.receiver.images.get(&update.new).is_err());
        update.receiver.side.shunned.lock().unwrap().clear();
        assert!(update.fetch().await.unwrap() > SIZE);
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_full_disk_is_named_and_keeps_the_old_image() {
    let outer = tempfile::tempdir().unwrap();
    let _disk = Small::mount(outer.path(), "20m");
    let update = Update::in_root(tempfile::tempdir_in(&outer).unwrap()).await;
    let filler = outer.path().join("filler");
    fs::write(&filler, vec![1; 15 << 20]).unwrap();
    let error = update.fetch().await.unwrap_err().to_string();
    assert!(error.to_lowercase().contains("no space left"), "{error}");
    assert!(update.receiver.images.get(&update.new).is_err());
    assert!(update.receiver.content(&update.old, "same") == random(SIZE, 0));
    fs::remove_file(filler).unwrap();
    assert!(update.fetch().await.unwrap() < 2 * EDIT);
}
