//! Finds the external tools that tests use. A missing tool fails the test.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Copy)]
pub enum Tool {
    Buildx,
    Compose,
    Crun,
    Docker,
    /// The library to preload, not the program.
    Faketime,
    Newuidmap,
    Pasta,
    /// An ACME server. `pebble-challtestsrv` is in the same directory.
    Pebble,
    /// An interpreter with docker-py, Testcontainers and gRPC.
    Python,
    Registry,
    Restic,
    Runc,
    /// An S3 server. Only the full tier installs it.
    SeaweedFs,
    Skopeo,
    Sshd,
    Sudo,
}

/// Returns the path of a tool, or panics with its name and how to install it.
///
/// If the tool's variable is set, only that counts. Otherwise the cache of `tests/tools` comes before the system's directories.
#[track_caller]
pub fn require(tool: Tool) -> String {
    match tool.find(env::var_os(tool.names().1)) {
        Ok(path) => path.display().to_string(),
        Err(message) => panic!("{message}"),
    }
}

impl Tool {
    /// The file name, and the variable that overrides the search.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Tool::Buildx => ("docker-buildx", "SHOAL_TEST_BUILDX"),
            Tool::Compose => ("docker-compose", "SHOAL_TEST_COMPOSE"),
            Tool::Crun => ("crun", "SHOAL_TEST_CRUN"),
            Tool::Docker => ("docker", "DOCKER"),
            Tool::Faketime => ("libfaketimeMT.so.1", "SHOAL_TEST_FAKETIME"),
            Tool::Newuidmap => ("newuidmap", "SHOAL_TEST_NEWUIDMAP"),
            Tool::Pasta => ("pasta", "SHOAL_TEST_PASTA"),
            Tool::Pebble => ("pebble", "SHOAL_TEST_PEBBLE"),
            Tool::Python => ("python3", "SHOAL_TEST_PYTHON"),
            Tool::Registry => ("docker-registry", "SHOAL_TEST_REGISTRY"),
            Tool::Restic => ("restic", "SHOAL_TEST_RESTIC"),
            Tool::SeaweedFs => ("weed", "SHOAL_TEST_SEAWEEDFS"),
            Tool::Runc => ("runc", "SHOAL_TEST_RUNC"),
            Tool::Sshd => ("sshd", "SHOAL_TEST_SSHD"),
            Tool::Sudo => ("sudo", "SHOAL_TEST_SUDO"),
            Tool::Skopeo => ("skopeo", "SHOAL_TEST_SKOPEO"),
        }
    }

    fn find(self, configured: Option<OsString>) -> Result<PathBuf, String> {
        let (name, variable) = self.names();
        let (found, reason) = match configured {
            Some(value) => (
                first_file(search_path().into_iter().chain(env::current_dir()), &value),
                format!("{variable} is {value:?}, which is not a file"),
            ),
            None => (first_file(self.directories(), name), "it is not installed".into()),
        };
        found.ok_or_else(|| {
            format!(
                "could not find {name}, which this test needs: {reason}. \
                 Install it with `tests/run tools`, or set {variable} to its path"
            )
        })
    }

    fn directories(self) -> Vec<PathBuf> {
        let home = env::home_dir().unwrap_or_default();
        let caches = env::var_os("XDG_CACHE_HOME").map_or(home.join(".cache"), PathBuf::from);
        let cache = env::var_os("SHOAL_CACHE").map_or(caches.join("shoal"), PathBuf::from);
        let tools = cache.join("tools");
        let plugin_directories = |name: &str| {
            vec![
                tools.join(name).join("usr/libexec/docker/cli-plugins"),
                home.join(".docker/cli-plugins"),
                "/usr/libexec/docker/cli-plugins".into(),
                "/usr/lib/docker/cli-plugins".into(),
            ]
        };
        let mut directories = match self {
            Tool::Buildx => plugin_directories("buildx"),
            Tool::Compose => plugin_directories("compose"),
            Tool::Docker => vec![tools.join("cli/usr/bin")],
            Tool::Faketime => vec![format!("/usr/lib/{}-linux-gnu/faketime", env::consts::ARCH).into()],
            Tool::Pebble => vec![tools.join("pebble/usr/bin")],
            Tool::Python => vec![tools.join("venv/bin")],
            Tool::Registry => vec![tools.join("registry/usr/bin")],
            Tool::Restic => vec![tools.join("restic/usr/bin")],
            Tool::Sshd => vec![tools.join("sshd/usr/sbin")],
            Tool::Sudo => vec![tools.join("sudo/usr/bin")],
            Tool::SeaweedFs => vec![tools.join("seaweedfs/bin")],
            Tool::Crun | Tool::Newuidmap | Tool::Pasta | Tool::Runc | Tool::Skopeo => {
                vec!["/usr/sbin".into(), "/usr/bin".into()]
            }
        };
        directories.extend(search_path());
        directories
    }
}

fn search_path() -> Vec<PathBuf> {
    env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect()
}

fn first_file(directories: impl IntoIterator<Item = PathBuf>, name: impl AsRef<Path>) -> Option<PathBuf> {
    let mut paths = directories.into_iter().map(|directory| directory.join(&name));
    paths.find(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_holds_a_path_or_a_program_name() {
        assert_eq!(Tool::Docker.find(Some("/bin/sh".into())), Ok("/bin/sh".into()));
        assert!(Tool::Docker.find(Some("sh".into())).unwrap().ends_with("bin/sh"));
    }

    #[test]
    fn a_variable_without_a_file_hides_the_tool() {
        for value in ["", "/", "/no/such/file"] {
            let message = Tool::Buildx.find(Some(value.into())).unwrap_err();
            for part in ["docker-buildx", "SHOAL_TEST_BUILDX", "tests/run tools"] {
                assert!(message.contains(part), "{message}");
            }
        }
    }
}
