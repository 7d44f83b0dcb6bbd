//! Finds out, without starting a container, that its image lacks its user or its program.

use super::Source;
use super::prepare::{Preparer, open_layers};
use super::requests::DEFAULT_PATH;
use crate::error::{Result, invalid, rejected};
use crate::runtimes;
use crate::state::Record;
use shoal_node_core_host::{binds, users};
use shoal_node_drivers_archive::within;
use shoal_node_os::layers::Layers;

/// What every container has besides its mounts.
const PROVIDED: [&str; 4] = ["/dev", "/proc", "/sys", "/sbin/docker-init"];

impl Preparer {
    /// Fails only if a start certainly would. `supplied` are the paths of a task's secrets and configs. Blocks.
    pub fn preflight(&self, record: &Record, supplied: &[String]) -> Result<()> {
        let Ok(layers) = self.roots.of(record).and_then(|rootfs| open_layers(&rootfs)) else {
            return Ok(());
        };
        let (host, config) = (&record.host, &record.config);
        // Devices and other runtimes may bring programs of their own.
        let is_plain = host.resources.devices.is_empty()
            && host.resources.device_requests.is_empty()
            && matches!(runtimes::find(&self.settings.get(), &host.runtime), Ok(None));
        if is_plain {
            let mounts = record.mounts.iter().map(|mount| mount.point.destination.as_str());
            let covered: Vec<&str> = mounts
                .chain(supplied.iter().map(String::as_str))
                .chain(PROVIDED)
                .collect();
            let search = config
                .env
                .iter()
                .rev()
                .find_map(|variable| variable.strip_prefix("PATH="));
            let search = search.unwrap_or(DEFAULT_PATH);
            check_program(&layers, &record.path, search, &config.working_dir, &covered).map_err(invalid)?;
        }
        let source = Source::Layers(layers);
        if let (Ok(passwd), Ok(group)) = (source.text("/etc/passwd"), source.text("/etc/group")) {
            users::resolve(&config.user, &host.group_add, &passwd, &group).map_err(rejected)?;
        }
        Ok(())
    }
}

/// The errors are those of a start. Nothing is known of the paths under `covered`.
fn check_program(
    layers: &Layers,
    name: &str,
    search: &str,
    working_dir: &str,
    covered: &[&str],
) -> std::result::Result<(), String> {
    let absolute = |path: &str| match path.starts_with('/') {
        true => path.to_owned(),
        false => format!("/{working_dir}/{path}"),
    };
    let is_absent = |path: &str| {
        let path = absolute(path);
        let Some(resolved) = resolve_missing(layers, &path) else {
            return false;
        };
        !covered.iter().any(|mount| {
            let mount = binds::clean(&format!("/{mount}"));
            // A mount point may be reached by a link too. Only a missing path can be resolved.
            let inside = resolve_missing(layers, &format!("{mount}/\n"));
            let target = inside.as_deref().and_then(|inside| inside.strip_suffix("/\n"));
            within(&binds::clean(&path), &mount) || target.is_some_and(|target| within(&resolved, target))
        })
    };
    let in_directory = |dir: &str| format!("{}/{name}", if dir.is_empty() { "." } else { dir });
    match name.contains('/') {
        true if is_absent(name) => Err(format!("exec: {name:?}: stat {name}: no such file or directory")),
        false if search.split(':').all(|dir| is_absent(&in_directory(dir))) => {
            Err(format!("exec: {name:?}: executable file not found in $PATH"))
        }
        _ => Ok(()),
    }
}

/// Where the path leads by the image's links, if nothing is there.
fn resolve_missing(layers: &Layers, path: &str) -> Option<String> {
    let missing = layers.missing(path).ok()??;
    let names = missing.parents.iter().map(|(name, _)| name).chain(&missing.names);
    Some(names.fold(String::new(), |path, name| {
        path + "/" + &String::from_utf8_lossy(name)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_program_is_missing_only_if_no_mount_could_have_it() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("usr/bin")).unwrap();
        std::fs::write(root.path().join("usr/bin/sh"), "").unwrap();
        symlink("usr/bin", root.path().join("bin")).unwrap();
        symlink("/data/app", root.path().join("usr/bin/linked")).unwrap();
        let layers = Layers::open([root.path()]).unwrap();
        for (name, mount, passes) in [
            ("sh", "/other", true),
            ("./bin/sh", "/other", true),
            ("typo", "/other", false),
            ("/typo", "/other", false),
            ("./typo", "/other", false),
            ("./run.sh", "/usr/run.sh", true),
            ("linked", "/other", false),
            ("linked", "/data", true),
            ("/usr/bin/tool", "/bin/tool", true),
            ("tool", "/usr/bin/", true),
        ] {
            let checked = check_program(&layers, name, "/sbin:/bin", "/usr", &[mount]);
            assert_eq!(checked.is_ok(), passes, "{name} with {mount}");
        }
    }
}
