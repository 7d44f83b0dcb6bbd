//! Finds out, without starting a container, that its image lacks its user, or a program that can be executed.

use super::Source;
use super::executable::{self, Need};
use super::prepare::{Preparer, open_layers};
use super::requests::DEFAULT_PATH;
use crate::error::{Result, invalid, rejected};
use crate::runtimes;
use crate::state::Record;
use shoal_api_types::mount::MountType;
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
        let source = Source::Layers(layers);
        let user = match (source.text("/etc/passwd"), source.text("/etc/group")) {
            (Ok(passwd), Ok(group)) => {
                Some(users::resolve(&config.user, &host.group_add, &passwd, &group).map_err(rejected)?)
            }
            _ => None,
        };
        // Devices and other runtimes may bring programs of their own.
        let is_plain = host.resources.devices.is_empty()
            && host.resources.device_requests.is_empty()
            && matches!(runtimes::find(&self.settings.get(), &host.runtime), Ok(None));
        if is_plain && let Source::Layers(layers) = &source {
            let mounts = |is_tmpfs: bool| {
                let points = record.mounts.iter().map(|mount| &mount.point);
                let points = points.filter(move |point| (point.kind == MountType::Tmpfs) == is_tmpfs);
                points.map(|point| point.destination.as_str())
            };
            let emptied: Vec<&str> = mounts(true).collect();
            let covered: Vec<&str> = mounts(false)
                .chain(supplied.iter().map(String::as_str))
                .chain(PROVIDED)
                .collect();
            let search = config
                .env
                .iter()
                .rev()
                .find_map(|variable| variable.strip_prefix("PATH="));
            let files = Files {
                layers,
                // A runtime may still have its capabilities when it executes the program. An init process has none.
                is_unprivileged: host.init == Some(true) && user.is_some_and(|user| user.uid != 0),
                search: search.unwrap_or(DEFAULT_PATH),
                working_dir: &config.working_dir,
                covered: &covered,
                emptied: &emptied,
            };
            files.check_program(&record.path).map_err(invalid)?;
        }
        Ok(())
    }
}

/// The image's files as a container would find them. Nothing is known of the paths under `covered`.
struct Files<'a> {
    layers: &'a Layers,
    is_unprivileged: bool,
    search: &'a str,
    working_dir: &'a str,
    covered: &'a [&'a str],
    /// The mount points of tmpfs file systems.
    emptied: &'a [&'a str],
}

impl Files<'_> {
    /// The errors begin as those of a start.
    fn check_program(&self, name: &str) -> std::result::Result<(), String> {
        let candidates = self.candidates(name);
        if candidates.is_empty() {
            return Err(match name.contains('/') {
                true => format!("exec: {name:?}: stat {name}: no such file or directory"),
                false => format!("exec: {name:?}: executable file not found in $PATH"),
            });
        }
        let obstacles: Option<Vec<_>> = candidates.iter().map(|path| self.obstacle(path)).collect();
        obstacles.map_or(Ok(()), |all| Err(format!("exec: {name:?}: {}", all[0])))
    }

    /// The paths at which the program may be.
    fn candidates(&self, name: &str) -> Vec<String> {
        let in_directory = |dir: &str| format!("{}/{name}", if dir.is_empty() { "." } else { dir });
        let mut paths = match name.contains('/') {
            true => vec![name.to_owned()],
            false => self.search.split(':').map(in_directory).collect(),
        };
        paths.retain(|path| {
            let path = self.own(path);
            path.is_none_or(|path| {
                !matches!(self.layers.missing(&path), Ok(Some(_)))
                    && self.is_under(self.emptied, &path) != Some(true)
            })
        });
        paths
    }

    /// Why the kernel cannot execute the file.
    fn obstacle(&self, path: &str) -> Option<String> {
        let path = self.own(path)?;
        let (mode, owner) = self.layers.mode_and_owner(&path).ok()??;
        let bits = if self.is_unprivileged && owner == 0 {
            0o011
        } else {
            0o111
        };
        if mode & bits == 0 {
            return Some(format!(
                "permission denied: its mode in the image is {mode:o}; make it executable with `chmod a+rx`"
            ));
        }
        let head = self.layers.read(&path, executable::HEAD_BYTES).ok()??;
        let missing = match executable::need(&head)? {
            Need::Architecture(other) => {
                let error =
                    format!("exec format error: it is a program for {other}, and the node has no emulator");
                return (!executable::may_emulate()).then_some(error);
            }
            Need::Interpreter(path, _) if path.starts_with('/') && self.candidates(path).is_empty() => path,
            Need::Interpreter("/usr/bin/env", name)
                if !name.is_empty()
                    && !name.contains(['-', '=', ' '])
                    && self.candidates(name).is_empty() =>
            {
                name
            }
            Need::Interpreter(..) => return None,
        };
        Some(match missing.ends_with('\r') {
            true => {
                "no such file or directory: the script has Windows line endings; convert them to LF".into()
            }
            false => format!("no such file or directory: the image lacks its interpreter {missing:?}"),
        })
    }

    /// The absolute path, unless a mount may cover it.
    fn own(&self, path: &str) -> Option<String> {
        let path = match path.starts_with('/') {
            true => path.to_owned(),
            false => format!("/{}/{path}", self.working_dir),
        };
        (!self.is_under(self.covered, &path)?).then_some(path)
    }

    /// `None` if the path cannot be resolved.
    fn is_under(&self, mounts: &[&str], path: &str) -> Option<bool> {
        let resolved = self.layers.resolve(path).ok()?;
        let covers = |mount: &&str| {
            let mount = binds::clean(&format!("/{mount}"));
            // A mount point may be reached by a link too.
            within(&binds::clean(path), &mount)
                || self
                    .layers
                    .resolve(&mount)
                    .is_ok_and(|target| within(&resolved, &target))
        };
        Some(mounts.iter().any(covers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};

    #[test]
    fn a_program_is_refused_only_if_no_mount_could_make_it_run() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("usr/bin")).unwrap();
        symlink("usr/bin", root.path().join("bin")).unwrap();
        symlink("/data/app", root.path().join("usr/bin/linked")).unwrap();
        for (name, text) in [
            ("sh", ""),
            ("env", ""),
            ("good", "#!/bin/sh\n"),
            ("crlf", "#!/bin/sh\r\n"),
            ("by-env", "#!/usr/bin/env sh\n"),
            ("no-bash", "#!/usr/bin/env bash\n"),
            ("in-opt", "#!/opt/python\n"),
        ] {
            let path = root.path().join("usr/bin").join(name);
            std::fs::write(&path, text).unwrap();
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        std::fs::write(root.path().join("usr/bin/plain"), "#!/bin/sh\n").unwrap();
        std::fs::create_dir(root.path().join("run")).unwrap();
        std::fs::copy(root.path().join("usr/bin/good"), root.path().join("run/app")).unwrap();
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
            ("good", "/other", true),
            ("crlf", "/other", false),
            ("crlf", "/usr/bin/crlf", true),
            ("/usr/bin/crlf", "/bin/crlf", true),
            ("plain", "/other", false),
            ("plain", "/usr/bin/plain", true),
            ("by-env", "/other", true),
            ("no-bash", "/other", false),
            ("in-opt", "/other", false),
            ("in-opt", "/opt", true),
            ("/run/app", "/other", false),
            ("/run/app", "/run/app", true),
        ] {
            let files = Files {
                layers: &layers,
                is_unprivileged: true,
                search: "/sbin:/bin",
                working_dir: "/usr",
                covered: &[mount],
                emptied: &["/run"],
            };
            let checked = files.check_program(name);
            assert_eq!(checked.is_ok(), passes, "{name} with {mount}");
        }
    }
}
