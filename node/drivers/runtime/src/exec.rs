//! A further process in a running container.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use oci_spec::runtime::Process;
use rustix::fs::{Mode, OFlags};
use rustix::pipe::{PipeFlags, pipe_with};

use crate::channel;
use crate::container::{Child, join_groups, set_size};
use crate::error::{Error, Result, doing};
use crate::process::{NewProcess, Stdio, set_oom_score_adj};
use crate::reaper::{self, Reaper};
use crate::seccomp::Program;
use crate::{console, sys};

/// What an exec is made from.
pub struct Config<'a> {
    /// The container's first process.
    pub target: BorrowedFd<'a>,
    pub target_pid: u32,
    pub process: &'a Process,
    pub stdio: Stdio,
    pub seccomp: Option<Program>,
    /// The container's version 2 group, to be born in.
    pub cgroup: Option<BorrowedFd<'a>>,
    /// Opens the cgroup of the first process. Used when the container has enabled controllers for cgroups below its own,
    /// which can then take no process.
    pub nested_cgroup: &'a dyn Fn() -> Result<OwnedFd>,
    /// Files of the container's version 1 groups, as in `container::Config`.
    pub join: Vec<OwnedFd>,
    /// Gives the command a [`Reaper`] as its parent.
    pub reaper: bool,
}

/// Clone a process into the container's pid namespace; it joins the others itself. Continue with
/// [`Child::wait_ready`], [`Child::go`] and [`Child::wait_exec`]. The caller reaps a [`Reaper`].
///
/// # Safety
/// No other thread may hold a lock that the child uses, such as the allocator's.
pub unsafe fn spawn(config: Config<'_>) -> Result<Child> {
    let Config {
        target,
        target_pid,
        process,
        stdio,
        seccomp,
        cgroup,
        nested_cgroup,
        join,
        reaper,
    } = config;
    let new_process = NewProcess::new(process, seccomp, None, false)?;
    let namespaces = foreign_namespaces(target_pid)?;
    if namespaces & libc::CLONE_NEWUSER != 0 {
        let map = std::fs::read_to_string(format!("/proc/{target_pid}/uid_map")).unwrap_or_default();
        crate::idmap::own(&stdio, &map, process.user().uid());
    }
    let (ours, theirs) = channel::pair()?;
    let exit = reaper.then(|| pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK));
    let (exit_reader, exit_writer) = exit.transpose().map_err(doing("create a pipe"))?.unzip();
    let needs_helper = shoal_node_os::userns::is_inside();
    let clone = if needs_helper {
        sys::clone3_sibling
    } else {
        sys::clone3
    };
    let enter_and_clone = || {
        // Affects only the children of this thread.
        if namespaces & libc::CLONE_NEWPID != 0 {
            sys::setns(target, libc::CLONE_NEWPID).map_err(doing("enter the container's pid namespace"))?;
        }
        // SAFETY: by the caller's promise.
        let mut cloned = unsafe { clone(0, cgroup) };
        if matches!(cloned, Err(rustix::io::Errno::BUSY)) {
            let nested = nested_cgroup()?;
            // SAFETY: the same.
            cloned = unsafe { clone(0, Some(nested.as_fd())) };
        }
        cloned.map_err(doing("clone the exec's process"))
    };
    let cloned = match needs_helper {
        // SAFETY: by the caller's promise.
        true => unsafe { crate::sibling::through_helper(enter_and_clone) },
        false => enter_and_clone(),
    };
    match cloned? {
        sys::Cloned::Child => {
            drop((ours, exit_reader));
            child(
                new_process,
                stdio,
                target,
                namespaces & !libc::CLONE_NEWPID,
                &join,
                theirs,
                exit_writer,
            )
        }
        sys::Cloned::Parent { pid, pidfd } => {
            let mut child = Child::new(pid, pidfd, ours);
            child.reaper = exit_reader.map(|exit| Reaper { pid, exit });
            child.oom_score_adj = new_process.oom_score_adj;
            if !reaper {
                set_oom_score_adj(pid, child.oom_score_adj).inspect_err(|_| child.kill())?;
            }
            Ok(child)
        }
    }
}

/// The kinds of namespace in which the container differs from this process: entering one's own user namespace is an
/// error, and entering the others is work for nothing.
fn foreign_namespaces(pid: u32) -> Result<i32> {
    const ALL: [(&str, i32); 7] = [
        ("user", libc::CLONE_NEWUSER),
        ("mnt", libc::CLONE_NEWNS),
        ("pid", libc::CLONE_NEWPID),
        ("net", libc::CLONE_NEWNET),
        ("ipc", libc::CLONE_NEWIPC),
        ("uts", libc::CLONE_NEWUTS),
        ("cgroup", libc::CLONE_NEWCGROUP),
    ];
    let dir = |path: &str| {
        rustix::fs::open(
            path,
            OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC,
            Mode::empty(),
        )
    };
    let ours = dir("/proc/self/ns").map_err(doing("inspect namespaces"))?;
    let theirs = dir(&format!("/proc/{pid}/ns")).map_err(|_| Error::new("the container is not running"))?;
    let mut differ = 0;
    for (name, flag) in ALL {
        let id = |dir: &OwnedFd| {
            let stat = rustix::fs::statat(dir, name, rustix::fs::AtFlags::empty())?;
            Ok((stat.st_dev, stat.st_ino))
        };
        let (a, b) = (id(&ours), id(&theirs));
        if a.map_err(doing("inspect namespaces"))?
            != b.map_err(|_: rustix::io::Errno| Error::new("the container is not running"))?
        {
            differ |= flag;
        }
    }
    Ok(differ)
}

fn child(
    mut new_process: NewProcess,
    stdio: Stdio,
    target: BorrowedFd<'_>,
    namespaces: i32,
    groups: &[OwnedFd],
    socket: OwnedFd,
    exit: Option<OwnedFd>,
) -> ! {
    let run = std::panic::AssertUnwindSafe(|| {
        let error = match join(
            &mut new_process,
            stdio,
            target,
            namespaces,
            groups,
            socket.as_fd(),
            exit,
        ) {
            Ok(()) => new_process.become_process(socket.as_fd()),
            Err(error) => error,
        };
        channel::report_failure(socket.as_fd(), &error);
    });
    let _ = std::panic::catch_unwind(run);
    sys::exit(1)
}

fn join(
    new_process: &mut NewProcess,
    stdio: Stdio,
    target: BorrowedFd<'_>,
    namespaces: i32,
    groups: &[OwnedFd],
    socket: BorrowedFd<'_>,
    exit: Option<OwnedFd>,
) -> Result<()> {
    join_groups(groups)?;
    if let Some(exit) = exit {
        // SAFETY: a cloned process has one thread.
        unsafe { reaper::fork(exit, || enter(target, namespaces)) }?;
        channel::report_command(socket)?;
    }
    // This process is already visible to the container's: it must hold nothing of the shim's (CVE-2016-9962).
    new_process.open_attributes()?;
    let mut kept = vec![target.as_raw_fd(), socket.as_raw_fd()];
    kept.extend(new_process.apparmor_file.iter().map(AsRawFd::as_raw_fd));
    kept.extend(
        new_process
            .selinux_files
            .iter()
            .flat_map(|files| files.descriptors()),
    );
    if let Stdio::Files(files) = &stdio {
        kept.extend(files.iter().map(AsRawFd::as_raw_fd));
    }
    // SAFETY: everything else belongs to the shim's frames, and this process never returns to them.
    unsafe { sys::close_others(&mut kept) };
    sys::cloexec_from(3).map_err(doing("set close-on-exec on descriptors"))?;
    rustix::process::setsid().map_err(doing("setsid"))?;
    enter(target, namespaces)?;
    let (stdio, terminal) = match stdio {
        Stdio::Files(files) => (files, false),
        Stdio::Terminal(size) => {
            let root = rustix::fs::open(
                "/",
                OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC,
                Mode::empty(),
            )
            .map_err(doing("open /"))?;
            let (master, peer) = console::open(root.as_fd())?;
            if let Some((width, height)) = size {
                set_size(peer.as_fd(), width, height)?;
            }
            channel::report_console(socket, master.as_fd())?;
            let again = |fd: &OwnedFd| {
                rustix::io::fcntl_dupfd_cloexec(fd, 3).map_err(doing("duplicate the terminal's descriptor"))
            };
            let (out, err) = (again(&peer)?, again(&peer)?);
            ([peer, out, err], true)
        }
    };
    new_process.connect(&[stdio[0].as_fd(), stdio[1].as_fd(), stdio[2].as_fd()], terminal)
}

fn enter(target: BorrowedFd<'_>, namespaces: i32) -> Result<()> {
    sys::setns(target, namespaces).map_err(doing("enter the container's namespaces"))?;
    if namespaces & libc::CLONE_NEWUSER != 0 {
        sys::setresgid(0).map_err(doing("switch to group 0 in the user namespace"))?;
        sys::setresuid(0).map_err(doing("switch to user 0 in the user namespace"))?;
    }
    Ok(())
}
