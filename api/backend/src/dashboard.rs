//! The entry points of the dashboard that are part of the API.

use crate::caller::Caller;
use crate::error::Result;
use crate::stream::Duplex;
use shoal_api_types::dashboard::{Link, LinkRequest};
use std::pin::Pin;

/// Serves an upgraded connection until it ends.
pub type Tunnel = Box<dyn FnOnce(Box<dyn Duplex>) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

pub trait Dashboard: Send + Sync + 'static {
    /// Creates a code that starts one session with the caller's identity.
    fn create_link(&self, caller: &Caller, request: &LinkRequest) -> Result<Link>;

    /// Admits one connection of a browser, before the caller's own connection is upgraded to carry it.
    fn open_tunnel(&self, caller: &Caller) -> Result<Tunnel>;

    /// Admits the connection on which `shoal ui` brings its sessions from another daemon, and keeps its copy of them current.
    fn sync_sessions(&self, caller: &Caller) -> Result<Tunnel>;
}
