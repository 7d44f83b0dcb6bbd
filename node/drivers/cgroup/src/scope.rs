//! A transient systemd scope with `Delegate=yes`, below which the cgroups of containers are ours.
//!
//! systemd owns every cgroup that it has not delegated, and disables controllers there whenever it reloads. One scope serves
//! all containers of a slice, so starting a container does not involve systemd. A scope ends with its last process, so an idle
//! `cat` stays in it until the daemon closes its input; after that the containers keep it alive.

use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::delegation::{enable_controllers, vacate};
use crate::dir::Dir;
use crate::error::{Error, Result};
use crate::hierarchy::{Hierarchy, Layout, below};
use crate::kill;
use crate::slice::Slice;

/// The cgroup of the idle process, beside those of the containers.
const KEEPER_LEAF: &str = "keeper";
const KEEPER_PROGRAM: &str = "cat";
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The previous daemon's scope keeps its name for a moment after its last process has ended.
const ATTEMPTS: u32 = 10;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The same test as sd_booted(3).
pub fn is_systemd_running() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// The system service whose main process this is, as `shoald.service`.
pub fn own_service() -> Option<String> {
    if std::os::unix::process::parent_id() != 1 {
        return None;
    }
    let text = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    let unit = text
        .lines()
        .filter_map(|line| line.rsplit('/').next())
        .find(|name| name.ends_with(".service"));
    unit.map(str::to_owned)
}

/// Keeps a scope active until it is dropped.
#[derive(Debug)]
pub struct Scope {
    keeper: Child,
    input: UnixStream,
}

impl Scope {
    /// Starts the slice and `owner`'s scope in it, or joins the scope if containers of a previous daemon run there.
    pub fn start(hierarchy: &Hierarchy, slice: &Slice, owner: &str) -> Result<Scope> {
        let path = slice.scope_path(owner);
        let failed = |e| Error::io("start the systemd scope", &path, e);
        let mut attempt = 1;
        let scope = loop {
            match Scope::spawn(&mut systemd_run(slice, owner)) {
                Ok(scope) => break scope,
                Err(_) if has_processes(hierarchy, &path) => {
                    let scope = Scope::spawn(&mut Command::new(KEEPER_PROGRAM)).map_err(failed)?;
                    for dir in hierarchy.paths(&path)?.iter().filter(|dir| dir.exists()) {
                        scope.move_keeper(hierarchy, dir)?;
                    }
                    break scope;
                }
                Err(e) if e.kind() == io::ErrorKind::Other && attempt < ATTEMPTS => attempt += 1,
                Err(e) => return Err(failed(e)),
            }
            std::thread::sleep(RETRY_DELAY);
        };
        if let Layout::V2 { mount, controllers } = &hierarchy.layout {
            let dir = below(mount, &path)?;
            vacate(&dir, KEEPER_LEAF)?;
            enable_controllers(&dir, &dir, controllers)?;
        }
        Ok(scope)
    }

    /// False once the scope or its slice has been stopped.
    pub fn is_active(&mut self) -> bool {
        matches!(self.keeper.try_wait(), Ok(None))
    }

    fn move_keeper(&self, hierarchy: &Hierarchy, scope_dir: &Path) -> Result<()> {
        let dir = match hierarchy.layout {
            Layout::V1(_) => Dir::open(scope_dir.to_owned())?,
            Layout::V2 { .. } => Dir::make(scope_dir.join(KEEPER_LEAF))?.0,
        };
        dir.write("cgroup.procs", &self.keeper.id().to_string())
    }

    /// Returns when the keeper runs, which it shows by echoing a byte.
    fn spawn(command: &mut Command) -> io::Result<Scope> {
        let (input, theirs) = UnixStream::pair()?;
        input.set_read_timeout(Some(START_TIMEOUT))?;
        let spawned = command
            .env_remove("NOTIFY_SOCKET")
            .current_dir("/")
            .stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(OwnedFd::from(theirs))
            .stderr(Stdio::piped())
            .spawn();
        // Closes our copies of the child's end, so that its exit is seen.
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let program = command.get_program().display();
        let keeper = spawned.map_err(|e| io::Error::new(e.kind(), format!("run {program}: {e}")))?;
        let mut scope = Scope { keeper, input };
        let echoed = scope
            .input
            .write_all(b"\n")
            .and_then(|()| scope.input.read_exact(&mut [0]));
        match echoed {
            Ok(()) => Ok(scope),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Err(io::ErrorKind::TimedOut.into()),
            Err(_) => {
                let mut message = String::new();
                if let Some(errors) = scope.keeper.stderr.take() {
                    let _ = errors.take(4096).read_to_string(&mut message);
                }
                Err(io::Error::other(format!("{program}: {}", message.trim())))
            }
        }
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        let _ = self.keeper.kill();
        let _ = self.keeper.wait();
    }
}

fn systemd_run(slice: &Slice, owner: &str) -> Command {
    let mut command = Command::new("systemd-run");
    command
        .args(["--scope", "--quiet", "--collect", "--no-ask-password"])
        .arg("--description=Shoal containers")
        .arg(format!("--unit={}", slice.scope_name(owner)))
        .arg(format!("--slice={}", slice.name()))
        .args(["--property=Delegate=yes", "--property=TasksMax=infinity"]);
    // Units stop in reverse order: at shutdown the daemon stops its containers before systemd signals them.
    // shoal-shutdown.service does that when the daemon is already stopped.
    command.arg("--property=Before=shoal-shutdown.service");
    if let Some(service) = own_service() {
        command.arg(format!("--property=Before={service}"));
    }
    command.arg(KEEPER_PROGRAM);
    command
}

fn has_processes(hierarchy: &Hierarchy, group: &str) -> bool {
    let dirs = hierarchy.paths(group).into_iter().flatten();
    dirs.filter_map(|path| Dir::open(path).ok())
        .any(|dir| kill::processes(&dir).is_ok_and(|pids| !pids.is_empty()))
}
