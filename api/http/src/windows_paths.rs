//! Maps a Windows client's paths to the drives that WSL mounts: `C:\Users\a` becomes `/mnt/c/Users/a`.
//!
//! Requests are mapped on arrival, so the engine, the volume records and backups see only Linux paths.

use shoal_api_types::container::HostConfig;
use shoal_api_types::go::Dict;
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::swarm::ServiceSpec;

/// The folder that holds the drives. Without one, requests are unchanged.
#[derive(Clone, Debug, Default)]
pub struct WindowsDrives(pub Option<String>);

impl WindowsDrives {
    pub(crate) fn map_container(&self, host: &mut HostConfig) {
        host.binds.iter_mut().for_each(|bind| self.map_bind(bind));
        host.mounts.iter_mut().for_each(|mount| self.map_mount(mount));
    }

    pub(crate) fn map_service(&self, spec: &mut ServiceSpec) {
        if let Some(container) = &mut spec.task_template.container_spec {
            container
                .mounts
                .iter_mut()
                .for_each(|mount| self.map_mount(mount));
        }
    }

    /// Maps the folder of a volume with `o=bind`. Other devices, such as NFS's `h:/export`, are not paths.
    pub(crate) fn map_volume(&self, options: &mut Dict<String>) {
        let is_bind = |flags: &String| flags.split(',').any(|flag| matches!(flag, "bind" | "rbind"));
        if options.get("o").is_some_and(is_bind)
            && let Some(path) = options.get("device").and_then(|device| self.linux_path(device))
        {
            options.insert("device".to_owned(), path);
        }
    }

    fn map_mount(&self, mount: &mut Mount) {
        if matches!(mount.kind, MountType::Bind | MountType::Unset)
            && let Some(path) = self.linux_path(&mount.source)
        {
            mount.source = path;
        }
        if let Some(driver) = mount
            .volume_options
            .as_mut()
            .and_then(|o| o.driver_config.as_mut())
        {
            self.map_volume(&mut driver.options);
        }
    }

    /// The source ends at the last `:/`, so `c:/x` remains the volume `c` at `/x`.
    fn map_bind(&self, bind: &mut String) {
        if let Some((source, rest)) = bind.rsplit_once(":/")
            && let Some(path) = self.linux_path(source)
        {
            *bind = format!("{path}:/{rest}");
        }
    }

    /// Accepts `C:\a`, `C:/a`, `\\?\C:\a`, and Git Bash's `/c/a` and `//c/a`.
    fn linux_path(&self, path: &str) -> Option<String> {
        let root = self.0.as_deref()?.trim_end_matches('/');
        let path = path.strip_prefix(r"\\?\").unwrap_or(path).replace('\\', "/");
        let (drive, rest) = match path.starts_with('/') {
            true => path.trim_start_matches('/').split_once('/')?,
            false => path.split_once(":/")?,
        };
        if !matches!(drive.as_bytes(), [letter] if letter.is_ascii_alphabetic()) {
            return None;
        }
        // As on Windows, `..` stops at the drive.
        let mut names = Vec::new();
        for name in rest.split('/') {
            match name {
                "" | "." => {}
                ".." => drop(names.pop()),
                name => names.push(format!("/{name}")),
            }
        }
        Some(format!("{root}/{}{}", drive.to_ascii_lowercase(), names.concat()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BINDS: [(&str, &str); 10] = [
        (r"C:\Users\a b:/x", "/mnt/c/Users/a b:/x"),
        ("d:/data/:/x:ro", "/mnt/d/data:/x:ro"),
        (r"C:\:/x", "/mnt/c:/x"),
        (r"\\?\C:\a:/x", "/mnt/c/a:/x"),
        (r"C:\a\..\..\..\etc:/x", "/mnt/c/etc:/x"),
        ("//c/Users:/x", "/mnt/c/Users:/x"),
        ("c:/x:ro", "c:/x:ro"),
        ("/c/anonymous", "/c/anonymous"),
        ("/mnt/c/a:/x", "/mnt/c/a:/x"),
        ("//var/run/docker.sock:/x", "//var/run/docker.sock:/x"),
    ];

    fn mapped(root: Option<&str>, bind: &str) -> String {
        let mut bind = bind.to_owned();
        WindowsDrives(root.map(str::to_owned)).map_bind(&mut bind);
        bind
    }

    #[test]
    fn only_paths_on_drives_are_mapped_and_only_once() {
        for (given, expected) in BINDS {
            assert_eq!(mapped(Some("/mnt/"), given), expected);
            assert_eq!(mapped(None, given), given);
        }
        shoal_tests_mutate::mutations(&BINDS.map(|(given, _)| given), 2000, |bytes| {
            let once = mapped(Some("/mnt"), &String::from_utf8_lossy(bytes));
            assert_eq!(mapped(Some("/mnt"), &once), once);
        });
    }
}
