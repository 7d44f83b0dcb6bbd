//! Finds the socket of the user's own, rootless daemon.

use shoal_node_core_rootless::{Paths, UserDirectories};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub fn find(env: impl Fn(&str) -> Option<String>) -> Option<String> {
    let owner = |path: &Path| path.metadata().ok().map(|found| found.uid());
    let uid = owner(Path::new("/proc/self")).filter(|uid| *uid != 0)?;
    let paths = Paths::of_user(&UserDirectories::find(uid, env, |dir| owner(dir) == Some(uid))?);
    // If the only daemon is stopped, the error should name its socket.
    let is_only = || paths.exec_root.exists() && !Paths::of_root().socket.exists();
    (paths.socket.exists() || is_only()).then(|| format!("unix://{}", paths.socket.display()))
}
