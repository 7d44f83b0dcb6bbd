//! The id maps that a data root was written with. Under other maps its files would have the wrong owners.

use anyhow::{Context, Result, ensure};
use shoal_node_core_rootless::ids;
use shoal_node_os::file;
use std::path::Path;

const MAPS: [(&str, &str); 2] = [("uid_map", "/etc/subuid"), ("gid_map", "/etc/subgid")];

pub fn current(name: &str) -> std::io::Result<String> {
    file::read_text(Path::new("/proc/self").join(name))
}

pub fn check(data_root: &Path) -> Result<()> {
    for (name, source) in MAPS {
        let path = data_root.join(name);
        let saved =
            file::read(&path, 1 << 16).with_context(|| format!("could not read {}", path.display()))?;
        let old = ids::parse(&String::from_utf8_lossy(&saved.unwrap_or_default()));
        let new = ids::parse(&current(name)?);
        ensure!(
            ids::keeps_owners(&old, &new),
            "the files in {} belong to the ids {}, but the account and {source} now give {}: \
             restore the former ranges in {source} and add new ones after them, or use another --data-root",
            data_root.display(),
            ids::describe(&old),
            ids::describe(&new),
        );
    }
    Ok(())
}

pub fn save(data_root: &Path) -> Result<()> {
    for (name, _) in MAPS {
        let (path, map) = (data_root.join(name), current(name)?);
        if file::read_text(&path).ok().as_ref() != Some(&map) {
            file::replace(&path, map.as_bytes(), 0o600)
                .with_context(|| format!("could not write {}", path.display()))?;
        }
    }
    Ok(())
}
