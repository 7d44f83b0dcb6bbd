//! From a registry's repository to a named image here.

pub(crate) mod download;
mod resolve;

use std::sync::Arc;
use std::time::Duration;

use download::{Download, Upstream};
use futures_util::future::BoxFuture;
use resolve::Resolved;
use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Digest, Error, Platform, Reference, Result};
use shoal_node_drivers_registry::{Access, Session, Sink};
use shoal_node_drivers_store::{Lease, PartialDownload};

use crate::image::Image;
use crate::image_store::Names;
use crate::images::{Images, Origin};
use crate::install::{Fetch, Report};
use crate::lookup;

/// Statements about an image are text. What is larger is not fetched with it.
const ATTESTATION_MAX: u64 = 64 << 20;

/// Why an image is pulled.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    User,
    /// As the base image of a build. `tag`: it may get the tag that it is pulled by.
    Base {
        tag: bool,
    },
}

struct Pulled {
    /// The image's id, or its name with a digest.
    image: String,
    /// It was not in the store before.
    is_new: bool,
}

impl Images {
    /// Pulls an image for `platform` (this machine's by default) and gives it the name that it was asked by. What
    /// other platforms' images came under the same name, from the same index, stay beside it.
    /// Durable when it returns. Dropping the future stops it and leaves nothing behind.
    pub async fn pull(
        &self,
        name: &Reference,
        platform: Option<Platform>,
        auth: Option<AuthConfig>,
        sink: &Sink,
    ) -> Result<()> {
        let name = name.clone().or_latest();
        let pulled = self.pull_one(&name, platform, auth, Purpose::User, sink).await?;
        said(&name, pulled.is_new, sink).await;
        Ok(())
    }

    /// Pulls a base image for a build. A name without an index gives its one image, whatever its platform is.
    ///
    /// The image is stored under its digest. It also gets the tag if `tag` is set and this machine can run it.
    pub async fn pull_base(
        &self,
        name: &Reference,
        platform: Platform,
        tag: bool,
        auth: Option<AuthConfig>,
        sink: &Sink,
    ) -> Result<Image> {
        let name = name.clone().or_latest();
        let pulling = self.pull_one(&name, Some(platform), auth, Purpose::Base { tag }, sink);
        let pulled = pulling.await?;
        said(&name, pulled.is_new, sink).await;
        self.get(&pulled.image)
    }

    /// Fetches the configuration of an image, without its layers. Nothing is stored.
    pub async fn fetch_config(
        &self,
        name: &Reference,
        platform: Platform,
        auth: Option<AuthConfig>,
    ) -> Result<crate::ConfigFile> {
        let name = name.clone().or_latest();
        let which = name.tag_or_digest();
        let mut lease = Lease::building(&self.store);
        match self
            .source(&name, which, Some(platform.clone()), auth, &mut lease)
            .await?
        {
            Source::Found(_, found) => Ok(found.image.config),
            Source::Current(digest) => {
                let image = self.get_for(&name.with_digest(digest).to_string(), Some(&platform))?;
                Ok((*image.config).clone())
            }
        }
    }

    /// Pulls every tag of a repository. Returns their names.
    pub async fn pull_all(
        &self,
        name: &Reference,
        platform: Option<Platform>,
        auth: Option<AuthConfig>,
        sink: &Sink,
    ) -> Result<Vec<Reference>> {
        let (registries, endpoints) = self.endpoints();
        let session = Session::open(name, Access::Pull, auth.clone(), &registries, &endpoints).await?;
        let mut pulled = Vec::new();
        let mut new = false;
        for tag in session.tags().await? {
            let tagged = name.with_tag(&tag)?;
            new |= self
                .pull_one(&tagged, platform.clone(), auth.clone(), Purpose::User, sink)
                .await?
                .is_new;
            pulled.push(tagged);
        }
        said(name, new, sink).await;
        Ok(pulled)
    }

    // Boxed, so that it is compiled here instead of in each calling crate.
    fn pull_one<'a>(
        &'a self,
        name: &'a Reference,
        platform: Option<Platform>,
        auth: Option<AuthConfig>,
        purpose: Purpose,
        sink: &'a Sink,
    ) -> BoxFuture<'a, Result<Pulled>> {
        Box::pin(async move {
            let which = name.tag_or_digest().to_owned();
            let mut lease = Lease::building(&self.store);
            let source = self
                .source(name, &which, platform.clone(), auth.clone(), &mut lease)
                .await?;
            if let (Purpose::User, Some(wanted), Source::Found(_, found)) = (purpose, &platform, &source)
                && found.index.is_none()
                && !wanted.accepts(&found.image.config.platform())
            {
                let own = found.image.config.platform();
                return Err(lookup::other_platform(&name.familiar(), &own, wanted));
            }
            sink.status(&which, format!("Pulling from {}", name.path())).await;
            let (session, found) = match source {
                Source::Found(session, found) => (session, *found),
                Source::Current(digest) => {
                    lease.done();
                    sink.status("", format!("Digest: {digest}")).await;
                    return Ok(Pulled {
                        image: name.with_digest(digest).to_string(),
                        is_new: false,
                    });
                }
            };
            let Resolved {
                image,
                digest,
                index,
                attestations,
            } = found;

            let id = image.id.clone();
            let pulled = id.to_string();
            let named = match purpose {
                Purpose::Base { tag } if !tag || !Platform::machine().accepts(&image.config.platform()) => {
                    name.with_digest(digest.clone())
                }
                _ => name.clone(),
            };
            for layer in &image.layers {
                self.store.known.add_repository(&layer.digest, &name.repository());
            }
            let fetch = Arc::new(Download {
                images: self.clone(),
                upstream: session.is_mirror().then(|| Arc::new(Upstream::new(name, auth))),
                session: Arc::new(session),
                sink: sink.clone(),
            });
            for listed in attestations {
                // The image is worth having without what is said of it.
                if let Err(error) = self.attest(&fetch, &listed, &mut lease).await {
                    tracing::warn!(
                        "could not pull attestation {} of {}: {error}",
                        listed.digest,
                        name
                    );
                }
            }
            let names = Names {
                names: names(&named, &digest)?,
                index,
                origin: Origin::Pulled,
                confirmed: true,
            };
            let (given, for_task) = (names.clone(), self.shared_pull.is_some());
            let present = self.blocking(move |store| {
                store.known.save();
                // A copy by id takes the registry's manifest, so that other nodes can copy it by digest.
                let is_copy = for_task && store.view().meanings_of(&id).next().is_none();
                if is_copy || !store.view().images.contains_key(&id) {
                    return Ok(false);
                }
                store.sync_blobs()?;
                if store.is_named(&id, &given) {
                    // Statements may have come that were not here before.
                    let learnt = given.index.as_ref().map(|index| store.learn(index));
                    return learnt.transpose().map(|_| true);
                }
                match store.name(&id, &given) {
                    // Somebody has just removed it.
                    Err(Error::NotFound(_)) => Ok(false),
                    other => other.map(|_| true),
                }
            });
            let present = present.await?;
            if !present {
                if let Some(shared) = &self.shared_pull {
                    shared.join(&image).await;
                }
                let report = Report::Pull(sink.clone());
                self.install(&mut lease, image, names, fetch, report).await?;
            }
            lease.done();
            sink.status("", format!("Digest: {digest}")).await;
            Ok(Pulled {
                image: pulled,
                is_new: !present,
            })
        })
    }

    /// Brings the statements of one manifest.
    async fn attest(&self, fetch: &Download, listed: &Descriptor, lease: &mut Lease) -> Result<()> {
        let blobs = self.attestation(&fetch.session, listed, lease).await?;
        let size: u64 = blobs.iter().map(|blob| blob.size).fold(0, u64::saturating_add);
        if size > ATTESTATION_MAX {
            return Err(Error::Corrupt(format!(
                "the attestation is too large: {size} bytes"
            )));
        }
        let quiet = fetch.quiet();
        for blob in &blobs {
            quiet.fetch(blob, &PartialDownload::new(blob.size)).await?;
        }
        Ok(())
    }

    /// The first of mirrors and registry that has it.
    async fn source(
        &self,
        name: &Reference,
        which: &str,
        platform: Option<Platform>,
        auth: Option<AuthConfig>,
        lease: &mut Lease,
    ) -> Result<Source> {
        let (registries, endpoints) = self.endpoints();
        let mirrors: &[String] = match name.domain() {
            "docker.io" => &registries.mirrors,
            _ => &[],
        };
        for mirror in mirrors {
            let attempt = async {
                let session = Session::mirror(name, mirror, &registries, &endpoints).await?;
                self.found(session, name, which, platform.clone(), lease).await
            };
            match attempt.await {
                Ok(found) => return Ok(found),
                Err(error) => tracing::warn!(mirror, %error, "could not pull an image from a mirror"),
            }
        }
        if let Some(session) =
            Session::reopen(name, Access::Pull, auth.clone(), &registries, &endpoints).await?
        {
            match self.found(session, name, which, platform.clone(), lease).await {
                Ok(found) => return Ok(found),
                // It may be another by now, or speak in another way.
                Err(error) => {
                    tracing::debug!(%error, "could not use the cached registry endpoint; probing it again")
                }
            }
            endpoints.forget(name.domain());
        }
        let session = Session::open(name, Access::Pull, auth, &registries, &endpoints).await?;
        self.found(session, name, which, platform, lease).await
    }

    /// What one registry has.
    async fn found(
        &self,
        session: Session,
        name: &Reference,
        which: &str,
        platform: Option<Platform>,
        lease: &mut Lease,
    ) -> Result<Source> {
        let known = self.store.view().stands_for(name).is_some();
        let said = match known {
            true => session.digest_of(which).await,
            false => None,
        };
        if let Some(digest) = &said
            && self
                .store
                .is_current(&names(name, digest)?, digest, platform.as_ref())
        {
            return Ok(Source::Current(digest.clone()));
        }
        let found = self.resolve(&session, name, which, platform, said.as_ref(), lease);
        let found = found.await?;
        Ok(Source::Found(session, Box::new(found)))
    }
}

/// What there is to do.
enum Source {
    Found(Session, Box<Resolved>),
    /// Nothing: the name stands for this, as it does here, and all of it is here.
    Current(Digest),
}

/// Those that an image gets that was pulled by a name.
fn names(name: &Reference, digest: &Digest) -> Result<Vec<Reference>> {
    let mut names = vec![name.with_digest(digest.clone())];
    if let (None, Some(tag)) = (name.digest(), name.tag()) {
        names.push(name.with_tag(tag)?);
    }
    Ok(names)
}

async fn said(name: &Reference, new: bool, sink: &Sink) {
    let what = if new {
        "Downloaded newer image"
    } else {
        "Image is up to date"
    };
    sink.status("", format!("Status: {what} for {}", name.familiar()))
        .await;
}

pub(crate) fn seconds(delay: Duration) -> String {
    match delay.as_secs() {
        1 => "1 second".to_owned(),
        n => format!("{n} seconds"),
    }
}
