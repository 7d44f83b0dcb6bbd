//! Detects WSL. In its mirrored mode, Windows' connections to 127.0.0.1 arrive on the interface `loopback0`. The kernel cannot
//! forward them to a container, so the socket that holds a published port proxies them.

use rustix::net::netdevice::name_to_index;
use std::os::unix::net::UnixDatagram;
use std::sync::LazyLock;

/// WSL's kernel counts by itself, because the interface may appear after the daemon has started. The interface reveals a
/// custom kernel.
pub(crate) static MAY_BE_MIRRORED: LazyLock<bool> = LazyLock::new(|| {
    std::fs::read_to_string("/proc/sys/kernel/osrelease").is_ok_and(|release| release.contains("microsoft"))
        || UnixDatagram::unbound().is_ok_and(|socket| name_to_index(socket, "loopback0").is_ok())
});
