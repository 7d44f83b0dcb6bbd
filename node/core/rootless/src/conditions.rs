//! The conditions for running a daemon without root, and the fix for each.

use crate::host::{Host, User};
use crate::{cgroups, ids};
use std::fmt;
use std::path::Path;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub cause: String,
    pub fix: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.cause, self.fix)
    }
}

fn problem(cause: impl Into<String>, fix: impl Into<String>) -> Problem {
    Problem {
        cause: cause.into(),
        fix: fix.into(),
    }
}

/// Lists every unmet condition. `runtime` is the user's runtime directory; `cgroup_parent` is the daemon's option, or empty.
pub fn check(user: &User, runtime: &Path, cgroup_parent: &str, host: &dyn Host) -> Vec<Problem> {
    let mut found = Vec::new();
    for (setting, value) in [
        ("user.max_user_namespaces", 16384),
        ("kernel.unprivileged_userns_clone", 1),
    ] {
        if sysctl(setting, host) == "0" {
            found.push(problem(
                "user namespaces are disabled",
                format!("run `sudo sysctl {setting}={value}`, and add the setting to /etc/sysctl.d"),
            ));
        }
    }
    if !host.has_program("newuidmap") || !host.has_program("newgidmap") {
        found.push(problem(
            "newuidmap or newgidmap is not installed",
            "run `sudo apt install uidmap` or `sudo dnf install shadow-utils`",
        ));
    }
    let map = ids::of_user(user, host);
    for (kind, map) in [("subuid", map.uids), ("subgid", map.gids)] {
        if map.len() == 1 {
            let range = ids::free_range(&host.text(format!("/etc/{kind}")));
            found.push(problem(
                format!("user {} has no subordinate ids in /etc/{kind}", user.name),
                format!("run `sudo usermod --add-{kind}s {range} {}`", user.name),
            ));
        }
    }
    if !host.has_program("pasta") {
        found.push(problem(
            "pasta is not installed",
            "run `sudo apt install passt` or `sudo dnf install passt`; on Ubuntu 22.04, which lacks it, install Debian 12's package",
        ));
    }
    if !host.is_writable(Path::new("/dev/net/tun")) {
        found.push(problem(
            "/dev/net/tun is missing or not writable",
            "run `sudo modprobe tun` and `sudo chmod 666 /dev/net/tun`",
        ));
    }
    if cgroups::find(user.uid, runtime, cgroup_parent, host).is_none() {
        found.push(no_cgroup(user, cgroup_parent, host));
    }
    found
}

fn no_cgroup(User { name, uid, .. }: &User, parent: &str, host: &dyn Host) -> Problem {
    let (cause, group) = match parent.trim_matches('/') {
        "" => (
            format!("no cgroup is delegated to user {name}"),
            cgroups::v1_default(*uid),
        ),
        group => (
            format!("the cgroup parent {parent} is not delegated to user {name}"),
            group.to_owned(),
        ),
    };
    let root = cgroups::ROOT;
    let fix = if !cgroups::is_v2(host) {
        format!(
            "boot with cgroup v2 and systemd, or after each boot run \
             `sudo install -d -o {name} {root}/{{freezer,memory,cpu,cpuacct,pids,blkio}}/{group}`"
        )
    } else if !parent.is_empty() {
        "remove the option, or start shoald inside that cgroup as its owner".to_owned()
    } else if host.has_program("loginctl") {
        format!(
            "install dbus-user-session and libpam-systemd, run `sudo loginctl enable-linger {name}`, \
             and log in again by ssh or on the console"
        )
    } else {
        format!(
            "run `sudo mkdir {root}/{group} && sudo chown -R {name} {root}/{group} && \
             echo $$ | sudo tee {root}/{group}/cgroup.procs` in the shell that starts shoald"
        )
    };
    problem(cause, fix)
}

/// Explains a refusal that [`check`] cannot foresee. `program` is the daemon's path.
pub fn user_namespace_refused(program: &Path, host: &dyn Host) -> Problem {
    match sysctl("kernel.apparmor_restrict_unprivileged_userns", host).as_str() {
        "1" => problem(
            "AppArmor restricts user namespaces",
            format!(
                "run the package's `shoald-rootless` instead. Without the package, and if root does not run this program, \
                 write `abi <abi/4.0>, profile shoald {} flags=(unconfined) {{ userns, }}` to /etc/apparmor.d/shoald, \
                 and run `sudo systemctl reload apparmor`",
                program.display()
            ),
        ),
        _ => problem(
            "this process may not create or use a user namespace",
            "run shoald outside containers, chroots and units with RestrictNamespaces=",
        ),
    }
}

fn sysctl(name: &str, host: &dyn Host) -> String {
    host.text(format!("/proc/sys/{}", name.replace('.', "/")))
}
