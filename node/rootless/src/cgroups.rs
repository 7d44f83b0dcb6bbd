//! Gets a delegated cgroup, and mounts it over `/sys/fs/cgroup`, so that the engine and the shims take it for the whole tree.

use crate::login::Login;
use crate::processes::Idle;
use anyhow::{Context, Result};
use rustix::fs::CWD;
use rustix::mount::{MountFlags, MoveMountFlags, OpenTreeFlags, mount, mount_bind, move_mount, open_tree};
use shoal_node_core_rootless::cgroups::{LEAF, ROOT};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

/// Set for the daemon that `systemd-run` executes, to rule out a loop.
const MOVED: &str = "SHOAL_IN_USER_SCOPE";
/// The previous scope keeps its name for a moment after its last process has exited.
const ATTEMPTS: u32 = 20;
const RETRY_DELAY: Duration = Duration::from_millis(100);
const SCOPE_FAILED: &str = "could not get a delegated cgroup from `systemd-run --user --scope` (install dbus-user-session, and log in again)";

/// Executes the daemon again below the user's systemd, unless it is there. A login's cgroup belongs to root, and no process can
/// be moved out of it. `scope` is the name of the containers' scope.
pub fn leave_login(login: &Login, scope: &str) -> Result<()> {
    if is_below_manager(login) || std::env::var_os(MOVED).is_some() {
        return Ok(());
    }
    // A trial first: after the exec, a failure could not be explained.
    Idle::start(systemd_run(login).arg(Idle::PROGRAM)).context(SCOPE_FAILED)?;
    let error = systemd_run(login)
        .args([
            "--description=Shoal daemon",
            &format!("--property=After={scope}.scope"),
            "--",
        ])
        .arg(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .env(MOVED, "1")
        .exec();
    Err(error).context(SCOPE_FAILED)
}

/// Starts the containers' scope, or finds it if processes of an earlier daemon keep it alive. `slice` may be empty.
pub fn start_scope(login: &Login, name: &str, slice: &str) -> Result<(PathBuf, Option<Idle>)> {
    let mut command = systemd_run(login);
    command.args([
        "--description=Shoal containers",
        "--property=Delegate=yes",
        &format!("--unit={name}.scope"),
    ]);
    command.args((!slice.is_empty()).then(|| format!("--slice={slice}")));
    // Units stop in reverse order, so the daemon stops its containers before systemd signals them.
    let own = group_of("self").unwrap_or_default();
    let own = own
        .rsplit('/')
        .find(|unit| unit.ends_with(".service") && !unit.starts_with("user@"));
    for unit in ["shoald.service", "shoal-shutdown.service"]
        .into_iter()
        .chain(own)
    {
        command.arg(format!("--property=Before={unit}"));
    }
    command.arg(Idle::PROGRAM);
    let mut attempt = 1;
    loop {
        let error = match Idle::start(&mut command) {
            Ok(idle) => {
                let group = group_of(&idle.pid().to_string()).context(SCOPE_FAILED)?;
                return Ok((format!("{ROOT}{group}").into(), Some(idle)));
            }
            Err(error) => error,
        };
        if let Some(dir) = populated_scope(login, name) {
            return Ok((dir, None));
        }
        if attempt == ATTEMPTS {
            return Err(error.context(SCOPE_FAILED));
        }
        attempt += 1;
        std::thread::sleep(RETRY_DELAY);
    }
}

fn populated_scope(login: &Login, name: &str) -> Option<PathBuf> {
    let shown = Command::new("systemctl")
        .args([
            "--user",
            "show",
            "--value",
            "--property=ControlGroup",
            &format!("{name}.scope"),
        ])
        .env("XDG_RUNTIME_DIR", &login.directories.runtime)
        .env_remove("NOTIFY_SOCKET")
        .output();
    let group = String::from_utf8(shown.ok()?.stdout)
        .ok()
        .filter(|group| group.contains(name))?;
    let dir = PathBuf::from(format!("{ROOT}{}", group.trim()));
    fs::read_to_string(dir.join("cgroup.events"))
        .ok()?
        .contains("populated 1")
        .then_some(dir)
}

fn systemd_run(login: &Login) -> Command {
    let mut command = Command::new("systemd-run");
    command.args([
        "--user",
        "--scope",
        "--quiet",
        "--collect",
        "--property=TasksMax=infinity",
    ]);
    command.env("XDG_RUNTIME_DIR", &login.directories.runtime);
    command
}

fn group_of(process: &str) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/{process}/cgroup")).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix("0::"))
        .map(str::to_owned)
}

fn is_below_manager(login: &Login) -> bool {
    group_of("self").is_some_and(|group| group.contains(&format!("/user@{}.service/", login.user.uid)))
}

pub fn mount_v2(dir: &Path) -> io::Result<()> {
    Ok(mount_bind(dir, ROOT)?)
}

/// Hierarchies that are not listed disappear, so the engine knows that it lacks their controllers.
pub fn mount_v1(trees: &[(String, PathBuf)]) -> io::Result<()> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    let opened: Vec<_> = trees
        .iter()
        .map(|(name, dir)| (name, open_tree(CWD, dir, flags)))
        .collect();
    mount(
        "tmpfs",
        ROOT,
        "tmpfs",
        MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC,
        Some(c"mode=755"),
    )?;
    for (name, tree) in opened {
        let target = Path::new(ROOT).join(name);
        fs::create_dir(&target)?;
        move_mount(tree?, "", CWD, &target, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
    }
    Ok(())
}

/// Moves a process into the mounted cgroup v2, where the end of the daemon's unit does not affect it. 0 is the caller.
pub fn adopt(pid: u32) -> Result<()> {
    if rustix::fs::statfs(ROOT)?.f_type as u64 != libc::CGROUP2_SUPER_MAGIC as u64 {
        return Ok(());
    }
    let leaf = Path::new(ROOT).join(LEAF);
    fs::create_dir_all(&leaf)
        .and_then(|()| fs::write(leaf.join("cgroup.procs"), pid.to_string()))
        .context("could not enter the delegated cgroup")
}
