//! Bounds connections and requests, so that one address cannot take them all.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

#[derive(Default)]
pub struct Admission {
    total: Usage,
    sources: Mutex<HashMap<IpAddr, Arc<Usage>>>,
}

#[derive(Default)]
struct Usage {
    connections: AtomicUsize,
    requests: AtomicUsize,
}

/// Counts one connection until it is dropped.
pub struct Permit {
    admission: &'static Admission,
    source: IpAddr,
    usage: Arc<Usage>,
    trusted: bool,
}

impl Admission {
    pub fn connections(&self) -> usize {
        self.total.connections.load(Relaxed)
    }

    pub fn admit(&'static self, address: IpAddr, trusted: bool, limit: usize) -> Option<Permit> {
        let source = match address {
            IpAddr::V4(_) => address,
            // One subscriber has a whole /64.
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        };
        let mut sources = self.sources.lock();
        let usage = sources.entry(source).or_default().clone();
        let fits = count(&self.total.connections, &usage.connections, trusted, limit);
        drop(sources);
        fits.then_some(Permit {
            admission: self,
            source,
            usage,
            trusted,
        })
    }
}

impl Permit {
    /// Returns whether the request is within the limit. It counts until `end_request` in either case.
    pub fn begin_request(&self, limit: usize) -> bool {
        count(
            &self.admission.total.requests,
            &self.usage.requests,
            self.trusted,
            limit,
        )
    }

    pub fn end_request(&self) {
        self.admission.total.requests.fetch_sub(1, Relaxed);
        self.usage.requests.fetch_sub(1, Relaxed);
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut sources = self.admission.sources.lock();
        self.admission.total.connections.fetch_sub(1, Relaxed);
        if self.usage.connections.fetch_sub(1, Relaxed) == 1 {
            sources.remove(&self.source);
        }
    }
}

/// The last fifth is reserved for trusted proxies and for sources that use under 0.5% of the limit.
fn count(total: &AtomicUsize, own: &AtomicUsize, trusted: bool, limit: usize) -> bool {
    let (total, own) = (total.fetch_add(1, Relaxed), own.fetch_add(1, Relaxed));
    total < limit - limit / 5 || (total < limit && (trusted || own < limit.div_ceil(200)))
}
