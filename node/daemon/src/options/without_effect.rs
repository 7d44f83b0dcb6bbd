//! Options of dockerd that have no effect here, and what the daemon does instead.

/// (key, values that ask for what is done anyway, what is done). Nothing has to be said of those values.
const WITHOUT_EFFECT: &[(&str, &[&str], &str)] = &[
    (
        "allow-direct-routing",
        &["false"],
        "containers are reached over published ports only",
    ),
    (
        "allow-nondistributable-artifacts",
        &[],
        "all layers of an image are always pushed",
    ),
    ("api-cors-header", &[], "the API sends no CORS headers"),
    (
        "bridge-accept-fwmark",
        &[],
        "marked packets reach containers only through published ports, like all others",
    ),
    ("containerd", &[], "Shoal does not use containerd"),
    ("containerd-namespace", &[], "Shoal does not use containerd"),
    (
        "containerd-plugin-namespace",
        &[],
        "Shoal does not use containerd",
    ),
    (
        "containerd-plugins-namespace",
        &[],
        "Shoal does not use containerd",
    ),
    ("cpu-rt-period", &["0"], "containers get no real-time scheduling"),
    ("cpu-rt-runtime", &["0"], "containers get no real-time scheduling"),
    ("cri-containerd", &["false"], "Shoal does not use containerd"),
    (
        "deprecated-key-path",
        &[],
        "the daemon does not use a trust key file",
    ),
    (
        "firewall-backend",
        &["nftables"],
        "the daemon always uses nftables",
    ),
    (
        "network-control-plane-mtu",
        &["0", "1500"],
        "nodes use the MTU of their interfaces",
    ),
    (
        "network-diagnostic-port",
        &["0"],
        "use `shoal network doctor` to diagnose networks",
    ),
    (
        "nri-opts",
        &[],
        "NRI plugins need containerd, which Shoal does not use",
    ),
    (
        "resolv-conf",
        &[],
        "the daemon reads DNS servers from the host's /etc/resolv.conf",
    ),
    (
        "storage-driver",
        &["overlay2", "overlayfs"],
        "the daemon always uses overlayfs",
    ),
    (
        "storage-opts",
        &[],
        "only a container's own `--storage-opt size=` limits its size",
    ),
    (
        "swarm-raft-election-tick",
        &["0"],
        "Raft timing adapts to the disk and the network",
    ),
    (
        "swarm-raft-heartbeat-tick",
        &["0"],
        "Raft timing adapts to the disk and the network",
    ),
    ("userland-proxy-path", &[], "the proxy is built into the daemon"),
];

/// The values that change nothing, and what is done.
pub fn done_for(key: &str) -> (&'static [&'static str], &'static str) {
    let known = WITHOUT_EFFECT.iter().find(|(known, ..)| *known == key);
    known.map_or((&[], "it is ignored"), |(_, anyway, done)| (*anyway, *done))
}

/// For the log; None where the value asks for nothing else.
pub fn warning(key: &str, value: &str) -> Option<String> {
    let (anyway, done) = done_for(key);
    let nothing = matches!(value, "" | "[]" | "map[]") || anyway.contains(&value);
    (!nothing).then(|| format!("option {key:?} has no effect here: {done}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{Use, by_key};

    #[test]
    fn only_what_has_no_counterpart_is_told() {
        for (key, ..) in WITHOUT_EFFECT {
            let known = by_key(key).unwrap_or_else(|| panic!("{key} is no option"));
            assert!(known.used == Use::NoMeaning, "{key} works");
        }
        assert_eq!(warning("firewall-backend", "nftables"), None);
        assert_eq!(warning("storage-opts", "[]"), None);
        assert!(warning("firewall-backend", "iptables").is_some_and(|told| told.contains("nftables")));
    }
}
