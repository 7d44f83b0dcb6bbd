//! `:z` and `:Z`, and the paths that they must not change.

use crate::binds;
use shoal_api_types::container::Config;
use shoal_api_types::labels::SELINUX_RELABEL;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Their subdirectories may belong to an application.
const SYSTEM_DIRECTORIES: &str = "/etc /etc/pki/tls/certs /etc/pki/tls/private /etc/ssl/certs /etc/ssl/private /home /media /mnt /opt \
    /root /run/lock /run/user /srv /tmp /usr/local/etc /usr/local/share /usr/local/src /usr/share /usr/src /var/cache /var/home /var/lib \
    /var/log /var/spool /var/tmp /dev/shm";
/// The host needs the label of everything in them.
const SYSTEM_TREES: &str = "/bin /boot /dev /lib /lib64 /proc /sbin /sys /usr/bin /usr/lib /usr/lib64 /usr/libexec /usr/sbin \
    /usr/local/bin /usr/local/sbin /usr/share/zoneinfo /etc/fstab /etc/group /etc/gshadow /etc/hosts /etc/localtime /etc/machine-id \
    /etc/pam.d /etc/passwd /etc/resolv.conf /etc/security /etc/selinux /etc/shadow /etc/shoal /etc/ssh /etc/sudoers /etc/sudoers.d \
    /etc/systemd /run/dbus /run/docker.sock /run/systemd /var/lib/selinux /var/log/audit /var/log/journal";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// `z`: for all containers.
    Shared,
    /// `Z`: for containers with one level.
    Private,
}

impl Sharing {
    /// `mode` is a bind's options, such as `ro,Z`.
    pub fn of_mode(mode: &str) -> Option<Sharing> {
        mode.split(',').find_map(|word| match word {
            "z" => Some(Sharing::Shared),
            "Z" => Some(Sharing::Private),
            _ => None,
        })
    }
}

/// The modes that a task's label gives to its binds, by destination. A service's mounts have no field for them.
pub fn relabelled_binds(config: &Config) -> Result<BTreeMap<String, String>, String> {
    let items = config
        .labels
        .get(SELINUX_RELABEL)
        .into_iter()
        .flat_map(|list| list.split(','));
    items
        .map(|item| match item.trim().rsplit_once(':') {
            Some((target, mode @ ("z" | "Z"))) if target.starts_with('/') => Ok((binds::clean(target), mode.to_owned())),
            _ => Err(format!("invalid label {SELINUX_RELABEL}: {item:?} should be a path in the container followed by :z or :Z")),
        })
        .collect()
}

/// The directories of this host that keep their labels, with symbolic links resolved.
#[derive(Debug, Default)]
pub struct Protected {
    pub data_root: PathBuf,
    pub exec_root: PathBuf,
    pub homes: Vec<PathBuf>,
}

impl Protected {
    /// The homes of root and of people in `/etc/passwd`. That of a system account is usually an application's data.
    pub fn homes_in(passwd: &str) -> impl Iterator<Item = &Path> {
        passwd
            .lines()
            .filter_map(|line| match Vec::from_iter(line.split(':'))[..] {
                [_, _, uid, _, _, home, shell]
                    if !shell.ends_with("nologin") && !shell.ends_with("false") =>
                {
                    matches!(uid.parse::<u32>(), Ok(0 | 1000..)).then(|| Path::new(home))
                }
                _ => None,
            })
    }

    /// Why `path` must not be relabelled, if so. It is absolute and has no `..`.
    pub fn refusal(&self, path: &Path) -> Option<&'static str> {
        let overlaps = |other: &Path| other.starts_with(path) || path.starts_with(other);
        let is_child = |of: &str| path.parent() == Some(Path::new(of));
        let paths = |list: &'static str| list.split(' ').map(Path::new);
        let in_volumes = path.strip_prefix(self.data_root.join("volumes"));
        if in_volumes.is_ok_and(|rest| rest.iter().nth(1).is_some_and(|name| name == "_data")) {
            None
        } else if paths(SYSTEM_DIRECTORIES).any(|system| system.starts_with(path))
            || paths(SYSTEM_TREES).any(overlaps) && !path.starts_with("/dev/shm")
            || is_child("/run/user")
        {
            Some("it is a system directory or file")
        } else if self.homes.iter().any(|home| overlaps(&home.join(".ssh")))
            || is_child("/home")
            || is_child("/var/home")
        {
            Some("logins depend on the labels of a home directory")
        } else if overlaps(&self.data_root) || overlaps(&self.exec_root) {
            Some("it holds the daemon's own files")
        } else {
            None
        }
    }
}
