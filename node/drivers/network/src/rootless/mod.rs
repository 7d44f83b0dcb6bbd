//! Connects a detached engine namespace (`os::netns`) to the host: a relay for incoming traffic, and an uplink for outgoing.

mod relay;
pub mod uplink;

pub(crate) use relay::relay;
pub use relay::{Forward, Owner, PortKey, Relay, close_unclaimed, install_relay};
