//! An image for a task: from here, from another node, or from its registry.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use shoal_api_types::auth::AuthConfig;
use shoal_node_core_host::imagesource::{Held, Here, Source, asks, ranked, sources};
use shoal_node_core_image::{Digest, Error, Platform, Reference, Result};
use shoal_node_drivers_registry::Sink;
use tokio::time::timeout;

use crate::images::Images;
use crate::peers::copy::{check_asked, copy};
use crate::peers::offer::{Asked, Named};
use crate::peers::pinned::Registry;
use crate::peers::{Exchange, Offer, SharedPull, Transport};

/// Another node has so long to say what it has.
const PATIENCE: Duration = Duration::from_millis(1500);
/// The same where this node has a copy that would do.
const PATIENCE_WITH_COPY: Duration = Duration::from_millis(500);

/// By node.
type Offers = Vec<(String, Offer)>;

/// Where it came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Brought {
    WasHere,
    Copied,
    Pulled,
}

impl Images {
    /// The same store, pulling in company.
    pub(super) fn among(&self, shared: SharedPull) -> Images {
        let mut images = self.clone();
        images.shared_pull = Some(Arc::new(shared));
        images
    }
}

impl Exchange {
    /// Makes sure that the image `name` is here. Durable when it returns; dropping the future stops it and leaves nothing
    /// behind. What may be an id is first asked for as one; what is an id for certain comes from other nodes or not at all.
    /// `earlier` has the ids of the service's earlier images, oldest first: layers may come as deltas from theirs.
    pub async fn bring(
        self: &Arc<Self>,
        name: &str,
        earlier: &[Digest],
        auth: Option<AuthConfig>,
        transport: Arc<dyn Transport>,
        sink: &Sink,
    ) -> Result<Brought> {
        if let Some(asked) = Asked::by_id(name) {
            match self.bring_id(&asked, earlier, &transport, sink).await {
                Err(Error::NotFound(_)) if !name.starts_with("sha256:") && name.len() < 64 => {}
                done => return done,
            }
        }
        self.bring_name(
            &Reference::parse(name)?,
            earlier,
            Registry::Pull(auth),
            transport,
            sink,
        )
        .await
    }

    /// An image by its id has no registry: this node or another one has it.
    pub(super) async fn bring_id(
        self: &Arc<Self>,
        asked: &Asked,
        earlier: &[Digest],
        transport: &Arc<dyn Transport>,
        sink: &Sink,
    ) -> Result<Brought> {
        let _turn = self
            .searches
            .lock(&Digest::of(asked.to_string().as_bytes()))
            .await;
        if self.images.get(&asked.to_string()).is_ok() {
            return Ok(Brought::WasHere);
        }
        let (offers, _) = self.offers(asked, transport.as_ref(), false).await;
        let Some((_, offer)) = offers.first() else {
            return Err(Error::no_such_image(asked));
        };
        if offers.iter().any(|(_, other)| other.image_id != offer.image_id) {
            let text = format!("ambiguous image id {asked}: several images on other nodes have this prefix");
            return Err(Error::InvalidParameter(text));
        }
        let key = format!("{} {}", offer.image_id, transport.me());
        let nodes = ranked(&key, offers.iter().map(|(node, _)| node.as_str()));
        let nodes = nodes.into_iter().map(str::to_owned).collect();
        copy(&self.images, transport, asked, earlier, offer, nodes, sink).await?;
        Ok(Brought::Copied)
    }

    pub(super) async fn bring_name(
        self: &Arc<Self>,
        name: &Reference,
        earlier: &[Digest],
        registry: Registry,
        transport: Arc<dyn Transport>,
        sink: &Sink,
    ) -> Result<Brought> {
        let name = match name.digest() {
            // A tag beside a digest says nothing more.
            Some(digest) => name.with_digest(digest.clone()),
            None => name.clone().or_latest(),
        };
        // Tasks that start together search once.
        let _turn = self.searches.lock(&Digest::of(name.to_string().as_bytes())).await;
        let named = Named::find(&self.images.store.view(), &name);
        let here = named.as_ref().map(|named| Here {
            image: named.image.as_str(),
            named_at: named.named_at,
            copied: named.copied,
        });
        if !asks(here) {
            return Ok(Brought::WasHere);
        }
        let asked = Asked::Name(name.clone());
        let (offers, pushed) = self.offers(&asked, transport.as_ref(), here.is_some()).await;
        let held: Vec<Held> = offers
            .iter()
            .map(|(node, offer)| Held {
                node,
                image: offer.image_id.as_str(),
                named_at: offer.named_at,
            })
            .collect();
        let mut last = Error::no_such_image(name.familiar());
        for source in sources(&transport.me(), here, &held) {
            match source {
                Source::Here => return Ok(Brought::WasHere),
                Source::Nodes(image, nodes) => {
                    let offered = |(_, offer): &&(String, Offer)| offer.image_id.as_str() == image;
                    let Some((_, offer)) = offers.iter().find(offered) else {
                        continue;
                    };
                    let nodes = nodes.into_iter().map(str::to_owned).collect();
                    match copy(&self.images, &transport, &asked, earlier, offer, nodes, sink).await {
                        Ok(()) => return Ok(Brought::Copied),
                        Err(error @ Error::Storage { .. }) => return Err(error),
                        Err(error) => {
                            let name = name.familiar();
                            tracing::warn!(name, %error, "could not copy an image from other nodes");
                            last = error;
                        }
                    }
                }
                Source::Registry => {
                    let Registry::Pull(auth) = &registry else { break };
                    self.copy_pushed(&pushed, earlier, &transport, sink).await;
                    let shared = SharedPull::new(self.clone(), transport.clone());
                    let images = self.images.among(shared);
                    match images.pull(&name, None, auth.clone(), sink).await {
                        Ok(()) => return Ok(Brought::Pulled),
                        Err(error) => last = error,
                    }
                }
            }
        }
        Err(last)
    }

    /// Copies an image by id from the node that built it, which can send deltas. The pull that follows verifies the name and
    /// finds the layers here.
    async fn copy_pushed(
        &self,
        offers: &Offers,
        earlier: &[Digest],
        transport: &Arc<dyn Transport>,
        sink: &Sink,
    ) {
        let Some((node, offer)) = offers.iter().find(|(node, _)| transport.trusts(node)) else {
            return;
        };
        let asked = Asked::Id(offer.image_id.hex().to_owned());
        if let Err(error) = copy(
            &self.images,
            transport,
            &asked,
            earlier,
            offer,
            vec![node.clone()],
            sink,
        )
        .await
        {
            tracing::warn!(node, %error, "could not copy an image from the node that pushed it");
        }
    }

    /// What the other nodes have of what is asked for that runs on this one. The second list has offers that do not prove the
    /// digest: a node does not keep the manifest that it pushed.
    async fn offers(&self, asked: &Asked, transport: &dyn Transport, has_copy: bool) -> (Offers, Offers) {
        let patience = match has_copy {
            true => PATIENCE_WITH_COPY,
            false => PATIENCE,
        };
        let (mut others, text) = (transport.others(), &asked.to_string());
        let is_verifiable = match asked {
            Asked::Name(name) => name.digest().is_some(),
            Asked::Id(digits) => digits.len() == 64,
        };
        others.retain(|node| is_verifiable || transport.trusts(node));
        let answers = others.iter().map(|node| async move {
            match timeout(patience, transport.resolve(node, text)).await {
                Ok(Ok(offer)) => offer.map(|offer| (node.clone(), offer)),
                Ok(Err(error)) => {
                    tracing::debug!(%node, %error, "could not query a node's images");
                    None
                }
                Err(_) => {
                    transport.shun(node);
                    None
                }
            }
        });
        let host = Platform::machine();
        let runs = |platform: &Platform| platform.architecture.is_empty() || host.accepts(platform);
        let found = join_all(answers).await.into_iter().flatten();
        found
            .filter(|(_, offer)| runs(&offer.platform))
            .partition(|(_, offer)| check_asked(asked, offer).is_ok())
    }
}
