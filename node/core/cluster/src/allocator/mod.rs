//! What the cluster gives out: published ports, networks' identifiers and subnets, addresses on networks.
//!
//! Ports and networks are chosen when a user asks for them, so that the answer is part of the same proposal; `apply`
//! refuses a network that overlaps with another. Addresses are given by the leader's step, before a task gets its node.
//! An address that was given back is not given again before every node has said that it knows nothing more of it.

mod acknowledgements;
mod addresses;
mod deleted;
mod drain;
pub mod fixed;
pub(crate) mod former;
mod ipv6;
pub mod networks;
mod pool;
mod ports;
mod quarantine;
pub mod renumber;
mod services;
pub mod settings;
mod subnets;
mod tasks;
#[cfg(test)]
mod tests;
mod underlay;

pub use deleted::{holder, is_occupied};
pub use networks::{INGRESS, SubnetRequest};
pub use pool::{AddressUsage, address_usage, capacity};
pub use ports::{DYNAMIC, Error, endpoint, ports_of};
pub use quarantine::Quarantine;
pub use subnets::DEFAULT_POOL;
pub use underlay::{HostNetworks, Overlap};

pub(crate) use acknowledgements::Acknowledgements;
pub(crate) use addresses::Pools;
pub(crate) use deleted::forget_deleted;
pub(crate) use drain::{drain, is_draining, leaves_gap};
pub(crate) use services::{allocate, nodes, of_nodes as node_networks};
pub(crate) use tasks::{attach, needs_addresses, needs_addresses_of};
