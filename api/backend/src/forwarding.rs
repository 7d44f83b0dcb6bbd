//! Where a cluster call is answered.

use crate::error::Error;
use crate::stream::Duplex;
use async_trait::async_trait;

/// Where a call of the cluster's half goes.
pub enum Route {
    /// Answered by this daemon's own backends.
    Local,
    /// Replayed, as it came, over this connection to a manager that answers it.
    Remote(Box<dyn Duplex>),
    /// Refused, for example because this node is in no swarm.
    Refuse(Error),
}

/// Decides it for every cluster call.
#[async_trait]
pub trait Forwarding: Send + Sync + 'static {
    /// Not called for a request that was already forwarded: that is handled where it arrived.
    async fn route(&self) -> Route;

    /// For the log of a service or task, which may be followed for longer than a leader leads.
    async fn route_log(&self) -> Route {
        self.route().await
    }
}

/// A daemon that answers everything itself.
#[derive(Debug, Clone, Copy, Default)]
pub struct LocalOnly;

#[async_trait]
impl Forwarding for LocalOnly {
    async fn route(&self) -> Route {
        Route::Local
    }
}
