//! The handover from the fallback resolvers of earlier daemons.
//!
//! Each has a datagram socket in the exec root, and receives lines with the ids of the containers that it is to drop. Later
//! releases rely on this format.

use rustix::fs::{CWD, Mode};
use shoal_node_os::descriptor::{DIRECTORY, proc_path};
use std::collections::HashSet;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const IDS_PER_DATAGRAM: usize = 128;
pub(super) const DATAGRAM_BYTES_MAX: usize = 16 << 10;

/// Creates the socket of a new fallback resolver.
pub(super) fn bind(directory: &Path) -> io::Result<UnixDatagram> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    // Removes the files of those that have exited.
    connect_all(directory);
    let name = format!("{:016x}", rand::random::<u64>());
    with_short_path(directory, |short| UnixDatagram::bind(short.join(name)))
}

/// The path of a socket is limited to 107 bytes.
fn with_short_path<T>(directory: &Path, work: impl FnOnce(PathBuf) -> io::Result<T>) -> io::Result<T> {
    let flags = DIRECTORY - rustix::fs::OFlags::NOFOLLOW;
    let open = rustix::fs::openat(CWD, directory, flags, Mode::empty())?;
    work(proc_path(&open).into())
}

fn connect_all(directory: &Path) -> Vec<UnixDatagram> {
    let connect = |entry: fs::DirEntry| {
        let connected = with_short_path(directory, |short| {
            let socket = UnixDatagram::unbound()?;
            socket.set_nonblocking(true)?;
            socket.connect(short.join(entry.file_name())).map(|()| socket)
        });
        match &connected {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => drop(fs::remove_file(entry.path())),
            Err(error) => tracing::warn!(%error, "could not reach an earlier fallback resolver"),
        }
        connected.ok()
    };
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(connect).collect()
}

pub(super) struct Predecessors {
    /// Each with the ids that it has received.
    all: Vec<(UnixDatagram, HashSet<String>)>,
    pub are_running: Arc<AtomicBool>,
}

impl Predecessors {
    pub fn find(directory: &Path) -> Self {
        let sockets = connect_all(directory).into_iter();
        let all = Vec::from_iter(sockets.map(|socket| (socket, HashSet::new())));
        let are_running = Arc::new(AtomicBool::new(!all.is_empty()));
        Self { all, are_running }
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Takes these containers over, and forgets the processes that have exited. The next call repeats what a full socket refused.
    pub fn relieve(&mut self, containers: &[String]) {
        self.all.retain_mut(|(socket, sent)| {
            let new = Vec::from_iter(containers.iter().filter(|id| !sent.contains(*id)).cloned());
            // The empty datagram tests whether the process still runs.
            for ids in new.chunks(IDS_PER_DATAGRAM).chain([&[][..]]) {
                match socket.send(ids.join("\n").as_bytes()) {
                    Ok(_) => sent.extend(ids.iter().cloned()),
                    Err(error) => return error.kind() == ErrorKind::WouldBlock,
                }
            }
            true
        });
        self.are_running.store(!self.all.is_empty(), Ordering::Relaxed);
    }
}
