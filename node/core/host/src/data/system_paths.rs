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
    let is_system = in_etc.is_some_and(|name| is_listed(name, IN_ETC)) || TREES.into_iter().any(below);
    DIRECTORIES.contains(&path) || path.ends_with(".sock") || (is_system && !is_application_folder(path))
}

/// Applications keep data in some parts of the system's trees. An unknown folder there counts as data, because that error loses nothing.
fn is_application_folder(path: &str) -> bool {
    const IN_USR: &str = "bin etc games go include lib lib32 lib64 libexec local man nvidia sbin share";
    const IN_SHARE: &str = "X11 alsa ca-certificates dbus-1 dict doc fonts glvnd i18n icons keyrings locale man mime misc nvidia \
        pki terminfo themes vulkan zoneinfo";
    const IN_LIB: &str =
        "cni debug docker dri firmware gcc jvm locale modules node_modules nvidia ssl systemd udev wsl xorg";
    const IN_DOCKERS_ROOT: &str = "aufs btrfs buildkit containerd containers devicemapper engine-id fuse-overlayfs image network \
        overlay overlay2 plugins rootfs runtimes swarm tmp trust vfs volumes zfs";
    let has_prefix = |name: &str, prefixes: [&str; 2]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    match path.split('/').skip(1).collect::<Vec<_>>()[..] {
        ["run", "media", _, ..] => true,
        ["etc", "docker", name, ..] => !name.ends_with(".json") && !is_listed(name, "certs.d plugins"),
        ["usr", "share", name, ..] | ["usr", "local", "share", name, ..] => !is_listed(name, IN_SHARE),
        ["usr", "lib", name, _, ..] => {
            !is_listed(name, IN_LIB) && !name.contains("-linux-") && !has_prefix(name, ["python", "llvm"])
        }
        ["usr", "local", name, ..] | ["usr", name, ..] => {
            !is_listed(name, IN_USR) && !has_prefix(name, ["cuda", "ssl"])
        }
        ["var", "lib", "docker", "volumes", _, folder, ..] => folder != "_data",
        ["var", "lib", "docker", name, ..] => !is_listed(name, IN_DOCKERS_ROOT),
        _ => false,
    }
}

fn is_listed(name: &str, list: &str) -> bool {
    list.split(' ').any(|known| known == name)
}
