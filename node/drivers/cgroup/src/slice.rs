//! Names of systemd slices, and where their cgroups are (systemd.slice(5)).

use std::sync::LazyLock;

use crate::error::{Error, Result};

const SUFFIX: &str = ".slice";
/// A unit name has at most 255 bytes, and that of a scope contains its slice's.
const NAME_BYTES_MAX: usize = 200;
/// systemd puts `_` before a name that could be taken for a file of one of these.
const RESERVED: [&str; 9] = [
    "cgroup", "cpu", "cpuacct", "cpuset", "io", "blkio", "memory", "devices", "pids",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slice {
    /// The name without `.slice`.
    stem: String,
}

impl Slice {
    pub fn system() -> Slice {
        Slice {
            stem: "system".into(),
        }
    }

    /// The slice that a cgroup parent means: `a-b.slice`, `/a-b.slice` or its path `/a.slice/a-b.slice`. `None` for any
    /// other path.
    pub fn of_parent(parent: &str) -> Result<Option<Slice>> {
        let path = parent.trim_matches('/');
        let name = path.rsplit('/').next().unwrap_or(path);
        let Some(stem) = name.strip_suffix(SUFFIX) else {
            return Ok(None);
        };
        let allowed = |c: char| c.is_ascii_alphanumeric() || ":_.\\".contains(c);
        let valid_part = |part: &str| !part.is_empty() && part.chars().all(allowed);
        let valid = name.len() <= NAME_BYTES_MAX && (stem == "-" || stem.split('-').all(valid_part));
        let slice = Slice { stem: stem.into() };
        match (name == path, valid) {
            (true, true) => Ok(Some(slice)),
            (true, false) => Err(Error::Invalid(format!("invalid slice name: {name}"))),
            (false, _) => Ok((valid && slice.path().trim_start_matches('/') == path).then_some(slice)),
        }
    }

    pub fn name(&self) -> String {
        format!("{}{SUFFIX}", self.stem)
    }

    /// The cgroup from systemd's root slice: each dash begins a level. Empty for the root slice.
    pub fn path(&self) -> String {
        if self.stem == "-" {
            return String::new();
        }
        let ends = self.stem.match_indices('-').map(|(at, _)| at);
        let level = |end: usize| {
            let stem = &self.stem[..end];
            let escaped =
                stem.starts_with(['_', '.']) || stem.starts_with("cgroup.") || RESERVED.contains(&stem);
            format!("/{}{stem}{SUFFIX}", if escaped { "_" } else { "" })
        };
        ends.chain([self.stem.len()]).map(level).collect()
    }

    /// The name of `owner`'s scope in this slice. Unit names are unique on a host, so it contains the slice's name.
    pub fn scope_name(&self, owner: &str) -> String {
        match *self == Slice::system() {
            true => format!("{owner}.scope"),
            false => format!("{owner}-{}.scope", self.stem),
        }
    }

    /// The scope's cgroup from the root of the tree.
    pub fn scope_path(&self, owner: &str) -> String {
        static INIT_CGROUPS: LazyLock<String> =
            LazyLock::new(|| std::fs::read_to_string("/proc/1/cgroup").unwrap_or_default());
        self.scope_path_below(systemd_root(&INIT_CGROUPS), owner)
    }

    fn scope_path_below(&self, root: &str, owner: &str) -> String {
        format!("{root}{}/{}", self.path(), self.scope_name(owner))
    }
}

/// The cgroup of systemd's root slice, which is the parent of process 1's `init.scope`. It is not the tree's root in WSL.
fn systemd_root(init_cgroups: &str) -> &str {
    let paths = init_cgroups.lines().filter_map(|line| line.splitn(3, ':').nth(2));
    let mut roots = paths.filter_map(|path| path.strip_suffix("/init.scope"));
    // A path with `..` is outside this process's cgroup namespace.
    roots.find(|root| !root.starts_with("/..")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(parent: &str) -> Option<String> {
        Slice::of_parent(parent)
            .unwrap()
            .map(|slice| slice.scope_path_below("", "s"))
    }

    #[test]
    fn each_dash_of_a_slice_begins_a_level() {
        for parent in ["my-apps.slice", "/my-apps.slice", "/my.slice/my-apps.slice/"] {
            assert_eq!(scope(parent).unwrap(), "/my.slice/my-apps.slice/s-my-apps.scope");
        }
        assert_eq!(scope("system.slice").unwrap(), "/system.slice/s.scope");
        assert_eq!(scope("-.slice").unwrap(), "/s--.scope");
        assert_eq!(scope("io-a.slice").unwrap(), "/_io.slice/io-a.slice/s-io-a.scope");
    }

    #[test]
    fn scopes_are_below_the_cgroup_in_which_systemd_runs() {
        for (init, root) in [
            ("0::/init.scope\n", ""),
            (
                "0::/wsl-user/distro-12/systemd/init.scope\n",
                "/wsl-user/distro-12/systemd",
            ),
            ("2:cpuset:/\n1:name=systemd:/lxc/a/init.scope\n0::/\n", "/lxc/a"),
            ("0::/../../init.scope\n", ""),
            ("0::/other\n", ""),
        ] {
            let path = Slice::system().scope_path_below(systemd_root(init), "s");
            assert_eq!(path, format!("{root}/system.slice/s.scope"));
        }
    }

    #[test]
    fn other_paths_are_no_slices() {
        for parent in [
            "",
            "/",
            "/docker",
            "/system.slice/jobs",
            "/jobs/a.slice",
            "/jobs/-a.slice",
        ] {
            assert_eq!(scope(parent), None, "{parent}");
        }
    }

    #[test]
    fn invalid_slice_names_are_refused() {
        let long = format!("{}.slice", "a".repeat(300));
        for name in [".slice", "-a.slice", "a-.slice", "a--b.slice", "a b.slice", &long] {
            assert!(Slice::of_parent(name).is_err(), "{name}");
        }
    }
}
