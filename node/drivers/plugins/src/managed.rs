//! A plugin that the daemon has installed, as its users see it.

use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use rustix::io::Errno;
use shoal_api_types::plugin::same_name;
use shoal_node_os::{descriptor, root};

/// The kernel's limit. It also bounds the recursion over missing directories.
const PATH_BYTES_MAX: usize = 4096;

/// Published by `node/host/plugins`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Managed {
    pub id: String,
    /// With its tag.
    pub name: String,
    pub enabled: bool,
    /// Its service has stopped it for an upgrade, and has yet to enable it again.
    pub upgrading: bool,
    /// In lower case, such as `volumedriver`.
    pub kinds: Vec<String>,
    pub socket: PathBuf,
    pub root: PathBuf,
    /// The propagated mount: its path in the plugin, and on the host.
    pub propagated: Option<(PathBuf, PathBuf)>,
}

impl Managed {
    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.id == name || same_name(&self.name, name)
    }

    pub(crate) fn host_path(&self, path: &Path) -> io::Result<PathBuf> {
        if path.as_os_str().len() > PATH_BYTES_MAX {
            return Err(Errno::NAMETOOLONG.into());
        }
        let propagated = self.propagated.as_ref();
        let below = propagated.and_then(|(inside, host)| Some((host, path.strip_prefix(inside).ok()?)));
        let (base, rest) = below.unwrap_or((&self.root, path));
        resolve(&std::fs::File::open(base)?, rest)
    }
}

/// Follows links as if `base` were `/`. Missing names at the end are kept.
fn resolve(base: &impl AsFd, path: &Path) -> io::Result<PathBuf> {
    match (
        root::open(base, path, OFlags::PATH),
        path.parent(),
        path.file_name(),
    ) {
        (Ok(found), ..) => std::fs::read_link(descriptor::proc_path(&found)),
        // On the host, a dangling link would be followed out of the root.
        (Err(Errno::NOENT), Some(parent), Some(name)) if root::open_itself(base, path).is_err() => {
            Ok(resolve(base, parent)?.join(name))
        }
        (Err(error), ..) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn paths_stay_in_the_root_or_the_propagated_mount() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().canonicalize().unwrap();
        let (root, shared) = (top.join("rootfs"), top.join("shared"));
        std::fs::create_dir_all(root.join("etc")).unwrap();
        std::fs::create_dir_all(shared.join("v")).unwrap();
        symlink("/etc", root.join("link")).unwrap();
        symlink("/missing", root.join("dangling")).unwrap();
        let plugin = Managed {
            root: root.clone(),
            propagated: Some(("/mnt".into(), shared.clone())),
            ..Managed::default()
        };
        let map = |path: &str| plugin.host_path(Path::new(path));
        assert_eq!(map("/mnt/v").unwrap(), shared.join("v"));
        assert_eq!(map("/mnt/new").unwrap(), shared.join("new"));
        assert_eq!(map("/mnt/../..").unwrap(), shared);
        assert_eq!(map("/mntx/a/b").unwrap(), root.join("mntx/a/b"));
        assert_eq!(map("/link/new").unwrap(), root.join("etc/new"));
        assert!(map("/dangling").is_err() && map("/dangling/x").is_err());
    }
}
