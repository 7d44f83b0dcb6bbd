//! Creates or joins the user and mount namespaces. Both need a process with a single thread.

use crate::login::ThisHost;
use crate::processes::{self, HOLDER, Idle, SHIM};
use crate::run_dir::{RunDir, create_private, name_for};
use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, setns, unshare};
use rustix::mount::{MountPropagationFlags, mount_bind, mount_change};
use shoal_node_core_host::subids::{Extent, IdMap};
use shoal_node_core_rootless::user_namespace_refused;
use shoal_node_os::file;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Joins the namespaces of an earlier daemon, through its holder or else any shim. False if none of them runs.
pub fn join(run: &RunDir) -> Result<bool> {
    let saved = fs::read_to_string(run.mount_namespace()).unwrap_or_default();
    let (Ok(inode), Ok(netns)) = (saved.parse::<u64>(), run.netns_link().read_link()) else {
        return Ok(false);
    };
    let mut members = processes::named(HOLDER, inode).chain(processes::named(SHIM, inode));
    let found = members.find_map(|process| {
        let open = |name| File::open(process.dir.join(name)).ok();
        let (user, mounts) = (open("ns/user")?, open("ns/mnt")?);
        // Inode numbers are reused, but only our namespace has this mount.
        let marker = process
            .dir
            .join("root")
            .join(netns.strip_prefix("/").ok()?)
            .metadata()
            .ok()?;
        let found = mounts.metadata().ok()?;
        (found.ino() == inode && marker.dev() == found.dev()).then_some((user, mounts))
    });
    let Some((user, mounts)) = found else {
        return Ok(false);
    };
    let directory = std::env::current_dir();
    setns(user, CloneFlags::CLONE_NEWUSER)
        .and_then(|()| setns(mounts, CloneFlags::CLONE_NEWNS))
        .context("could not join the namespaces of the running containers")?;
    // Options may have relative paths. After `su`, the directory may be another user's.
    let _ = directory.and_then(std::env::set_current_dir);
    Ok(true)
}

pub fn create(ids: &IdMap) -> Result<()> {
    let refused = || user_namespace_refused(&std::env::current_exe().unwrap_or_default(), &ThisHost);
    // newuidmap has to run outside the namespace, so a child creates that.
    let mut command = Command::new(Idle::PROGRAM);
    // SAFETY: the closure makes one system call and does not allocate.
    unsafe { command.pre_exec(|| Ok(unshare(CloneFlags::CLONE_NEWUSER)?)) };
    let child = Idle::start(&mut command).with_context(refused)?;
    map("newuidmap", child.pid(), &ids.uids)?;
    map("newgidmap", child.pid(), &ids.gids)?;
    let enter = || -> std::io::Result<()> {
        setns(
            File::open(format!("/proc/{}/ns/user", child.pid()))?,
            CloneFlags::CLONE_NEWUSER,
        )?;
        // The kernel turns shared mounts into slaves here, so the host's later mounts arrive. Shared binds need shared sources.
        unshare(CloneFlags::CLONE_NEWNS)?;
        Ok(mount_change(
            "/",
            MountPropagationFlags::SHARED | MountPropagationFlags::REC,
        )?)
    };
    enter().with_context(refused)
}

fn map(program: &str, pid: u32, extents: &[Extent]) -> Result<()> {
    let numbers = extents
        .iter()
        .flat_map(|extent| [extent.inside, extent.outside, extent.size]);
    let output = Command::new(program)
        .arg(pid.to_string())
        .args(numbers.map(|number| number.to_string()))
        .output();
    let output = output.with_context(|| format!("could not run {program}"))?;
    ensure!(
        output.status.success(),
        "could not map the subordinate ids ({}): check /etc/subuid and /etc/subgid, that {program} is setuid root, \
         and that shoald runs with the user's primary group and without NoNewPrivileges=",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

/// Debian's AppArmor profile lets pasta open namespaces only in this directory. The name also identifies the node's holder and
/// pasta, so it includes the host's network: the paths of a nested host may be the same.
pub fn network_file(runtime: &Path, exec_root: &Path) -> Result<PathBuf> {
    let (name, host) = (
        name_for(&exec_root.canonicalize()?),
        fs::metadata("/proc/self/ns/net")?.ino(),
    );
    Ok(create_private(&runtime.join("netns"))?.join(format!("{name}-{host}")))
}

/// Creates the engine's network namespace on the file `netns`, and saves what [`join`] needs.
pub fn create_network(run: &RunDir, netns: &Path) -> std::io::Result<()> {
    File::create(netns)?;
    let create = || -> std::io::Result<()> {
        unshare(CloneFlags::CLONE_NEWNET)?;
        Ok(mount_bind("/proc/thread-self/ns/net", netns)?)
    };
    std::thread::scope(|scope| scope.spawn(create).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    let _ = fs::remove_file(run.netns_link());
    std::os::unix::fs::symlink(netns, run.netns_link())?;
    file::replace_unsynced(
        &run.mount_namespace(),
        mount_inode()?.to_string().as_bytes(),
        0o600,
    )
}

pub fn mount_inode() -> std::io::Result<u64> {
    Ok(fs::metadata("/proc/self/ns/mnt")?.ino())
}
