//! Layers that are compressed on their way over a slow link.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use shoal_node_drivers_images::{Digest, Encoding};

use crate::nodes::{Bad, Net, Node};
use crate::{archive, file, import};

const SIZE: usize = 8 << 20;

/// It compresses to about a half.
static CONTENT: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut random = SmallRng::seed_from_u64(1);
    let mut bytes = vec![0; SIZE];
    bytes
        .chunks_mut(1024)
        .step_by(2)
        .for_each(|part| random.fill_bytes(part));
    bytes
});

fn layer() -> Vec<u8> {
    archive(&[file("data", &CONTENT)])
}

/// Returns the sender, the receiver, and the id of the sender's image.
async fn slow_net() -> (Arc<Net>, Node, Node, String) {
    let net = Arc::new(Net::default());
    let (sender, receiver) = (net.node("sender"), net.node("receiver"));
    let id = import(&sender.images, layer(), "app:1").await;
    *net.delay.lock().unwrap() = Duration::from_millis(350);
    (net, sender, receiver, id)
}

/// The requests for the layer, and whether each was for its rest.
fn requests(net: &Net) -> Vec<(Encoding, bool)> {
    let (asks, digest) = (net.asks.lock().unwrap(), Digest::of(&layer()));
    let asks = asks.iter().filter(|(_, ask)| ask.digest == digest);
    asks.map(|(_, ask)| (ask.encoding.clone(), ask.offset > 0))
        .collect()
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_slow_link_carries_the_rest_of_a_layer_compressed() {
    let (net, _sender, receiver, id) = slow_net().await;
    receiver.bring(&id).await.unwrap();
    assert!(receiver.content(&id, "data") == *CONTENT);
    assert_eq!(
        requests(&net),
        [(Encoding::Plain, false), (Encoding::Compressed, true)]
    );
    let sent = net.given.lock().unwrap()["sender"].0;
    assert!(sent < SIZE * 3 / 4, "{sent} bytes");
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn an_older_sender_continues_uncompressed() {
    let (net, _sender, receiver, id) = slow_net().await;
    net.spoil("sender", Bad::Older);
    receiver.bring(&id).await.unwrap();
    assert!(receiver.content(&id, "data") == *CONTENT);
    assert_eq!(
        requests(&net)[1..],
        [(Encoding::Compressed, true), (Encoding::Plain, true)]
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_compressed_layer_that_is_cut_continues_from_another_node() {
    let (net, _sender, receiver, id) = slow_net().await;
    let spare = net.node("spare");
    spare.bring(&id).await.unwrap();
    net.asks.lock().unwrap().clear();
    // Neither node can send all of it, whichever is first.
    for node in ["sender", "spare"] {
        net.spoil(node, Bad::Breaks(SIZE * 5 / 16));
    }
    receiver.bring(&id).await.unwrap();
    assert!(receiver.content(&id, "data") == *CONTENT);
    assert_eq!(requests(&net)[1..], vec![(Encoding::Compressed, true); 2]);
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_damaged_layer_is_refused_although_it_decompresses() {
    let (net, sender, receiver, id) = slow_net().await;
    let mut damaged = layer();
    let blobs = sender.root.path().join("images/blobs/sha256");
    let path = blobs.join(Digest::of(&damaged).hex());
    damaged[SIZE - 1] ^= 1;
    std::fs::write(path, damaged).unwrap();
    let error = receiver.bring(&id).await.unwrap_err().to_string();
    assert!(error.contains("verification failed"), "{error}");
    assert!(requests(&net).contains(&(Encoding::Compressed, true)));
    assert!(receiver.images.get(&id).is_err());
}
