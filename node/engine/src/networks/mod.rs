//! Networks of this node: the default bridge, `host` and `none`, and bridges that users make.

mod addresses;
mod asked;
mod attached;
mod cleanup;
mod connect;
mod default_bridge;
mod endpoint;
mod foreign;
mod forward;
mod held;
mod host_firewall;
mod kernel;
mod make;
mod names;
mod open;
mod other_engines;
mod overlay;
mod ports;
mod record;
mod release;
mod rules;
mod sub;
mod table;
mod verbs;
mod watch;

pub use asked::{check as check_endpoint, requested as requested_endpoint, shown_names as endpoint_names};
pub use attached::{AttachRequest, Attached, Cluster, ClusterNetworks, Found, Grant, is_shown, shows};
pub use endpoint::{Endpoint, port_map};
pub use held::parse_mac;
pub(crate) use names::HOST_FILE;
pub use names::{dns_overrides, split_link};
pub use open::{finish_recovery, open};
pub use overlay::{GATEWAY_BRIDGE, OverlayNetwork, OverlayNetworks, SWARM_SCOPE_LABEL};
pub use table::NetworkTable;
pub use verbs::{Networks, PruneFilter};
pub use watch::tend;
