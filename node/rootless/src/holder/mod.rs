//! `shoal-holder`: the daemon's program under another name. It relays published ports and keeps pasta running.
//!
//! Its argument is the file of the engine's network namespace, and its standard input is the listening control socket.

mod connect;
mod pasta;
mod tcp;
mod udp;
mod vxlan;

use crate::processes::HOLDER;
use crate::protocol::{self, PastaStatus, Reply, Request, VERSION};
use anyhow::{Context, Result};
use nix::sched::{CloneFlags, setns};
use parking_lot::Mutex;
use rustix::net::{SocketFlags, accept_with};
use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};
use shoal_node_drivers_network::rootless::{Forward, PortKey};
use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::unix::AsyncFd;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

const THREADS_MAX: usize = 8;

/// Whether this process was started as the holder.
pub fn is_invoked() -> bool {
    std::env::args_os().next().is_some_and(|name| name == HOLDER)
}

/// Call it first in `main`.
pub fn run() -> Result<std::convert::Infallible> {
    // SAFETY: this process has opened nothing yet. It may have inherited sockets that systemd passed to the daemon.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, 0) };
    let netns = PathBuf::from(
        std::env::args_os()
            .nth(1)
            .context("no network namespace is given")?,
    );
    rustix::thread::set_name(c"shoal-holder")?;
    rustix::process::setsid()?;
    crate::cgroups::adopt(0)?;
    let namespace = std::fs::File::open(&netns)?;
    // That thread stays in the host's network namespace.
    let pasta = pasta::keep_running(netns)?;
    setns(namespace, CloneFlags::CLONE_NEWNET).context("could not enter the network namespace")?;
    let needed = CapabilitySet::NET_ADMIN;
    set_capabilities(
        None,
        CapabilitySets {
            effective: needed,
            permitted: needed,
            inheritable: CapabilitySet::empty(),
        },
    )?;
    let threads = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(THREADS_MAX);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name(HOLDER)
        .enable_all()
        .build()?;
    let mut holder = Holder {
        runtime,
        pasta,
        ports: HashMap::new(),
    };
    loop {
        match accept_with(io::stdin(), SocketFlags::CLOEXEC) {
            Ok(daemon) => while holder.serve(&daemon).is_ok() {},
            Err(_) => std::thread::sleep(connect::RETRY_DELAY),
        }
    }
}

struct Holder {
    runtime: Runtime,
    pasta: Arc<Mutex<PastaStatus>>,
    ports: HashMap<PortKey, (Arc<connect::Port>, JoinHandle<()>)>,
}

impl Holder {
    fn serve(&mut self, daemon: &OwnedFd) -> io::Result<()> {
        let reply = match protocol::receive(daemon)? {
            (Request::Status, _) => Reply::Status {
                version: VERSION,
                pasta: self.pasta.lock().clone(),
            },
            (Request::List, _) => {
                for (key, (port, _)) in &self.ports {
                    protocol::send(
                        daemon,
                        &Reply::Port(*key, port.forward()),
                        Some(port.socket.get_ref()),
                    )?;
                }
                Reply::Done
            }
            (Request::Set(key, forward), socket) => match self.set(key, forward, socket) {
                Ok(()) => Reply::Done,
                Err(error) => Reply::Failed(error.to_string()),
            },
            (Request::Close(key), _) => {
                if let Some((port, task)) = self.ports.remove(&key) {
                    task.abort();
                    let _ = self.runtime.block_on(task);
                    // The port must be free when the daemon gets the reply, and a UDP flow may be sending on it.
                    while Arc::strong_count(&port) > 1 {
                        std::thread::yield_now();
                    }
                }
                Reply::Done
            }
        };
        protocol::send(daemon, &reply, None)
    }

    fn set(&mut self, key: PortKey, forward: Forward, socket: Option<OwnedFd>) -> io::Result<()> {
        if let Some((port, _)) = self.ports.get(&key) {
            *port.forward.lock() = forward;
            return Ok(());
        }
        let socket = socket.ok_or(io::ErrorKind::InvalidInput)?;
        let _runtime = self.runtime.enter();
        rustix::io::ioctl_fionbio(&socket, true)?;
        match key.is_udp {
            true => udp::prepare(&socket, key.address.is_ipv6())?,
            false => tcp::prepare(&socket)?,
        }
        // SAFETY: an `OwnedFd` keeps its descriptor open until it is dropped.
        let socket = unsafe { AsyncFd::register_with_interest(socket, tokio::io::Interest::READABLE) }?;
        let port = Arc::new(connect::Port {
            socket,
            forward: Mutex::new(forward),
        });
        let task = match key.is_udp {
            true => shoal_node_spawn::spawn(udp::serve(port.clone())),
            false => shoal_node_spawn::spawn(tcp::serve(port.clone())),
        };
        self.ports.insert(key, (port, task));
        Ok(())
    }
}
