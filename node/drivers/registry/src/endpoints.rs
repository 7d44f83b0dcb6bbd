//! Registries that were asked in the last seconds: a client for each, whose connections stay open, and its scheme and
//! challenges. They may have changed since, so a caller must be ready to ask again.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use shoal_node_core_image::Result;
use tokio::time::Instant;

use super::certs::{self, Stamp};
use super::config::RegistryConfig;
use super::http::Http;

/// How long after it was asked last.
pub(crate) const KEPT: Duration = Duration::from_secs(15);
/// Registries known at a time; each holds a few connections.
const ENDPOINTS_MAX: usize = 16;

/// By registry (`host[:port]`), for one configuration.
#[derive(Debug, Default)]
pub struct Endpoints(Mutex<HashMap<String, Endpoint>>);

#[derive(Debug)]
struct Endpoint {
    http: Http,
    /// Of the operator's certificates when they were read.
    stamp: Stamp,
    found: Option<Found>,
    used: Instant,
}

/// What a registry answered when it was asked whether it is one.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    /// `https://registry-1.docker.io`.
    pub base: String,
    /// What it wants to see before it says more.
    pub challenges: Vec<String>,
}

impl Endpoints {
    /// A client for a registry: the last one's, unless the operator's certificates changed since.
    pub(crate) async fn client(self: &Arc<Self>, config: &RegistryConfig, domain: &str) -> Result<Http> {
        // A look at directories of which most are not there: no thread is worth waking for it.
        let stamp = certs::stamp(&config.certificates, domain);
        if let Some(endpoint) = self.0.lock().get_mut(domain)
            && endpoint.stamp == stamp
        {
            endpoint.used = Instant::now();
            return Ok(endpoint.http.for_client(config));
        }
        let http = Http::open(config, domain).await?;
        let endpoint = Endpoint {
            http: http.clone(),
            stamp,
            found: None,
            used: Instant::now(),
        };
        shoal_node_spawn::spawn(expire(Arc::downgrade(self), domain.to_owned()));
        let mut known = self.0.lock();
        known.insert(domain.to_owned(), endpoint);
        if known.len() > ENDPOINTS_MAX {
            let oldest = known.iter().min_by_key(|(_, endpoint)| endpoint.used);
            let oldest = oldest.map(|(domain, _)| domain.clone());
            oldest.and_then(|oldest| known.remove(&oldest));
        }
        Ok(http)
    }

    pub(crate) fn found(&self, domain: &str) -> Option<Found> {
        self.0.lock().get(domain)?.found.clone()
    }

    pub(crate) fn set_found(&self, domain: &str, found: Found) {
        if let Some(endpoint) = self.0.lock().get_mut(domain) {
            endpoint.found = Some(found);
        }
    }

    /// It is not so any more, or may not be.
    pub fn forget(&self, domain: &str) {
        self.0.lock().remove(domain);
    }
}

/// Lets go of a registry that nobody has asked for a while.
async fn expire(endpoints: Weak<Endpoints>, domain: String) {
    let mut until = Instant::now() + KEPT;
    loop {
        tokio::time::sleep_until(until).await;
        let Some(endpoints) = endpoints.upgrade() else {
            return;
        };
        let mut known = endpoints.0.lock();
        match known.get(&domain) {
            Some(endpoint) if endpoint.used + KEPT > Instant::now() => until = endpoint.used + KEPT,
            Some(_) => drop(known.remove(&domain)),
            None => return,
        }
    }
}
