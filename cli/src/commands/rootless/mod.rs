//! `shoal rootless`: installs and removes the user units and the context of an ordinary user's daemon.

#[cfg(target_os = "linux")]
mod install;
#[cfg(target_os = "linux")]
mod installation;
#[cfg(target_os = "linux")]
mod uninstall;

use crate::leaf::{Leaf, linux_only};

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["rootless", "install"],
            also: &[],
            about: "Check this host, start your own daemon as a systemd user unit, and add its context",
            args: |c| c,
            run: linux_only!(install::run),
        },
        Leaf {
            path: &["rootless", "uninstall"],
            also: &[],
            about: "Stop your daemon and its containers, and remove its units and context; the data is kept",
            args: |c| c,
            run: linux_only!(uninstall::run),
        },
    ]
}
