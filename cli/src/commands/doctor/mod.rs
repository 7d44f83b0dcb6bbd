//! `shoal doctor`: gathers the facts of this host or of a cluster, and prints what `node/core/doctor` finds in them. It changes nothing.

mod cluster;
#[cfg(target_os = "linux")]
mod daemon;
#[cfg(target_os = "linux")]
pub mod host;
#[cfg(target_os = "linux")]
mod processes;
mod report;

use crate::format::Listing;
use crate::leaf::Leaf;
use crate::parse::{one, switch};

pub fn leaf() -> Leaf {
    Leaf {
        path: &["doctor"],
        also: &[],
        about: "Check this host or a cluster, and print the fix for each finding",
        args: |c| {
            c.arg(Listing::format_arg())
                .arg(one(
                    "data-root",
                    "string",
                    "Check this directory's disk (default: the daemon's data root)",
                ))
                .arg(switch(
                    "cluster",
                    "Check all nodes and the production checklist (default with a remote context)",
                ))
                .arg(switch(
                    "strict",
                    "Exit with 1 for warnings too, not only for errors",
                ))
        },
        run: |s, m| Box::pin(report::run(s, m)),
    }
}
