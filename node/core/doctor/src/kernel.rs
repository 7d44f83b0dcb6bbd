//! The kernel's version, modules and cgroups.

use crate::Status::{self, Error, Note, Skipped, Warning};
use crate::{Facts, Finding, Kernel};

const VERSION_MIN: (u32, u32) = (5, 10);
/// The first with overlayfs in user namespaces.
const ROOTLESS_VERSION_MIN: (u32, u32) = (5, 11);

/// A module's name, and its option without `CONFIG_`.
type Module = (&'static str, &'static str);

#[rustfmt::skip]
const MODULES: [(&str, Status, &[Module]); 3] = [
    ("containers", Error, &[("overlay", "OVERLAY_FS")]),
    ("containers' networks", Error, &[
        ("bridge", "BRIDGE"), ("veth", "VETH"), ("nf_tables", "NF_TABLES"), ("nft_ct", "NFT_CT"), ("nft_nat", "NFT_NAT"),
        ("nft_chain_nat", "NFT_NAT"), ("nft_masq", "NFT_MASQ"), ("nft_fib_inet", "NFT_FIB_INET"),
    ]),
    ("a cluster's networks", Warning, &[
        ("vxlan", "VXLAN"), ("nft_numgen", "NFT_NUMGEN"), ("nft_fwd_netdev", "NFT_FWD_NETDEV"),
        ("nft_reject_inet", "NFT_REJECT_INET"), ("nf_conntrack_netlink", "NF_CT_NETLINK"),
    ]),
];

pub(crate) fn version(facts: &Facts) -> Vec<Finding> {
    let (release, (major, minor)) = (
        &facts.kernel.release,
        facts.rootless().map_or(VERSION_MIN, |_| ROOTLESS_VERSION_MIN),
    );
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map_while(|number| number.parse::<u32>().ok());
    let fix = format!("boot Linux {major}.{minor} or later");
    match numbers.next().zip(numbers.next()) {
        Some(version) if version >= (major, minor) => Vec::new(),
        Some(_) => vec![Error.finding(format!("Linux {release} is too old"), fix)],
        None => vec![Skipped.finding(format!("could not read the version in {release:?}"), fix)],
    }
}

#[derive(PartialEq)]
enum Presence {
    Available,
    Blocked,
    Missing,
    Unknown,
}

fn presence(kernel: &Kernel, (name, option): Module) -> Presence {
    let is_listed = |list: &str| {
        let mut names = list
            .lines()
            .filter_map(|line| line.split([' ', '.']).next()?.rsplit('/').next());
        names.any(|listed| listed == name)
    };
    let is_blocked = kernel.modprobe.lines().any(|line| {
        matches!(line.split_whitespace().collect::<Vec<_>>()[..],
            ["install", module, program] if module == name && (program.ends_with("/false") || program.ends_with("/true")))
    });
    let prefix = format!("CONFIG_{option}=");
    let built = kernel.config.as_ref().map(|text| {
        text.lines()
            .find_map(|line| line.strip_prefix(&prefix))
            .unwrap_or("n")
    });
    match &kernel.installed {
        _ if built == Some("y") || is_listed(&kernel.loaded) => Presence::Available,
        Some(_) if is_blocked => Presence::Blocked,
        Some(installed) if is_listed(installed) => Presence::Available,
        None if built != Some("n") => Presence::Unknown,
        _ => Presence::Missing,
    }
}

pub(crate) fn modules(facts: &Facts) -> Vec<Finding> {
    let (kernel, release) = (&facts.kernel, &facts.kernel.release);
    let install = format!(
        "install the modules of Linux {release} (Ubuntu: linux-modules-extra-{release}; RHEL: kernel-modules-extra), or boot a kernel that has them"
    );
    let mut found = Vec::new();
    for (purpose, status, modules) in MODULES {
        for (wanted, status, state, fix) in [
            (Presence::Missing, status, "are missing", install.as_str()),
            (
                Presence::Blocked,
                status,
                "are disabled",
                "remove their `install` lines in /etc/modprobe.d",
            ),
            (
                Presence::Unknown,
                Skipped,
                "are not loaded, and /lib/modules lacks this kernel",
                "reboot if the kernel was upgraded; in a container, load them on its host",
            ),
        ] {
            let names: Vec<&str> = modules
                .iter()
                .filter(|module| presence(kernel, **module) == wanted)
                .map(|module| module.0)
                .collect();
            if !names.is_empty() {
                found.push(status.finding(
                    format!("kernel modules for {purpose} {state}: {}", names.join(", ")),
                    fix,
                ));
            }
        }
    }
    if facts.rootless().is_none()
        && matches!(
            presence(kernel, ("wireguard", "WIREGUARD")),
            Presence::Missing | Presence::Blocked
        )
    {
        found.push(Note.finding(
            "the kernel has no WireGuard, so a new cluster is not encrypted by default. In an encrypted one the daemon does that work, \
             which is slower and pauses while it restarts",
            install,
        ));
    }
    found
}

pub(crate) fn cgroups(facts: &Facts) -> Vec<Finding> {
    let available = &facts.kernel.cgroup_controllers;
    if available.is_empty() {
        return vec![Error.finding(
            "/sys/fs/cgroup has no cgroup controllers",
            "mount -t cgroup2 none /sys/fs/cgroup; in a container, have them delegated to it",
        )];
    }
    let missing = ["cpu", "cpuset", "memory", "pids"]
        .into_iter()
        .filter(|name| !available.iter().any(|found| found == name));
    missing
        .map(|name| Warning.finding(
            format!("the {name} controller is missing, so containers' {name} limits are discarded"),
            format!("boot without cgroup_disable={name} (Raspberry Pi OS: with cgroup_enable={name}); in a container, have it delegated"),
        ))
        .collect()
}
