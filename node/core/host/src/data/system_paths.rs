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
    let in_etc = path.strip_prefix("/etc/").and_then(|rest| rest.split('/').next());
    DIRECTORIES.contains(&path)
        || in_etc.is_some_and(|name| IN_ETC.split(' ').any(|known| known == name))
        || path.ends_with(".sock")
        || (TREES.into_iter().any(below) && !is_application_folder(path))
}

/// Applications keep data in some parts of the system's trees.
fn is_application_folder(path: &str) -> bool {
    match path.split('/').skip(1).collect::<Vec<_>>()[..] {
        ["usr", "src", ..] | ["run", "media", _, ..] => true,
        ["usr", "share", name, ..] => {
            ["elasticsearch", "hassio", "nginx", "opensearch", "www"].contains(&name)
        }
        ["usr", "local", name, ..] => {
            let is_standard = "bin etc go include lib lib64 libexec man sbin share"
                .split(' ')
                .any(|known| known == name);
            !is_standard && !name.starts_with("cuda") && name != "nvidia"
        }
        ["var", "lib", "docker", "volumes", _, folder, ..] => folder != "_data",
        _ => false,
    }
}
