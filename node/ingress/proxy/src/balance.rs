//! Chooses the task for a request.

use crate::backend::Backend;
use crate::table::Route;
use std::net::SocketAddr;
use std::sync::Arc;

/// Bounds the work for one request to a large service.
const CANDIDATES_MAX: usize = 8;

impl Route {
    /// The least busy backend; equal ones take turns. One that is failing comes after all others, and one that has just refused
    /// a connection, or failed this request, is chosen only if there is no other.
    pub fn pick(&self, failed: Option<SocketAddr>) -> Option<Arc<Backend>> {
        let mut turn = self.service.turn.own();
        for (list, failing) in self.backends.by_preference() {
            let best = (1..=list.len())
                .map(|step| (*turn + step) % list.len())
                .filter(|index| !list[*index].is_avoided() && Some(list[*index].address) != failed)
                .filter(|index| list[*index].is_failing() == failing)
                .take(CANDIDATES_MAX)
                // Each request holds a reference, and the tables hold equally many to all backends of a route.
                .min_by_key(|index| Arc::strong_count(&list[*index]));
            if let Some(index) = best {
                *turn = index;
                return Some(list[index].clone());
            }
        }
        self.least_avoided(None)
    }

    /// As [`Self::pick`], but never the backend at `excluded`.
    pub fn pick_other(&self, excluded: SocketAddr) -> Option<Arc<Backend>> {
        let picked = self.pick(Some(excluded));
        picked
            .filter(|backend| backend.address != excluded)
            .or_else(|| self.least_avoided(Some(excluded)))
    }

    fn least_avoided(&self, excluded: Option<SocketAddr>) -> Option<Arc<Backend>> {
        let all = self.backends.ready.iter().chain(&self.backends.fallback);
        all.filter(|backend| Some(backend.address) != excluded)
            .min_by_key(|backend| backend.avoided_until_ms())
            .cloned()
    }
}
