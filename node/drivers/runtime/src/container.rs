//! The first process of a container: one clone, then the child builds its own world and waits at the gate.
//!
//! ```text
//! shim                                        child
//! plan mounts, devices, process
//! clone3 ───────────────────────────────────▶ join its groups, isolate mounts, overlay, mounts, devices, masks
//! write id maps, tell ──────────────────────▶ (waits only if it needs them)
//!                                             pivot_root, host name, rlimits, user, capabilities, seccomp
//! wait_ready ◀──────────────────────────────── ready
//! go ───────────────────────────────────────▶ exec
//! ```

use std::collections::HashMap;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use oci_spec::runtime::Spec;
use rustix::fs::{Mode, OFlags};
use shoal_node_os::root::{host_null, make_directory};

use crate::attributes::{self, Change};
use crate::channel::{self, Report, Step};
use crate::error::{Error, Result, doing, on};
use crate::idmap::{self, Mapping};
use crate::namespaces::{Namespaces, Netns};
use crate::process::{NewProcess, Stdio, set_oom_score_adj};
use crate::root::{self, Rootfs};
use crate::seccomp::Program;
use crate::{console, devices, hooks, mask, mount_options, mounts, selinux, sys};

/// Where `--init` puts its program.
pub const INIT: &str = "/sbin/docker-init";

/// What a container is made from.
pub struct Config<'a> {
    pub spec: &'a Spec,
    pub rootfs: &'a Rootfs,
    pub netns: Netns<'a>,
    pub stdio: Stdio,
    pub seccomp: Option<Program>,
    /// A static program to bind at [`INIT`] and to run before the command.
    pub init: Option<&'a Path>,
    /// Its version 2 group, to be born in.
    pub cgroup: Option<BorrowedFd<'a>>,
    /// Its version 1 groups by the names of their trees, to be shown to it.
    pub groups: mounts::GroupDirs<'a>,
    /// Files of its version 1 groups: the process joins by writing `0` to each.
    pub join: Vec<OwnedFd>,
    pub bundle: hooks::Bundle<'a>,
}

/// A process that prepares itself, is at the gate, or runs.
pub struct Child {
    /// In the host's pid namespace.
    pub pid: u32,
    pub pidfd: OwnedFd,
    /// The master side of its terminal, once it is ready.
    pub console: Option<OwnedFd>,
    /// Its root. Taking down an overlay syncs the file system below it and waits for that; who keeps this decides when.
    pub root: Option<OwnedFd>,
    /// The parent of an exec. `pid` and `pidfd` are the reaper's until the command has reported itself.
    pub reaper: Option<crate::Reaper>,
    /// The command's OOM score, which its reaper does not get.
    pub(crate) oom_score_adj: Option<i32>,
    socket: OwnedFd,
}

/// Everything that the child needs, made before the clone.
struct Prepared {
    namespaces: Namespaces,
    rootfs: Rootfs,
    mount_label: Option<String>,
    /// Made by the parent where the kernel lets it.
    root: Option<OwnedFd>,
    slave: bool,
    mounts: Vec<mounts::PreparedMount>,
    nodes: Option<Vec<devices::Node>>,
    /// /dev is the host's, and what is mounted in it would be there on the host too.
    dev_is_shared: bool,
    /// Devices are bound from the host, since a user namespace allows no `mknod`.
    bind_devices: bool,
    masked: Vec<PathBuf>,
    readonly: Vec<PathBuf>,
    read_only_root: bool,
    root_propagation: Option<(u64, bool)>,
    hostname: Option<String>,
    domainname: Option<String>,
    sysctl: HashMap<String, String>,
    process: NewProcess,
    stdio: Stdio,
    join: Vec<OwnedFd>,
    hooks: Option<hooks::CreateHooks>,
}

/// Clone the first process. It prepares itself while the caller puts it into its groups.
///
/// # Safety
/// The calling process must have one thread only.
pub unsafe fn spawn(config: Config<'_>) -> Result<Child> {
    let (cgroup, spec, bundle) = (config.cgroup, config.spec, config.bundle);
    let mut prepared = prepare(config)?;
    let (ours, theirs) = channel::pair()?;
    let cloned = match prepared.namespaces.has_no_return() {
        // SAFETY: one thread, by the caller's promise.
        true => unsafe { crate::sibling::clone(&prepared.namespaces, cgroup) },
        // SAFETY: the same.
        false => unsafe { clone(&prepared.namespaces, cgroup) },
    }?;
    match cloned {
        sys::Cloned::Child => {
            drop(ours);
            child(prepared, theirs)
        }
        sys::Cloned::Parent { pid, pidfd } => {
            // Otherwise the death of the child would not close the socket.
            drop(theirs);
            let mut child = Child::new(pid, pidfd, ours);
            child.root = prepared.root.take();
            let set_up = child
                .write_proc_files(&prepared)
                .and_then(|()| match &prepared.hooks {
                    Some(hooks) if hooks.after_host => child.run_host_hooks(spec, bundle),
                    _ => Ok(()),
                });
            match set_up {
                Ok(()) => Ok(child),
                Err(error) => {
                    child.kill();
                    Err(error)
                }
            }
        }
    }
}

/// The child is born inside a network namespace that was given; this process returns to its own.
///
/// # Safety
/// As [`spawn`].
unsafe fn clone(namespaces: &Namespaces, cgroup: Option<BorrowedFd<'_>>) -> Result<sys::Cloned> {
    let home = match &namespaces.net {
        Some(_) => {
            let path = Path::new("/proc/self/ns/net");
            let home = rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
            Some(home.map_err(on("open", path))?)
        }
        None => None,
    };
    namespaces.enter_for_clone()?;
    // SAFETY: the caller's promise.
    let cloned = unsafe { sys::clone3(namespaces.new, cgroup) };
    if matches!(cloned, Ok(sys::Cloned::Child)) {
        return Ok(sys::Cloned::Child);
    }
    if let Some(home) = home {
        sys::setns(home.as_fd(), libc::CLONE_NEWNET).map_err(doing("return from the network namespace"))?;
    }
    cloned.map_err(doing("clone the container's process"))
}

impl Child {
    pub(crate) fn new(pid: u32, pidfd: OwnedFd, socket: OwnedFd) -> Self {
        Self {
            pid,
            pidfd,
            console: None,
            root: None,
            reaper: None,
            oom_score_adj: None,
            socket,
        }
    }

    /// Give up waiting for it after `limit`: something may have frozen it.
    pub fn limit_waits(&self, limit: std::time::Duration) -> Result<()> {
        let kind = rustix::net::sockopt::Timeout::Recv;
        rustix::net::sockopt::set_socket_timeout(&self.socket, kind, Some(limit))
            .map_err(doing("set the timeout for the process"))
    }

    /// Wait until it stands at the gate. If it failed on the way it is dead and reaped.
    pub fn wait_ready(&mut self) -> Result<()> {
        self.wait_for_pause()?;
        if self.reaper.is_some() {
            set_oom_score_adj(self.pid, self.oom_score_adj).inspect_err(|_| self.kill())?;
        }
        Ok(())
    }

    fn run_host_hooks(&mut self, spec: &Spec, bundle: hooks::Bundle<'_>) -> Result<()> {
        self.wait_for_pause()?;
        hooks::run_on_host(spec, bundle, self.pid)?;
        channel::tell(self.socket.as_fd(), Step::Hooked).map_err(doing("write to the container's process"))
    }

    /// Waits until the process pauses next: for the host's hooks, or at the gate.
    fn wait_for_pause(&mut self) -> Result<()> {
        loop {
            match channel::next(self.socket.as_fd())? {
                Report::Command(pidfd) => {
                    // The command may have failed already. Its next report then says why.
                    (self.pid, self.pidfd) = (sys::pid_of(pidfd.as_fd()).unwrap_or(0), pidfd);
                }
                Report::Console(master) => self.console = Some(master),
                Report::Mounted | Report::Ready => return Ok(()),
                Report::Failed(error) => {
                    self.kill();
                    return Err(error);
                }
                Report::Closed => {
                    self.kill();
                    return Err(Error::new("the container's process exited during setup"));
                }
            }
        }
    }

    /// Open the gate. May be said before the process has reached it: then it does not stop there.
    pub fn go(&self) -> Result<()> {
        channel::tell(self.socket.as_fd(), Step::Go).map_err(doing("write to the container's process"))
    }

    /// After [`Child::wait_ready`] and [`Child::go`]: returns once the exec has happened.
    pub fn wait_exec(&self) -> Result<()> {
        match channel::next(self.socket.as_fd())? {
            Report::Closed => Ok(()),
            Report::Failed(error) => {
                self.kill();
                Err(error)
            }
            other => Err(Error::new(format!(
                "the container's process reported {other:?} instead of calling exec"
            ))),
        }
    }

    /// Kills it, and reaps it unless a reaper does.
    pub fn kill(&self) {
        let _ = rustix::process::pidfd_send_signal(&self.pidfd, rustix::process::Signal::KILL);
        let id = rustix::process::WaitId::PidFd(self.pidfd.as_fd());
        let _ = rustix::process::waitid(id, rustix::process::WaitIdOptions::EXITED);
    }

    /// What only the parent may do: id maps and the OOM score (it may be lower than the child could set).
    fn write_proc_files(&self, prepared: &Prepared) -> Result<()> {
        let proc = PathBuf::from(format!("/proc/{}", self.pid));
        let write = |name: &str, text: &str| {
            let path = proc.join(name);
            std::fs::write(&path, text).map_err(|e| Error::new(format!("write {}: {e}", path.display())))
        };
        set_oom_score_adj(self.pid, prepared.process.oom_score_adj)?;
        if prepared.namespaces.new_user()
            && let (Some(uids), Some(gids)) = (&prepared.namespaces.uid_map, &prepared.namespaces.gid_map)
        {
            write("gid_map", gids)?;
            write("uid_map", uids)?;
            channel::tell(self.socket.as_fd(), Step::Mapped)
                .map_err(doing("write to the container's process"))?;
        }
        Ok(())
    }
}

/// The calling process must have one thread.
fn prepare(config: Config<'_>) -> Result<Prepared> {
    let Config {
        spec,
        rootfs,
        netns,
        stdio,
        seccomp,
        init,
        cgroup: _,
        groups,
        join,
        bundle,
    } = config;
    let linux = spec
        .linux()
        .as_ref()
        .ok_or_else(|| Error::new("the specification has no linux section"))?;
    let process = spec
        .process()
        .as_ref()
        .ok_or_else(|| Error::new("the specification has no process"))?;
    // The specification may say all about the init already.
    let named = process
        .args()
        .as_ref()
        .and_then(|args| args.first())
        .is_some_and(|first| first == INIT);
    let init = init.filter(|_| !named);
    let namespaces = Namespaces::new(spec, &netns)?;
    // SAFETY: one thread, by the promise to `spawn`.
    let mapping = unsafe { Mapping::of(spec) }?;
    let mapping = mapping.as_ref();
    if let Some(map) = &namespaces.uid_map {
        idmap::own(&stdio, map, process.user().uid());
    }
    let label = selinux::mount_label(spec);
    let mut mounts = mounts::plan(
        spec.mounts().as_deref().unwrap_or_default(),
        groups,
        mapping,
        label,
    )?;
    if let Some(init) = init {
        mounts.push(mounts::plan_file(init, INIT)?);
    }
    let dev_is_bound = mounts.iter().any(mounts::PreparedMount::is_dev_bind);
    let devices = linux.devices().as_deref().unwrap_or_default();
    let root_propagation = match linux.rootfs_propagation() {
        None => None,
        Some(word) => Some(
            mount_options::propagation(word)
                .ok_or_else(|| Error::new(format!("invalid mount propagation {word:?}")))?,
        ),
    };
    let shared = |p: &Option<(u64, bool)>| matches!(p, Some((libc::MS_SHARED | libc::MS_SLAVE, _)));
    let paths = |list: &Option<Vec<String>>| list.iter().flatten().map(PathBuf::from).collect();
    Ok(Prepared {
        slave: shared(&root_propagation) || mounts.iter().any(mounts::PreparedMount::wants_propagation),
        root: match mapping {
            Some(mapping) => Some(rootfs.mapped(mapping, label)?),
            None => match rootfs.detached(label) {
                Ok(root) => Some(root),
                Err(error) if matches!(rootfs, Rootfs::Directory(_)) => return Err(error),
                Err(_) => None,
            },
        },
        rootfs: rootfs.clone(),
        mount_label: label.map(String::from),
        dev_is_shared: mounts.iter().any(mounts::PreparedMount::shares_dev),
        bind_devices: namespaces.mapped() || shoal_node_os::userns::is_inside(),
        nodes: if dev_is_bound {
            None
        } else {
            Some(devices::nodes(devices)?)
        },
        mounts,
        masked: paths(linux.masked_paths()),
        readonly: paths(linux.readonly_paths()),
        read_only_root: spec
            .root()
            .as_ref()
            .is_some_and(|root| root.readonly().unwrap_or(false)),
        root_propagation,
        hostname: spec.hostname().clone().filter(|_| namespaces.uts()),
        domainname: spec.domainname().clone().filter(|_| namespaces.uts()),
        sysctl: linux.sysctl().clone().unwrap_or_default(),
        process: NewProcess::new(process, seccomp, init.map(|_| INIT), true)?,
        hooks: hooks::prepare(spec, bundle, mapping.map(|_| Path::new(root::TEMPORARY_ROOT)))?,
        stdio,
        join,
        namespaces,
    })
}

/// The child's whole life up to the exec. Nothing may unwind out of it: the frames above belong to the shim.
fn child(prepared: Prepared, socket: OwnedFd) -> ! {
    let run = std::panic::AssertUnwindSafe(|| {
        let error = match build(prepared, socket.as_fd()) {
            Ok(process) => process.become_process(socket.as_fd()),
            Err(error) => error,
        };
        channel::report_failure(socket.as_fd(), &error);
    });
    let _ = std::panic::catch_unwind(run);
    sys::exit(1)
}

fn build(mut p: Prepared, socket: BorrowedFd<'_>) -> Result<NewProcess> {
    rustix::process::setsid().map_err(doing("setsid"))?;
    rustix::process::umask(Mode::empty());
    // Before any exec, so that no descriptor of the shim can get into the container.
    sys::cloexec_from(3).map_err(doing("close the shim's descriptors"))?;
    join_groups(&p.join)?;
    p.process.open_attributes()?;
    if p.namespaces.new_user() {
        channel::wait(socket, Step::Mapped)?;
    }
    if p.namespaces.mapped() {
        sys::setgroups(&[]).map_err(doing("setgroups"))?;
        sys::setresgid(0).map_err(doing("switch to group 0 in the user namespace"))?;
        sys::setresuid(0).map_err(doing("switch to user 0 in the user namespace"))?;
    }
    p.namespaces.join()?;
    if p.namespaces.cgroup {
        sys::unshare(libc::CLONE_NEWCGROUP).map_err(doing("create a cgroup namespace"))?;
    }
    mounts::isolate(p.slave)?;
    let null = host_null(OFlags::PATH).map_err(doing("open the host's /dev/null"))?;
    let root = match p.root {
        Some(root) => {
            let mount_point = p
                .hooks
                .as_ref()
                .map_or(Path::new(root::TEMPORARY_ROOT), |hooks| hooks.root.as_path());
            root::attach_detached_at(root, mount_point)?
        }
        None => p.rootfs.attached(p.mount_label.as_deref())?,
    };
    let root = root.as_fd();
    let mut proc = None;
    let mut closing = Vec::new();
    for mount in p.mounts {
        proc = mount.attach(root, proc.as_ref(), &mut closing)?.or(proc);
    }
    if let Some(nodes) = &p.nodes {
        devices::make(root, nodes, p.bind_devices)?;
    }
    let (stdio, terminal) = match p.stdio {
        Stdio::Files(files) => (files, false),
        Stdio::Terminal(size) => {
            let (master, peer) = console::open(root)?;
            if let Some((width, height)) = size {
                set_size(peer.as_fd(), width, height)?;
            }
            if !p.dev_is_shared {
                console::bind(root, peer.as_fd(), p.nodes.is_some())?;
            }
            channel::report_console(socket, master.as_fd())?;
            let again = |fd: &OwnedFd| {
                rustix::io::fcntl_dupfd_cloexec(fd, 3).map_err(doing("duplicate the terminal's descriptor"))
            };
            let (out, err) = (again(&peer)?, again(&peer)?);
            ([peer, out, err], true)
        }
    };
    if let Some(hooks) = &p.hooks {
        if hooks.after_host {
            channel::report_mounted(socket)?;
            channel::wait(socket, Step::Hooked)?;
        }
        hooks.run()?;
    }
    if let Some(cwd) = p.process.cwd_to_make() {
        // A read-only or foreign file system there: the chdir below says what is wrong.
        let _ = make_directory(root, cwd, 0o755);
    }
    let read_only = Change::attributes(libc::MOUNT_ATTR_RDONLY, 0, false);
    for mount in closing {
        attributes::change(mount.as_fd(), read_only).map_err(doing("make a tmpfs read-only"))?;
    }
    if let Some(hostname) = &p.hostname {
        rustix::system::sethostname(hostname.as_bytes()).map_err(doing("set the host name"))?;
    }
    if let Some(domainname) = &p.domainname {
        rustix::system::setdomainname(domainname.as_bytes()).map_err(doing("set the domain name"))?;
    }
    if !p.sysctl.is_empty() {
        let proc = proc.ok_or_else(|| Error::new("sysctls need a procfs at /proc"))?;
        crate::sysctl::write(proc.as_fd(), &p.sysctl)?;
    }
    mask::protect(root, &p.readonly)?;
    mask::mask(root, null.as_fd(), &p.masked)?;
    if let Some((kind, recursive)) = p.root_propagation {
        attributes::change(root, Change::propagation(kind, recursive))
            .map_err(doing("set the root's propagation"))?;
    }
    if p.read_only_root {
        attributes::change(root, read_only).map_err(doing("make the root read-only"))?;
    }
    root::enter(root)?;
    p.process
        .connect(&[stdio[0].as_fd(), stdio[1].as_fd(), stdio[2].as_fd()], terminal)?;
    Ok(p.process)
}

/// Move this process, which has one thread, into the groups behind these files.
pub(crate) fn join_groups(files: &[OwnedFd]) -> Result<()> {
    files
        .iter()
        .try_for_each(|file| rustix::io::write(file, b"0").map(drop))
        .map_err(doing("join the container's cgroups"))
}

pub(crate) fn set_size(terminal: BorrowedFd<'_>, width: u16, height: u16) -> Result<()> {
    let size = rustix::termios::Winsize {
        ws_col: width,
        ws_row: height,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    rustix::termios::tcsetwinsize(terminal, size).map_err(doing("set the terminal's size"))
}
