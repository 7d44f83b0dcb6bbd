//! Hosts for tests: network namespaces with real daemons in them, and real clients that talk to them.
//!
//! A [`World`] is a [`Provider`]'s network, in a namespace of its own, with [`Host`]s on it. Each host has an
//! address, a host name, a data root and a daemon. Dropping the world removes every trace of it, also when a test
//! fails, and fails a test that leaked. Only the tests import this crate; it knows Shoal's binaries and nothing of its code.

mod api;
mod cgroups;
mod host;
mod image;
mod isolate;
mod leaks;
mod pebble;
mod process;
mod programs;
mod provider;
mod registry;
mod rootless;
mod router;
mod s3;
pub mod script;
mod switch;
mod tools;
mod user;
mod world;

pub use api::{Answer, request, request_raw};
pub use host::Host;
pub use image::{busybox_tar, tar_of};
pub use pebble::Pebble;
pub use process::{family, kill_family, run, run_ok};
pub use programs::binary;
pub use provider::Provider;
pub use registry::{Guests, Registry};
pub use rootless::all_hosts_are_rootless;
pub use s3::S3Server;
pub use tools::{Tool, require};
pub use user::User;
pub use world::World;

use std::time::{Duration, Instant};

/// The stock docker CLI.
pub fn docker() -> String {
    require(Tool::Docker)
}

/// Waits until `done` answers something, looking every few milliseconds; says what it waited for when it gives up.
pub fn eventually<T>(what: &str, limit: Duration, mut done: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        let asked = Instant::now();
        if let Some(answer) = done() {
            return answer;
        }
        assert!(start.elapsed() < limit, "{what}: not within {limit:?}");
        // Checks that start programs take CPU time from the daemons. Pause longer after those, but prolong no wait by much.
        let pause = (asked.elapsed() * 8).min(start.elapsed() / 6);
        std::thread::sleep(pause.clamp(Duration::from_millis(10), Duration::from_millis(300)));
    }
}
