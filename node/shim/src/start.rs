//! From a launch description to a running container and its event loop.

use std::fmt::Display;
use std::io::Read;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;

use oci_spec::runtime::{Capability, Mount, Spec};
use rustix::fs::{Mode, OFlags};
use rustix::net::{AddressFamily, RecvFlags, SocketAddrUnix, SocketFlags, SocketType};
use shoal_node_drivers_cgroup::{Cgroup, Config, Hierarchy};
use shoal_node_drivers_runtime as runtime;
use shoal_node_drivers_runtime::seccomp::Program;
use shoal_node_drivers_shim::{Launch, Message, Netns, Reply, StartError, frame};

use crate::event_loop::EventLoop;
use crate::external::{External, orphans};
use crate::first_process::{spawn, spawn_external};
use crate::launch_lock::LaunchLock;
use crate::watchdog::Watchdog;

/// Where the daemon puts the control connection and the network namespace.
const CONTROL: i32 = 3;
const NETNS: i32 = 4;

/// The shim is the last that the kernel should choose: with it dies the container, unrecorded.
const OOM_SCORE_ADJ: &str = "-999";

type Error = Box<dyn std::error::Error>;

pub fn run() -> Result<(), Error> {
    set_up_process();
    // SAFETY: the daemon has put a socket here; nobody else in this process knows of it.
    let mut control = UnixStream::from(unsafe { OwnedFd::from_raw_fd(CONTROL) });
    let launch = receive(&mut control)?;
    let (tied, gated) = (launch.tied, launch.gate);
    let netns = (launch.netns == Netns::Given).then(|| {
        // SAFETY: the launch says that a namespace is here; nobody else in this process knows of it.
        unsafe { OwnedFd::from_raw_fd(NETNS) }
    });
    let lock = LaunchLock::acquire(&launch.run_dir)
        .map_err(|e| because("lock the container against a concurrent start")(&e));
    if is_closed(&control) {
        // The next daemon may have started the container already.
        return Ok(());
    }
    let (mut event_loop, lock) = match lock.and_then(|lock| Ok((start(launch, netns)?, lock))) {
        Ok(started) => started,
        Err(error) => {
            log_error!("shoal-shim: could not start the container: {error}");
            let reply = frame::encode(&Message::Reply(Reply::NotStarted(error)))?;
            std::io::Write::write_all(&mut control, &reply)?;
            return Ok(());
        }
    };
    let reply = frame::encode(&Message::Reply(Reply::Started(
        event_loop.container.running.clone(),
    )))?;
    // If the daemon is gone, its successor may have looked for this shim before it listened. Nobody would open the gate.
    let abandoned = std::io::Write::write_all(&mut control, &reply).is_err() && gated;
    // The next launch must also wait for the cleanup of an abandoned one.
    let _lock = abandoned.then_some(lock);
    control.set_nonblocking(true)?;
    let owner = event_loop.add_control(control.into(), true);
    event_loop.owner = owner.filter(|_| tied || abandoned);
    // The launch description is the largest thing ever allocated here; it is not needed any more.
    // SAFETY: takes a number.
    unsafe { libc::malloc_trim(0) };
    event_loop.run()?;
    // Nobody waits any more.
    event_loop.container.kept.clear();
    Ok(())
}

fn is_closed(socket: &UnixStream) -> bool {
    matches!(
        rustix::net::recv(socket, &mut [0u8; 1], RecvFlags::PEEK | RecvFlags::DONTWAIT),
        Ok((0, _))
    )
}

/// What every shim does to itself first.
fn set_up_process() {
    // SAFETY: descriptors above those two were leaked by whoever started us; nothing here owns one yet.
    unsafe { libc::syscall(libc::SYS_close_range, NETNS + 1, u32::MAX, 0) };
    for fd in [CONTROL, NETNS] {
        // SAFETY: takes numbers; a descriptor that is not open is an error that changes nothing.
        unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
    extern "C" fn nothing(_: libc::c_int) {}
    let handler = nothing as extern "C" fn(libc::c_int) as libc::sighandler_t;
    for signal in [
        libc::SIGHUP,
        libc::SIGINT,
        libc::SIGQUIT,
        libc::SIGPIPE,
        libc::SIGTERM,
        libc::SIGUSR1,
        libc::SIGUSR2,
        libc::SIGALRM,
        libc::SIGTSTP,
        libc::SIGTTIN,
        libc::SIGTTOU,
    ] {
        // A handler that does nothing, not "ignore": an exec puts handlers back to the default, ignored signals stay.
        // SAFETY: the handler touches nothing.
        unsafe { libc::signal(signal, handler) };
    }
    // Nobody without CAP_SYS_PTRACE on the host may look into this process or its not yet exec'd children.
    // SAFETY: both take numbers and a live string.
    unsafe {
        libc::prctl(libc::PR_SET_DUMPABLE, 0, 0, 0, 0);
        libc::prctl(libc::PR_SET_NAME, c"shoal-shim".as_ptr(), 0, 0, 0);
    }
    let _ = std::fs::write("/proc/self/oom_score_adj", OOM_SCORE_ADJ);
    let _ = std::env::set_current_dir("/");
}

fn receive(control: &mut UnixStream) -> Result<Launch, Error> {
    let mut head = [0; 4];
    control.read_exact(&mut head)?;
    let mut body = vec![0; frame::length(head)?];
    control.read_exact(&mut body)?;
    Ok(frame::decode(&body)?)
}

pub fn because(what: impl Display) -> impl FnOnce(&dyn Display) -> StartError {
    move |error| StartError {
        code: 128,
        message: format!("{what}: {error}"),
    }
}

pub fn not_started(error: runtime::Error) -> StartError {
    StartError {
        code: error.code,
        message: error.message,
    }
}

fn start(mut launch: Launch, netns: Option<OwnedFd>) -> Result<EventLoop, StartError> {
    runtime::selinux::drop_categories(&launch.spec)
        .map_err(|e| because("drop the SELinux categories of the login that started the daemon")(&e))?;
    match std::fs::remove_file(&launch.exit_file) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            return Err(because("remove the previous exit status file")(&e));
        }
        _ => {}
    }
    let _ = std::fs::remove_file(launch.run_dir.join(shoal_node_drivers_shim::FALLBACK_EXIT_NAME));
    let seccomp = launch.seccomp.as_deref().map(Program::load).transpose();
    let seccomp = seccomp.map_err(|e| because("load the seccomp program")(&e))?;
    let external = External::new(&launch);
    let children = external.as_ref().map(|_| orphans::adopt()).transpose();
    let children = children.map_err(|e| because("become a child subreaper")(&e))?;
    let resources = launch
        .spec
        .linux_mut()
        .as_mut()
        .and_then(|linux| linux.resources().clone())
        .unwrap_or_default();
    let config = Config {
        parent: launch.cgroup.parent.clone(),
        name: launch.cgroup.name.clone(),
        // Another runtime sets them itself, in the group that it finds.
        resources: match external {
            None => resources,
            Some(_) => Default::default(),
        },
    };
    let group = Hierarchy::detect()
        .and_then(|hierarchy| match may_manage_cgroups(&launch.spec) {
            true => Cgroup::create_in_all_trees(&hierarchy, &config),
            false => Cgroup::create(&hierarchy, &config),
        })
        .map_err(|e| because("create the cgroup")(&e))?;
    let lease = launch.lease;
    // SAFETY: the shim has one thread.
    let watchdog = lease.map(|lease| unsafe { Watchdog::start(Some(lease), &launch.run_dir, &group) });
    let (watchdog, spawned) = match (watchdog.transpose(), external) {
        (Err(error), _) => (None, Err(because("enforce the lease")(&error))),
        (Ok(watchdog), None) => (watchdog, spawn(&launch, netns, &group, seccomp)),
        (Ok(watchdog), Some(external)) => (watchdog, spawn_external(&launch, netns, external)),
    };
    let started = match spawned {
        Ok(spawned) => spawned.into_loop(launch, group),
        Err(error) => Err((error, group)),
    };
    match started {
        Ok(mut event_loop) => {
            event_loop.children = children;
            (event_loop.lease, event_loop.watchdog) = (lease, watchdog);
            Ok(event_loop)
        }
        Err((mut error, group)) => {
            // The process is dead and reaped by now.
            if let Some(failure) = watchdog.and_then(Watchdog::stop) {
                error.message = failure.into();
            }
            if let Err(e) = group.delete() {
                log_error!("shoal-shim: could not remove the container's cgroup: {e}");
            }
            Err(error)
        }
    }
}

/// Whether the container can create cgroups, as systemd, kubelet and container engines do.
fn may_manage_cgroups(spec: &Spec) -> bool {
    let capabilities = spec.process().as_ref().and_then(|p| p.capabilities().as_ref());
    let bounding = capabilities.and_then(|sets| sets.bounding().as_ref());
    let exposes_cgroups = |mount: &Mount| match mount.typ().as_deref() {
        Some("cgroup") => !mount.options().iter().flatten().any(|option| option == "ro"),
        _ => mount.destination().starts_with("/sys/fs/cgroup"),
    };
    bounding.is_some_and(|set| set.contains(&Capability::SysAdmin))
        || spec.mounts().iter().flatten().any(exposes_cgroups)
}

pub fn listen(run_dir: &Path, name: &str) -> rustix::io::Result<OwnedFd> {
    let socket = bind(run_dir, name, SocketType::STREAM)?;
    // The daemon does not wait for room in the backlog, and each concurrent exec needs a place.
    rustix::net::listen(&socket, 4096)?;
    Ok(socket)
}

/// A unix socket in `run_dir`, for root only, however long the path is.
pub fn bind(run_dir: &Path, name: &str, kind: SocketType) -> rustix::io::Result<OwnedFd> {
    let dir = rustix::fs::open(
        run_dir,
        OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    match rustix::fs::unlinkat(&dir, name, rustix::fs::AtFlags::empty()) {
        Ok(()) | Err(rustix::io::Errno::NOENT) => {}
        Err(e) => return Err(e),
    }
    let socket = rustix::net::socket_with(
        AddressFamily::UNIX,
        kind,
        SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        None,
    )?;
    let before = rustix::process::umask(Mode::from_raw_mode(0o177));
    let address = SocketAddrUnix::new(format!("/proc/self/fd/{}/{name}", dir.as_raw_fd()))?;
    let bound = rustix::net::bind(&socket, &address);
    rustix::process::umask(before);
    bound?;
    Ok(socket)
}
