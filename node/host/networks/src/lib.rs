//! The networks of one node: bridges, macvlan, ipvlan, plugins, its part of the cluster's overlay networks, and the endpoints on them.
//!
//! [`NetworkTable`] holds the state, `core/network` plans, and `drivers/network` changes the kernel. Most calls block. The crate
//! knows a container only by its [`EndpointRequest`] and through [`Containers`]; it publishes no events.
//!
//! Called by `node/host/engine`, and through [`OverlayNetworks`] by `node/cluster/tasks`.

mod addresses;
mod allocation;
mod announce;
mod attached;
mod cleanup;
mod config;
mod connect;
mod create;
mod default_bridge;
mod driver;
mod endpoint;
mod endpoint_settings;
pub mod fallback_resolver;
mod forward;
mod host_firewall;
mod ipv6;
mod kernel;
mod names;
mod open;
mod other_engines;
mod overlay;
mod plugin;
mod ports;
mod record;
mod release;
mod request;
mod resolver_recovery;
mod rules;
mod store;
mod sub;
mod table;
mod visits;
mod watch;

pub use allocation::parse_mac;
pub use attached::{
    AttachRequest, Attached, Cluster, ClusterNetworks, Found, Grant, gateway_bridge_request, is_shown,
};
pub use config::{Bridge, DEFAULT_BRIDGE};
pub use driver::Driver;
pub use endpoint::{Endpoint, port_map};
pub use endpoint_settings::{
    check as check_endpoint, requested as requested_endpoint, shown_names as endpoint_names,
};
pub use ipv6::has_ipv6_loopback;
pub use names::{HOST_FILE, dns_overrides, is_main_network, split_link};
pub use open::{finish_recovery, open};
pub use overlay::{GATEWAY_BRIDGE, OverlayNetwork, OverlayNetworks, SWARM_SCOPE_LABEL};
pub use record::Record as NetworkRecord;
pub use request::{Containers, EndpointRequest};
pub use table::NetworkTable;
pub use watch::watch;
