//! The daemon's side: starts the fallback resolver, and keeps its copy of the resolvers current.

use super::handover::{self, Predecessors};
use super::message::{Container, Message, ZoneKey};
use super::process::NAME;
use crate::names::{ResolverView, SharedZone, Zones};
use crate::table::Inner;
use rustix::net::RecvFlags;
use shoal_node_os::netns;
use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// A process that reads nothing for this long is replaced.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(60);
/// A changed zone is sent whole. Pausing for this multiple of an update's duration bounds the share of a CPU that it takes.
const PAUSE_FACTOR: u32 = 20;

/// A running container whose queries this daemon serves.
struct Served {
    id: String,
    pid: u32,
    view: Arc<ResolverView>,
}

/// The process, and what it has received.
struct Replica {
    process: Child,
    socket: UnixStream,
    /// Each with its count of changes. The reference keeps the key, which is its address, from being reused.
    zones: HashMap<ZoneKey, (SharedZone, u64)>,
    containers: HashMap<String, Container>,
}

/// Runs until the table is dropped, and then leaves the process to continue alone.
pub(super) fn run(table: &Weak<Inner>, changes: &Receiver<()>, directory: &Path, mut earlier: Predecessors) {
    let mut replica: Option<Replica> = None;
    let (mut served, mut next_start, mut delay) = (Vec::new(), Instant::now(), HEARTBEAT_INTERVAL);
    loop {
        let received = match replica.is_none() && served.is_empty() && earlier.is_empty() {
            true => changes.recv().map_err(RecvTimeoutError::from),
            false => changes.recv_timeout(HEARTBEAT_INTERVAL),
        };
        let (Some(table), begun) = (table.upgrade(), Instant::now()) else {
            return;
        };
        if received.is_ok() {
            served = list_served(&table);
        }
        let result = match &mut replica {
            Some(replica) if received.is_ok() => replica.update(&table, &served),
            Some(replica) => replica.send_heartbeat().inspect(|()| delay = HEARTBEAT_INTERVAL),
            None if served.is_empty() || begun < next_start => Ok(()),
            None => Replica::start(directory).and_then(|new| replica.insert(new).update(&table, &served)),
        };
        drop(table);
        if let Err(error) = result {
            tracing::warn!(%error, "could not update the resolver that serves while the daemon is stopped; restarting it");
            if let Some(mut failed) = replica.take() {
                let _ = failed.process.kill().and_then(|()| failed.process.wait());
            }
            next_start = Instant::now() + delay;
            delay = RESTART_DELAY_MAX.min(delay * 2);
        }
        // After the update, so that a crash in between leaves no container unserved.
        if !earlier.is_empty() {
            earlier.relieve(&Vec::from_iter(served.iter().map(|one| one.id.clone())));
        }
        std::thread::sleep(HEARTBEAT_INTERVAL.min(begun.elapsed() * PAUSE_FACTOR));
    }
}

fn list_served(table: &Inner) -> Vec<Served> {
    let state = table.state.lock();
    let served = state.allocations.iter().filter_map(|(id, held)| {
        held.resolver.as_ref().filter(|resolver| resolver.is_started())?;
        Some(Served {
            id: id.clone(),
            pid: held.pid?,
            view: held.view.clone()?,
        })
    });
    served.collect()
}

/// Returns the descriptors of [`Message::PutContainer`], unless the container has ended.
fn descriptors(table: &Inner, served: &Served) -> io::Result<Option<Vec<OwnedFd>>> {
    let state = table.state.lock();
    let held = state.allocations.get(&served.id);
    let held = held.filter(|held| held.pid == Some(served.pid));
    let Some((resolver, netns)) = held.and_then(|held| held.resolver.as_ref().zip(held.netns.as_ref()))
    else {
        return Ok(None);
    };
    let mut fds = resolver.duplicate_fds()?;
    fds.push(netns.try_clone_fd().map_err(io::Error::other)?);
    Ok(Some(fds))
}

fn key(zone: &SharedZone) -> ZoneKey {
    Arc::as_ptr(zone).addr()
}

impl Replica {
    fn start(directory: &Path) -> io::Result<Self> {
        let mut attached = vec![OwnedFd::from(handover::bind(directory)?)];
        if netns::is_detached() {
            attached.push(netns::in_engine(|| File::open("/proc/thread-self/ns/net"))?.into());
        }
        let (socket, theirs) = UnixStream::pair()?;
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        Message::Start.send(&socket, &attached)?;
        let mut command = Command::new("/proc/self/exe");
        // Its own group spares it the Ctrl-C of a daemon in a terminal.
        command
            .arg0(NAME)
            .process_group(0)
            .current_dir("/")
            .env_remove("NOTIFY_SOCKET");
        command
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Ok(Self {
            process: command.spawn()?,
            socket,
            zones: HashMap::new(),
            containers: HashMap::new(),
        })
    }

    /// Also logs the errors that the process has reported.
    fn send_heartbeat(&self) -> io::Result<()> {
        let mut text = [0; 1024];
        if let Ok((length, _)) = rustix::net::recv(&self.socket, &mut text[..], RecvFlags::DONTWAIT) {
            for error in String::from_utf8_lossy(&text[..length]).lines() {
                tracing::warn!(
                    error,
                    "could not prepare a container's lookups for a stop of the daemon"
                );
            }
        }
        Message::Heartbeat.send(&self.socket, &[])
    }

    fn update(&mut self, table: &Inner, served: &[Served]) -> io::Result<()> {
        let mut used = HashSet::new();
        for one in served {
            let Zones { zones, rules } = one.view.zones.read().clone();
            for zone in zones.iter().filter(|zone| used.insert(key(zone))) {
                self.put_zone(zone)?;
            }
            let container = Container {
                pid: one.pid,
                overrides: one.view.dns_overrides.clone(),
                zones: zones.iter().map(key).collect(),
                rules,
            };
            if self.containers.get(&one.id) != Some(&container)
                && let Some(fds) = descriptors(table, one)?
            {
                Message::PutContainer(one.id.clone(), container.clone()).send(&self.socket, &fds)?;
                self.containers.insert(one.id.clone(), container);
            }
        }
        let ids: HashSet<&String> = served.iter().map(|one| &one.id).collect();
        for (id, _) in self.containers.extract_if(|id, _| !ids.contains(id)) {
            Message::RemoveContainer(id).send(&self.socket, &[])?;
        }
        for (key, _) in self.zones.extract_if(|key, _| !used.contains(key)) {
            Message::RemoveZone(key).send(&self.socket, &[])?;
        }
        self.send_heartbeat()
    }

    fn put_zone(&mut self, shared: &SharedZone) -> io::Result<()> {
        let sent = self.zones.get(&key(shared)).map(|(_, changes)| *changes);
        if sent == Some(shared.read().changes()) {
            return Ok(());
        }
        let zone = shared.read().clone();
        self.zones.insert(key(shared), (shared.clone(), zone.changes()));
        Message::PutZone(key(shared), zone).send(&self.socket, &[])
    }
}
