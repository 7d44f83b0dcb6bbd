//! Resolvers across a restart of the daemon. Until the names that they may need are loaded, queries are left to the previous
//! daemon's fallback resolver, or wait in their sockets.

use crate::driver::Driver;
use crate::endpoint::Endpoint;
use crate::table::NetworkTable;
use std::os::fd::OwnedFd;

/// The names that a starting daemon has loaded, in the order of loading.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LoadedNames {
    #[default]
    None,
    Containers,
    Cluster,
}

impl LoadedNames {
    pub fn suffice_for(self, endpoints: &[Endpoint]) -> bool {
        let in_cluster = endpoints
            .iter()
            .any(|e| e.has_names() && e.driver == Driver::Overlay);
        self >= if in_cluster {
            Self::Cluster
        } else {
            Self::Containers
        }
    }
}

impl NetworkTable {
    /// Duplicates the sockets of a container's resolver, for the next daemon's [`readopt`](Self::readopt).
    pub fn resolver_fds(&self, id: &str) -> Vec<OwnedFd> {
        let state = self.inner.state.lock();
        let Some(resolver) = state.allocations.get(id).and_then(|held| held.resolver.as_ref()) else {
            return Vec::new();
        };
        resolver.duplicate_fds().unwrap_or_else(|error| {
            tracing::warn!(id, %error, "could not duplicate the sockets of a container's DNS resolver");
            Vec::new()
        })
    }

    /// Starts the resolvers that have waited for these names.
    pub(crate) fn resume_resolvers(&self, loaded: LoadedNames) {
        let mut state = self.inner.state.lock();
        if state.loaded_names >= loaded {
            return;
        }
        state.loaded_names = loaded;
        self.names_changed();
        for (id, held) in &mut state.allocations {
            if loaded.suffice_for(&held.endpoints)
                && let Some(resolver) = &mut held.resolver
                && let Err(error) = resolver.start()
            {
                tracing::warn!(id, %error, "could not start a container's DNS resolver");
            }
        }
    }
}
