//! A cluster for tests: stores that talk through memory, nodes that lie, break off and fall silent, and a registry that
//! notes what it is asked for.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::StreamExt;
use futures_util::{FutureExt, stream};
use shoal_node_drivers_images::{
    Ask, Brought, Digest, Encoding, Error, Exchange, Images, Meeting, Offer, Piece, Pieces, RegistryConfig,
    Result, Sink, Transport,
};

use crate::registry::{Layer, Registry};
use crate::{archive, directory, file};

/// How a node misbehaves.
#[derive(Clone, Copy, PartialEq)]
pub enum Bad {
    /// Every byte of large blobs is another one.
    Lies,
    /// Breaks off after so many bytes of each answer.
    Breaks(usize),
    /// Never answers.
    Silent,
    /// Says that it pulls what others pull, and gives nothing.
    Idles,
    /// Knows no deltas.
    Older,
}

#[derive(Default)]
pub struct Net {
    pub nodes: Mutex<BTreeMap<String, Arc<Exchange>>>,
    pub bad: Mutex<HashMap<String, Bad>>,
    /// The time that each uncompressed piece takes.
    pub delay: Mutex<Duration>,
    /// Who was asked for what.
    pub asks: Mutex<Vec<(String, Ask)>>,
    /// Bytes that nodes gave, and signs of life.
    pub given: Mutex<HashMap<String, (usize, usize)>>,
}

pub struct Side {
    me: String,
    net: Arc<Net>,
    pub shunned: Mutex<HashSet<String>>,
}

pub struct Node {
    pub images: Images,
    pub exchange: Arc<Exchange>,
    pub side: Arc<Side>,
    pub root: tempfile::TempDir,
}

impl Net {
    /// How many keepalives all readers have received.
    pub fn keepalives(&self) -> usize {
        self.given
            .lock()
            .expect("lock")
            .values()
            .map(|given| given.1)
            .sum()
    }

    pub fn node(self: &Arc<Self>, name: &str) -> Node {
        self.node_in(name, tempfile::tempdir().expect("dir"))
    }

    pub fn node_in(self: &Arc<Self>, name: &str, root: tempfile::TempDir) -> Node {
        let config = RegistryConfig {
            retry_delay: Duration::from_millis(1),
            ..RegistryConfig::default()
        };
        let images = Images::open(root.path(), config).expect("open");
        let exchange = Exchange::new(images.clone());
        let mut nodes = self.nodes.lock().expect("lock");
        nodes.insert(name.to_owned(), exchange.clone());
        Node {
            images,
            exchange,
            side: Arc::new(Side {
                me: name.to_owned(),
                net: self.clone(),
                shunned: Mutex::default(),
            }),
            root,
        }
    }

    pub fn spoil(&self, node: &str, bad: Bad) {
        self.bad.lock().expect("lock").insert(node.to_owned(), bad);
    }

    fn bad(&self, node: &str) -> Option<Bad> {
        self.bad.lock().expect("lock").get(node).copied()
    }

    fn exchange(&self, node: &str) -> Arc<Exchange> {
        self.nodes.lock().expect("lock")[node].clone()
    }
}

impl Node {
    pub async fn bring(&self, name: &str) -> Result<Brought> {
        self.exchange
            .bring(name, &[], None, self.side.clone(), &Sink::none())
            .await
    }

    pub fn id(&self, name: &str) -> String {
        self.images.get(name).expect("image").id
    }

    pub fn content(&self, name: &str, path: &str) -> Vec<u8> {
        let lower = self.images.get(name).expect("image").lower;
        let found = lower
            .iter()
            .find_map(|layer| std::fs::read(layer.join(path)).ok());
        found.unwrap_or_else(|| panic!("{path} is in no layer of {name}"))
    }
}

impl Transport for Side {
    fn me(&self) -> String {
        self.me.clone()
    }

    fn others(&self) -> Vec<String> {
        let nodes = self.net.nodes.lock().expect("lock");
        let shunned = self.shunned.lock().expect("lock");
        let others = nodes
            .keys()
            .filter(|node| **node != self.me && !shunned.contains(*node));
        others.cloned().collect()
    }

    fn resolve<'a>(&'a self, node: &'a str, name: &'a str) -> BoxFuture<'a, Result<Option<Offer>>> {
        async move {
            match self.net.bad(node) {
                Some(Bad::Silent) => std::future::pending().await,
                _ => self.net.exchange(node).resolve(name).await,
            }
        }
        .boxed()
    }

    fn meet<'a>(
        &'a self,
        node: &'a str,
        manifest: &'a Digest,
        blobs: &'a [Digest],
    ) -> BoxFuture<'a, Result<Meeting>> {
        async move {
            match self.net.bad(node) {
                Some(Bad::Silent) => std::future::pending().await,
                Some(Bad::Idles) => Ok(Meeting {
                    pulling: true,
                    ..Meeting::default()
                }),
                _ => Ok(self.net.exchange(node).meet(&self.me, manifest, blobs)),
            }
        }
        .boxed()
    }

    fn read<'a>(&'a self, node: &'a str, ask: Ask) -> BoxFuture<'a, Result<Pieces>> {
        async move {
            let asked = (node.to_owned(), ask.clone());
            self.net.asks.lock().expect("lock").push(asked);
            let bad = self.net.bad(node);
            if bad == Some(Bad::Silent) {
                std::future::pending::<()>().await;
            }
            if bad == Some(Bad::Older) && ask.encoding != Encoding::Plain {
                return Err(Error::Unreachable("unimplemented".into()));
            }
            let delay = match ask.encoding {
                Encoding::Plain => *self.net.delay.lock().expect("lock"),
                _ => Duration::ZERO,
            };
            let pieces = self.net.exchange(node).read(ask);
            let pieces = stream::unfold(pieces, move |mut pieces| async move {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                pieces.recv().await.map(|piece| (piece, pieces))
            });
            let mut left = match bad {
                Some(Bad::Breaks(bytes)) => bytes,
                _ => usize::MAX,
            };
            let (net, giver) = (self.net.clone(), node.to_owned());
            let pieces = pieces.inspect(move |piece| {
                let mut given = net.given.lock().expect("lock");
                let given = given.entry(giver.clone()).or_default();
                match piece {
                    Ok(Piece::Data(data)) => given.0 += data.len(),
                    Ok(Piece::Moved(_)) => given.1 += 1,
                    Err(_) => {}
                }
            });
            let spoilt = pieces.map(move |piece| match piece? {
                Piece::Data(data) if bad == Some(Bad::Lies) && data.len() > 2000 => {
                    let wrong: Vec<u8> = data.iter().map(|byte| !byte).collect();
                    Ok(Piece::Data(Bytes::from(wrong)))
                }
                Piece::Data(data) => match left.checked_sub(data.len()) {
                    Some(rest) => {
                        left = rest;
                        Ok(Piece::Data(data))
                    }
                    None if left > 0 => Ok(Piece::Data(data.slice(..std::mem::take(&mut left)))),
                    None => Err(Error::Unreachable("connection reset by peer".into())),
                },
                sign => Ok(sign),
            });
            Ok(spoilt.boxed())
        }
        .boxed()
    }

    fn shun(&self, node: &str) {
        self.shunned.lock().expect("lock").insert(node.to_owned());
    }
}

pub fn noise(bytes: usize, seed: u32) -> Vec<u8> {
    let words = (0..bytes.div_ceil(4) as u32).map(|n| n.wrapping_add(seed).wrapping_mul(2_654_435_761));
    words.flat_map(u32::to_le_bytes).take(bytes).collect()
}

pub fn layers(count: u32, bytes: usize) -> Vec<Layer> {
    (0..count)
        .map(|n| {
            let (path, data) = (format!("part{n}"), noise(bytes, n * 1_000_003));
            Layer::gzip(archive(&[directory("./"), file(&path, &data)]))
        })
        .collect()
}

/// How often each blob of a repository was asked for.
pub fn blobs_asked(registry: &Arc<Mutex<Registry>>) -> BTreeMap<String, usize> {
    let mut asked = BTreeMap::new();
    for line in &registry.lock().expect("lock").log {
        if let Some((_, digest)) = line.split(' ').next().and_then(|path| path.split_once("/blobs/")) {
            *asked.entry(digest.to_owned()).or_default() += 1;
        }
    }
    asked
}
