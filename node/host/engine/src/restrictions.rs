//! Reads the restrictions of a rootless host.

use rustix::process::{Resource, getrlimit};
use shoal_node_core_host::restrictions::Restrictions;
use shoal_node_drivers_cgroup::{Controller, Hierarchy};
use shoal_node_os::userns;

const ULIMITS: [(&str, Resource); 15] = [
    ("core", Resource::Core),
    ("cpu", Resource::Cpu),
    ("data", Resource::Data),
    ("fsize", Resource::Fsize),
    ("locks", Resource::Locks),
    ("memlock", Resource::Memlock),
    ("msgqueue", Resource::Msgqueue),
    ("nice", Resource::Nice),
    ("nofile", Resource::Nofile),
    ("nproc", Resource::Nproc),
    ("rss", Resource::Rss),
    ("rtprio", Resource::Rtprio),
    ("rttime", Resource::Rttime),
    ("sigpending", Resource::Sigpending),
    ("stack", Resource::Stack),
];

pub fn read(hierarchy: &Hierarchy) -> Restrictions {
    let [uid_max, gid_max] = userns::highest_ids();
    let controllers = [
        ("cpu", hierarchy.has(Controller::Cpu)),
        ("cpuset", hierarchy.has(Controller::Cpuset)),
        ("io", hierarchy.has_io_throttling() || hierarchy.has_io_weight()),
        ("memory", hierarchy.has(Controller::Memory)),
        ("pids", hierarchy.has(Controller::Pids)),
    ];
    let missing = controllers.into_iter().filter(|(_, is_delegated)| !is_delegated);
    let hard_limit = |(name, resource): (&str, _)| Some((name.to_owned(), getrlimit(resource).maximum?));
    Restrictions {
        uid_max,
        gid_max,
        port_min: port_min(),
        ulimits: ULIMITS.into_iter().filter_map(hard_limit).collect(),
        missing_controllers: missing.map(|(name, _)| name.to_owned()).collect(),
    }
}

/// An administrator may change it while the daemon runs.
pub fn port_min() -> u16 {
    let text = crate::files::host_text("/proc/sys/net/ipv4/ip_unprivileged_port_start");
    text.ok()
        .and_then(|text| text.trim().parse().ok())
        .unwrap_or(1024)
}
