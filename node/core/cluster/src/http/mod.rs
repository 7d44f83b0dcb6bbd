//! The rules of the HTTPS ingress that the leader's step applies. The others are in `core/ingress`.

mod proxies;

pub use proxies::{enabled, proxy_nodes, runs_proxy};
