//! The host paths that hold no data.

/// Whether a host path belongs to each node's own system, and so holds no service's data.
pub fn is_system_path(path: &str) -> bool {
    const TREES: [&str; 16] = [
        "/bin",
        "/boot",
        "/dev",
        "/lib",
        "/lib64",
        "/proc",
        "/run",
        "/sbin",
        "/sys",
        "/usr",
        "/var/lock",
        "/var/run",
        "/var/lib/containerd",
        "/var/lib/docker",
        "/var/lib/kubelet",
        "/var/log",
    ];
    /// Applications keep their state in other parts of /etc, as in /etc/letsencrypt.
    const IN_ETC: &str = "ca-certificates cni containerd docker fstab group hostname hosts kubernetes localtime machine-id mtab \
        nsswitch.conf os-release passwd pki resolv.conf shadow ssl systemd timezone";
    const DIRECTORIES: [&str; 7] = [
        "",
        "/etc",
        "/tmp",
        "/tmp/.X11-unix",
        "/var",
        "/var/lib",
        "/var/tmp",
    ];
    let path = path.trim_end_matches('/');
    let below = |tree: &str| {
        path.strip_prefix(tree)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    // Applications keep data in some of these trees.
    let is_data = ["/usr/local/var", "/usr/src"].into_iter().any(below);
    let in_etc = path.strip_prefix("/etc/").and_then(|rest| rest.split('/').next());
    DIRECTORIES.contains(&path)
        || in_etc.is_some_and(|name| IN_ETC.split(' ').any(|known| known == name))
        || path.ends_with(".sock")
        || (TREES.into_iter().any(below) && !is_data)
}
