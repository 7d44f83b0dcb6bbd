//! `shoal doctor`: gathers this host's facts, and prints what `node/core/doctor` finds in them. It changes nothing.

#[cfg(target_os = "linux")]
mod daemon;
#[cfg(target_os = "linux")]
pub mod host;
#[cfg(target_os = "linux")]
mod processes;
#[cfg(target_os = "linux")]
mod report;

use crate::format::Listing;
use crate::leaf::{Leaf, linux_only};
use crate::parse::{one, switch};

pub fn leaf() -> Leaf {
    Leaf {
        path: &["doctor"],
        also: &[],
        about: "Check this host, and print the fix for each finding",
        args: |c| {
            c.arg(Listing::format_arg())
                .arg(one(
                    "data-root",
                    "string",
                    "Check this directory's disk (default: the daemon's data root)",
                ))
                .arg(switch(
                    "strict",
                    "Exit with 1 for warnings too, not only for errors",
                ))
        },
        run: linux_only!(report::run),
    }
}
