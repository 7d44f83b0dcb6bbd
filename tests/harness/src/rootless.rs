//! Hosts whose daemon runs as an ordinary user. The script `as-user` stands in for the login.

use crate::{Host, Tool, cgroups, require, run_ok};
use std::ffi::{OsStr, OsString};
use std::os::unix::fs::{DirBuilderExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

const AS_USER: &str = include_str!("../as-user");

/// Whether `SHOAL_TEST_ROOTLESS` is set, which runs any suite against rootless daemons.
pub fn all_hosts_are_rootless() -> bool {
    std::env::var_os("SHOAL_TEST_ROOTLESS").is_some()
}

impl Host {
    /// Makes the daemon run as the user `tester`, with 65,536 subordinate ids and a delegated cgroup. Call it before the first start.
    ///
    /// The user's home is [`Host::dir`]. Files in its `etc` cover those in `/etc`, and `xdg` is the runtime directory.
    pub fn make_rootless(&mut self) {
        require(Tool::Pasta);
        require(Tool::Newuidmap);
        // Ids differ between hosts, so that a test notices one that is copied without translation.
        let number = u32::from(self.number);
        let (id, first) = (20_000 + number, 1_000_000 + 100_000 * number);
        let home = self.dir();
        let user = format!("tester:x:{id}:{id}::{}:/bin/sh", home.display());
        let files = [
            ("passwd", format!("root:x:0:0::/root:/bin/sh\n{user}\n")),
            ("group", format!("root:x:0:\ntester:x:{id}:\n")),
            ("subuid", format!("tester:{first}:65536\n")),
            ("subgid", format!("tester:{first}:65536\n")),
        ];
        let create = || {
            std::fs::create_dir_all(home.join("etc"))?;
            for (name, text) in files {
                std::fs::write(home.join("etc").join(name), text)?;
            }
            std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(home.join("xdg"))?;
            chown(home.join("xdg"), Some(id), Some(id))?;
            chown(home, Some(id), Some(id))
        };
        create().unwrap_or_else(|e| panic!("could not create the home {}: {e}", home.display()));
    }

    pub fn is_rootless(&self) -> bool {
        self.dir().join("etc/subuid").exists()
    }

    /// A command that runs as the same user as the daemon.
    pub fn user_command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.command("setpriv");
        command.args(["--reuid=0", "--"]).args(self.login()).arg(program);
        command
    }

    /// A command that runs in the network namespace with the engine's bridges and firewall.
    pub fn engine_command(&self, program: impl AsRef<OsStr>) -> Command {
        let (Some(pid), Ok(netns)) = (
            self.daemon_pid(),
            self.dir().join("run/rootless/netns").read_link(),
        ) else {
            return self.command(program);
        };
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/proc/{pid}/root{}", netns.display()))
            .arg("--")
            .arg(program);
        command
    }

    /// The directory in which the daemon looks for the sockets of plugins.
    pub fn plugin_sockets(&self) -> PathBuf {
        match self.is_rootless() {
            true => self.dir().join("xdg/docker/plugins"),
            false => "/run/docker/plugins".into(),
        }
    }

    /// The existing cgroups with this name at the top of the daemon's hierarchies.
    pub fn cgroups_named(&self, name: &str) -> Vec<PathBuf> {
        let mut groups = cgroups::top_level(name);
        groups.extend(self.user_cgroups().iter().map(|group| group.join(name)));
        groups.retain(|group| group.is_dir());
        groups
    }

    /// The prefix that runs a command as the daemon's user. It is empty for root.
    pub(crate) fn login(&self) -> Vec<OsString> {
        if !self.is_rootless() {
            return Vec::new();
        }
        let daemon = self.daemon_program();
        let exposed = self.exposed.iter().map(AsRef::as_ref).chain(daemon.parent());
        let mut words: Vec<OsString> = ["bash", "-c", AS_USER, "as-user"].map(Into::into).into();
        words.push(self.dir().into());
        words.push((&self.netns).into());
        words.push(std::env::join_paths(exposed).expect("directories without colons"));
        words
    }

    /// Takes a controller away from the user of a host that has crashed. Only cgroup v1 has a tree for each.
    pub fn withhold_controller(&self, name: &str) {
        let group = Path::new(cgroups::ROOT).join(name).join(&self.netns);
        assert!(
            group.is_dir(),
            "this test needs the {name} controller on cgroup v1"
        );
        run_ok(Command::new("chown").args(["-R", "0:0"]).arg(group));
    }

    /// The cgroup that is delegated to the user, in each hierarchy.
    pub fn user_cgroups(&self) -> Vec<PathBuf> {
        let mut groups = cgroups::top_level(&self.netns);
        groups.retain(|group| group.is_dir());
        groups
    }
}
