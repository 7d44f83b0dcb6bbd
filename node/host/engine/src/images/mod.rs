//! Images of this node: the driver's store, in the API's words.

mod bring;
pub(crate) mod changes;
mod claims;
mod filters;
mod image_gc;
mod manifests;
mod new_name;
mod pods;
pub(crate) mod project_files;
mod prune;
mod registries;
mod service_claims;
mod services;
mod streams;
mod verbs;

use crate::error::{Error, Result};
use crate::events::Events;
use shoal_api_backend::Class;
use shoal_api_types::image::{ImageConfig, OciPlatform};
use shoal_node_drivers_images::{self as driver, Image};
use shoal_node_trust::{Subject, Trust};
use std::sync::Arc;
use tokio::sync::{Notify, watch};

pub use driver::{Exchange, Images as Store};
pub(crate) use image_gc::Collecting;
pub use manifests::manifest;
pub(crate) use new_name::new_name;
pub use services::{NeededImages, ServiceImages};

/// The verbs. Cheap to clone.
#[derive(Clone)]
pub struct ImagesService {
    store: Store,
    trust: Trust,
    registry: crate::state::Registry,
    events: Events,
    exchange: Arc<Exchange>,
    releases: Arc<image_gc::Releases>,
    pod_claims: Arc<claims::Claims>,
    service_claims: Arc<claims::Claims>,
    /// An image has come for a service, which may make an older one obsolete.
    arrivals: Arc<Notify>,
    removals: watch::Sender<()>,
    services: Arc<parking_lot::RwLock<Option<Arc<dyn ServiceImages>>>>,
}

impl ImagesService {
    pub(crate) fn new(
        store: Store,
        trust: Trust,
        registry: crate::state::Registry,
        events: Events,
        data_root: &std::path::Path,
    ) -> Self {
        ImagesService {
            releases: Arc::new(image_gc::Releases::open(data_root)),
            services: Arc::default(),
            pod_claims: Arc::new(claims::Claims::new(data_root.join("pods/images"))),
            service_claims: Arc::new(claims::Claims::new(data_root.join("images/for-services"))),
            arrivals: Arc::default(),
            removals: watch::Sender::new(()),
            exchange: Exchange::new(store.clone()),
            store,
            trust,
            registry,
            events,
        }
    }

    pub fn trust(&self) -> &Trust {
        &self.trust
    }

    /// Changes when an image has been deleted.
    pub fn removals(&self) -> watch::Receiver<()> {
        self.removals.subscribe()
    }

    /// By reference, id, or the start of an id.
    pub fn find(&self, name: &str) -> Result<Image> {
        find(&self.store, name)
    }

    /// The store, for calls to a registry on behalf of the client whose request is being handled.
    pub(crate) fn store_for_client(&self) -> Store {
        self.store.for_client(shoal_api_backend::user_agent())
    }

    /// Publishes an event of an image, with its labels. An image that a user has pulled, loaded, built or tagged is theirs
    /// from then on, even if it first came for a pod or a service.
    pub fn emit(&self, action: &str, id: &str, name: &str) {
        let image = self.store.get(id).ok();
        if let Some(image) = image.as_ref().filter(|_| !matches!(action, "save" | "push")) {
            self.pod_claims.disown(&image.id);
            self.service_claims.disown(&image.id);
        }
        self.emit_why(action, id, name, image.as_ref(), None);
    }

    /// The same for an image that was fetched, built or uploaded for a service.
    pub fn emit_for_service(&self, action: &str, id: &str, name: &str) {
        let image = self.store.get(id).ok();
        if let Some(image) = &image {
            self.pod_claims.disown(&image.id);
        }
        self.emit_why(action, id, name, image.as_ref(), None);
    }

    /// The event carries the labels of `image`, which may have been removed by now.
    fn emit_why(&self, action: &str, id: &str, name: &str, image: Option<&Image>, reason: Option<&str>) {
        let labels = image.map(|image| image.config.config.labels.clone());
        let mut attributes = labels.unwrap_or_default().into_map();
        attributes.insert("name".into(), name.into());
        attributes.extend(reason.map(|reason| ("reason".into(), reason.into())));
        self.events.publish("image", action, id, attributes);
    }
}

/// By reference, id, or the start of an id.
pub fn find(store: &Store, name: &str) -> Result<Image> {
    store.get(name).map_err(error)
}

/// The same for a platform: of what the name stands for, the image that fits it. Its refusal makes a client pull.
pub fn find_for(store: &Store, name: &str, asked: Option<&OciPlatform>) -> Result<Image> {
    let asked = asked.cloned().map(platform);
    store.get_for(name, asked.as_ref()).map_err(error)
}

/// What to say of a container whose image is for another machine, though nobody asked for that.
pub fn foreign(image: &Image) -> Option<String> {
    let (own, host) = (image.config.platform().normalized(), driver::Platform::host());
    let foreign = !own.architecture.is_empty() && !driver::Platform::machine().accepts(&own);
    foreign.then(|| {
        format!(
            "The requested image's platform ({own}) does not match the detected host platform ({host}) and no specific \
             platform was requested"
        )
    })
}

/// Applies the trust policy to an image that is used as `name`, and returns its warning.
pub async fn admit(trust: &Trust, name: &str, image: &Image) -> Result<Option<String>> {
    if !trust.is_enabled() {
        return Ok(None);
    }
    let id = driver::Digest::parse(&image.id).map_err(error)?;
    trust.admit(&Subject::image(name, id)).await
}

pub fn config_of(image: &Image) -> &ImageConfig {
    &image.config.config
}

/// The driver's error in the API's classes; the words are Docker's already.
pub fn error(e: driver::Error) -> Error {
    use driver::Error as E;
    let class = match &e {
        E::NotFound(_) => Class::NotFound,
        E::InvalidReference(_) | E::InvalidParameter(_) => Class::InvalidParameter,
        E::Unauthorized(_) => Class::Unauthorized,
        E::Conflict(_) => Class::Conflict,
        _ => Class::System,
    };
    Error::from_source(class, e)
}

/// In the driver's words.
fn platform(asked: OciPlatform) -> driver::Platform {
    let asked = driver::Platform {
        os: asked.os,
        architecture: asked.architecture,
        variant: asked.variant,
    };
    asked.normalized()
}

/// In the API's words.
fn oci_platform(platform: &driver::Platform) -> OciPlatform {
    OciPlatform {
        os: platform.os.clone(),
        architecture: platform.architecture.clone(),
        variant: platform.variant.clone(),
        ..OciPlatform::default()
    }
}

/// How registries are spoken to, from the daemon's configuration.
pub fn registries(config: &crate::config::Config) -> Result<driver::RegistryConfig> {
    let proxies = &config.proxies;
    let fixed = driver::RegistryConfig {
        certificates: config.registry_certificates.clone(),
        proxies: driver::Proxies::new(&proxies.http, &proxies.https, &proxies.no)
            .map_err(|e| crate::error::invalid(e.to_string()))?,
        ..driver::RegistryConfig::default()
    };
    Ok(with_live(fixed, &config.live))
}

/// The same with what may change while the daemon runs.
pub fn with_live(now: driver::RegistryConfig, live: &crate::config::Live) -> driver::RegistryConfig {
    driver::RegistryConfig {
        insecure: live.insecure_registries.clone(),
        mirrors: live.registry_mirrors.clone(),
        downloads_max: live.downloads_max,
        uploads_max: live.uploads_max,
        attempts_max: live.download_attempts_max,
        ..now
    }
}
