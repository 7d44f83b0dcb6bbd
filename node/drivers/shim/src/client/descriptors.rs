//! How many descriptors the daemon may have, and how many those that it starts.

use std::sync::OnceLock;

use rustix::io::Errno;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

/// Enough for a busy server. Programs that loop over all possible descriptors, or allocate by the limit, suffer from much more.
const CONTAINER_SOFT_LIMIT: u64 = 65_536;

/// The limit that this process was started with, once it has raised its own.
static BEFORE: OnceLock<Rlimit> = OnceLock::new();

/// Lets this process have as many descriptors as its hard limit says: a client's connection and a container cost some
/// each, and the customary 1,024 are soon gone.
pub fn raise_descriptors() -> Result<(), Errno> {
    let before = getrlimit(Resource::Nofile);
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: before.maximum,
            maximum: before.maximum,
        },
    )?;
    BEFORE.get_or_init(|| before);
    Ok(())
}

/// Sets a shim's limit, which its container, execs and health checks inherit unless they have a ulimit.
pub(super) fn limit_shim(shim: i32) -> Result<(), Errno> {
    let Some(before) = BEFORE.get() else { return Ok(()) };
    prlimit(Pid::from_raw(shim), Resource::Nofile, for_containers(*before)).map(drop)
}

/// A higher soft limit of the daemon is its administrator's choice, and is kept.
fn for_containers(daemon: Rlimit) -> Rlimit {
    let least = CONTAINER_SOFT_LIMIT.min(daemon.maximum.unwrap_or(u64::MAX));
    Rlimit {
        current: daemon.current.map(|soft| soft.max(least)),
        ..daemon
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_get_a_servers_limit_within_the_hard_one() {
        for (soft, hard, expected) in [
            (1024, 524_288, 65_536),
            (1024, 4096, 4096),
            (100_000, 524_288, 100_000),
        ] {
            let limit = for_containers(Rlimit {
                current: Some(soft),
                maximum: Some(hard),
            });
            assert_eq!((limit.current, limit.maximum), (Some(expected), Some(hard)));
        }
    }
}
