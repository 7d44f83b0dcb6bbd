//! The kinds of plugins, as `Plugin.Activate` names them. A managed plugin's configuration has them in lower case.

pub const AUTHZ: &str = "authz";
pub const IPAM: &str = "IpamDriver";
pub const LOG: &str = "LogDriver";
pub const METRICS: &str = "MetricsCollector";
pub const NETWORK: &str = "NetworkDriver";
pub const SECRET: &str = "secretprovider";
pub const VOLUME: &str = "VolumeDriver";
