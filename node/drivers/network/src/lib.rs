//! The network of this host's containers: namespaces, bridges, veths, nftables rules, reserved ports, and the resolver that
//! each container finds at 127.0.0.11.
//!
//! ```text
//!   host ── eth0                      nft table `shoal-<sid>`: masquerade, published ports, isolation
//!    └── docker0 (bridge) ── sv1a2b… ═══ eth0 │ container's network namespace
//! ```
//!
//! The kernel is spoken to over netlink sockets with encoders of our own (`netlink`): no helper program, no
//! long-lived state of ours. What is there is read back, compared with a plan of `core/network::netplan`, and changed by the
//! difference. Everything made here carries the daemon's short id in its name, and nothing else is ever touched,
//! except that a firewall of the host is told to let containers' traffic pass (`firewall`).
//!
//! The engine calls it. It decides nothing: which addresses, ports and rules there are comes from the plan. All calls
//! block for some tens of microseconds; none waits longer than five seconds for the kernel.

pub mod conntrack;
mod error;
mod expression;
mod firewall;
pub mod forwarding;
mod links;
mod netlink;
mod netns;
mod nft;
pub mod overlay;
mod ports;
mod prepared;
mod resolver;
pub mod rootless;
mod tun;
mod userland_proxy;
mod wsl;

pub use error::{Error, Result};
pub use firewall::{ClosedPorts, HostFirewall, unloadable_rulesets};
pub use links::{
    BridgePort, Counters, DefaultRoute, Inside, Interfaces, LinkWatch, Links, Route, Shown, Sub, SubKind,
    Traffic, Until, Veth, dockerd_runs, host_interfaces, permanent_macs,
};
pub use netns::Netns;
pub use nft::{Nft, Touched, USER_TABLE, Watch, delete_orphans, ensure_user_chains, table_name};
pub use ports::{HostPort, PortGuard, Ports, has_v6};
pub use prepared::PreparedNamespaces;
pub use resolver::{Names, Resolver, Resolvers};
