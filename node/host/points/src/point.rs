//! The request for a point, and its description.

use shoal_api_types::transfer::VolumeIdentity;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, SystemTime};

#[derive(Debug, Clone, Default)]
pub struct Request {
    /// Names of volumes, and absolute paths of the host's folders and files.
    pub volumes: Vec<String>,
    pub max_freeze: Duration,
    /// The identities at the last point. A volume that is listed must continue its own.
    pub previous: BTreeMap<String, VolumeIdentity>,
}

#[derive(Debug, Clone)]
pub struct Point {
    /// The point has every write that was complete at this time.
    pub at: SystemTime,
    /// The same instant on `CLOCK_BOOTTIME`.
    pub boot_time: Duration,
    pub frozen: Duration,
    /// `Reflink` only if all volumes were cloned.
    pub method: Method,
    pub identities: BTreeMap<String, VolumeIdentity>,
    /// The host paths that are single files.
    pub files: BTreeSet<String>,
}

/// What happens to recently changed files during the freeze.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Reflink,
    Compare,
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Method::Reflink => "reflink",
            Method::Compare => "compare",
        })
    }
}
