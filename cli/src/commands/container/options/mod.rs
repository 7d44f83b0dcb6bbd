//! The options of `run` and `create`, and the request that they make.

mod args;
mod devices;
mod health;
mod host;
mod networks;
mod ports;
mod request;

pub use args::args;
pub use devices::{device, is_cdi};
pub use health::{HEALTH, health};
pub use host::{restart, ulimit};
pub use networks::{advanced as endpoint, name_of as network_name};
pub use ports::expand as expand_ports;
pub use request::{Streams, env_files, env_of, request, streams};
