//! A pull that several nodes make at the same time: each blob leaves the registry once.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use shoal_node_core_host::imagesource::{Bringer, bringer};
use shoal_node_core_image::digest::{Digest, chain_ids};
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Error, Result};
use shoal_node_drivers_store::{BlobWriter, PartialDownload};
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

use crate::images::Images;
use crate::install::Incoming;
use crate::peers::exchange::{Pull, Table};
use crate::peers::take::take;
use crate::peers::{Exchange, Transport};

/// Another node has so long to say how it stands to the image.
const PATIENCE: Duration = Duration::from_millis(1500);

/// The other nodes, as one pull sees them.
pub(crate) struct SharedPull {
    exchange: Arc<Exchange>,
    transport: Arc<dyn Transport>,
    joined: OnceLock<Joined>,
}

/// Known once the manifest is.
struct Joined {
    manifest: Digest,
    pull: Arc<Pull>,
    /// Who said to have a blob, or to be fetching it.
    held: HashMap<Digest, Vec<String>>,
    fetching: HashMap<Digest, Vec<String>>,
    /// Who does not answer, or lies: not asked for any other blob.
    lost: Mutex<HashSet<String>>,
}

/// The right to fetch a blob from the registry; others know of it.
pub(crate) struct FetchPermit<'a> {
    _permit: Option<SemaphorePermit<'a>>,
    told: Option<(Arc<Pull>, Digest)>,
}

impl<'a> FetchPermit<'a> {
    /// Without other nodes: as soon as few enough downloads are under way.
    pub async fn new(images: &'a Images) -> FetchPermit<'a> {
        FetchPermit {
            _permit: images.downloads.acquire().await.ok(),
            told: None,
        }
    }
}

impl Drop for FetchPermit<'_> {
    fn drop(&mut self) {
        if let Some((pull, digest)) = &self.told {
            pull.table.lock().fetching.remove(digest);
        }
    }
}

impl fmt::Debug for SharedPull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedPull")
            .field("me", &self.transport.me())
            .finish_non_exhaustive()
    }
}

impl SharedPull {
    pub fn new(exchange: Arc<Exchange>, transport: Arc<dyn Transport>) -> SharedPull {
        SharedPull {
            exchange,
            transport,
            joined: OnceLock::new(),
        }
    }

    /// Tells the others what is about to be pulled and hears what they have of it. To be called before the first blob.
    pub async fn join(&self, image: &Incoming) {
        let store = &self.exchange.images.store;
        let manifest = &image.manifest.digest;
        let chains = chain_ids(&image.config.rootfs.diff_ids);
        let wanted = image
            .layers
            .iter()
            .zip(&chains)
            .filter(|(_, chain)| !store.has_layer(chain));
        let blobs: Vec<Digest> = wanted.map(|(layer, _)| layer.digest.clone()).collect();
        let lacking: HashSet<Digest> = blobs.iter().filter(|b| !store.has_blob(b)).cloned().collect();
        if lacking.is_empty() || self.joined.get().is_some() {
            return;
        }
        // Before the others are asked: whoever asks later finds this node at it.
        let pull = self.exchange.begin(manifest, lacking);
        let (others, blobs) = (self.transport.others(), &blobs);
        let answers = others.iter().map(|node| async move {
            let asked = self.transport.meet(node, manifest, blobs);
            match timeout(PATIENCE, asked).await {
                Ok(Ok(meeting)) => Some((node.clone(), meeting)),
                Ok(Err(error)) => {
                    tracing::debug!(%node, %error, "could not coordinate an image pull with another node");
                    None
                }
                Err(_) => {
                    self.transport.shun(node);
                    None
                }
            }
        });
        let (mut held, mut fetching) = (HashMap::<_, Vec<_>>::new(), HashMap::<_, Vec<_>>::new());
        for (node, meeting) in join_all(answers).await.into_iter().flatten() {
            for digest in meeting.held {
                held.entry(digest).or_default().push(node.clone());
            }
            for digest in meeting.fetching {
                fetching.entry(digest).or_default().push(node.clone());
            }
            if meeting.pulling {
                pull.table.lock().peers.insert(node);
            }
        }
        let _ = self.joined.set(Joined {
            manifest: manifest.clone(),
            pull,
            held,
            fetching,
            lost: Mutex::default(),
        });
    }

    /// Bytes have come from the registry.
    pub fn count(&self, bytes: usize) {
        if let Some(joined) = self.joined.get() {
            joined.pull.count(bytes);
        }
    }

    /// Gets the blob from another node; or says that it is this node's turn to get it from the registry, and gives what
    /// others have sent of it. What comes from another is shown while it comes.
    pub async fn bring<'a>(
        &self,
        images: &'a Images,
        layer: &Descriptor,
        partial: &PartialDownload,
    ) -> Result<Option<(FetchPermit<'a>, Option<BlobWriter>)>> {
        let Some(joined) = self.joined.get() else {
            return Ok(Some((FetchPermit::new(images).await, None)));
        };
        let mut failed: HashSet<String> = HashSet::new();
        let mut writer: Option<BlobWriter> = None;
        // How many nodes' bytes are in it.
        let mut givers = 0;
        loop {
            let whom = self.whom(joined, &joined.pull.table.lock(), layer, &failed);
            let Some(node) = whom else {
                let mut turn = FetchPermit::new(images).await;
                let mut table = joined.pull.table.lock();
                // Others may have come while it waited.
                if self.whom(joined, &table, layer, &failed).is_some() {
                    continue;
                }
                table.fetching.insert(layer.digest.clone());
                turn.told = Some((joined.pull.clone(), layer.digest.clone()));
                return Ok(Some((turn, writer)));
            };
            // Never held while this node fetches from the registry: nobody waits in a circle.
            let _take = self.exchange.takes.acquire().await;
            let begun = match writer.take() {
                Some(writer) => writer,
                None => {
                    let shown = partial.clone();
                    let writer = images.blocking(move |store| BlobWriter::new(store)?.downloading(&shown));
                    writer.await?
                }
            };
            let pull = Some((&joined.manifest, joined.pull.as_ref()));
            let before = begun.size();
            let (back, outcome) =
                take(images, self.transport.as_ref(), &node, layer, pull, None, begun).await?;
            let gave = back.size() > before;
            givers += usize::from(gave);
            let outcome = match outcome {
                Ok(()) => {
                    let promised = layer.clone();
                    images
                        .blocking(move |store| back.store(store, Some(&promised)).map(drop))
                        .await
                }
                Err(error) => {
                    writer = Some(back);
                    Err(error)
                }
            };
            match outcome {
                Ok(()) => return Ok(None),
                Err(error @ Error::Storage { .. }) => return Err(error),
                Err(Error::Corrupt(_)) if writer.is_none() && !(gave && givers == 1) => {
                    tracing::debug!(%node, "blob fetched from several nodes is corrupt; retrying from the last node");
                    givers = 0;
                }
                Err(error) => {
                    if matches!(error, Error::Corrupt(_)) {
                        (writer, givers) = (None, 0);
                    }
                    tracing::debug!(%node, %error, "could not fetch a blob from a node");
                    if !matches!(error, Error::NotFound(_)) {
                        joined.lost.lock().insert(node.clone());
                    }
                    failed.insert(node);
                }
            }
        }
    }

    /// The node to take it from; nobody if this one is to fetch it.
    fn whom(
        &self,
        joined: &Joined,
        table: &Table,
        layer: &Descriptor,
        failed: &HashSet<String>,
    ) -> Option<String> {
        let lost = joined.lost.lock();
        let left = |node: &&String| !failed.contains(*node) && !lost.contains(*node);
        let named = |said: &HashMap<Digest, Vec<String>>| -> Vec<String> {
            let nodes = said.get(&layer.digest).into_iter().flatten();
            nodes.filter(left).cloned().collect()
        };
        let (held, fetching) = (named(&joined.held), named(&joined.fetching));
        fn texts(nodes: &[String]) -> Vec<&str> {
            nodes.iter().map(String::as_str).collect()
        }
        let peers = table.peers.iter().filter(left);
        let me = self.transport.me();
        match bringer(
            layer.digest.as_str(),
            &me,
            &texts(&held),
            &texts(&fetching),
            &peers.map(String::as_str).collect::<Vec<_>>(),
        ) {
            Bringer::Node(node) => Some(node.to_owned()),
            Bringer::Me => None,
        }
    }
}
