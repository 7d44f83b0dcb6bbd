//! The fallback resolver's `main`. Its standard input is the socket to the daemon that started it.

use super::feed::HEARTBEAT_INTERVAL;
use super::handover::DATAGRAM_BYTES_MAX;
use super::message::{Container, Message, ZoneKey};
use crate::names::{ResolverView, SharedZone, Zones};
use rustix::io::Errno;
use rustix::net::SendFlags;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use shoal_node_drivers_network::{Netns, Resolver, Resolvers};
use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

pub(super) const NAME: &str = "shoal-resolver";
/// After this time without a message the daemon counts as hung. Most clients wait 5 s for a response.
const SILENCE_TIMEOUT: Duration = HEARTBEAT_INTERVAL.saturating_mul(4);

pub fn is_invoked() -> bool {
    std::env::args_os().next().is_some_and(|name| name == NAME)
}

/// Returns once the daemon has ended and no container is left to serve.
pub fn run() -> io::Result<()> {
    // Only for `ps`, which would show "exe".
    let _ = std::fs::write("/proc/self/comm", NAME);
    let daemon = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut attached = Message::receive(&daemon)?.1.into_iter();
    let handover = UnixDatagram::from(attached.next().ok_or(ErrorKind::InvalidData)?);
    handover.set_nonblocking(true)?;
    attached.try_for_each(shoal_node_os::netns::detach)?;
    let (sender, messages) = mpsc::channel(1);
    // A daemon may hang in the middle of a message.
    std::thread::Builder::new().spawn(move || {
        while Message::receive(&daemon).is_ok_and(|message| sender.blocking_send(message).is_ok()) {}
    })?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let state = State {
        resolvers: Resolvers::start(runtime.handle().clone()).map_err(io::Error::other)?,
        zones: HashMap::new(),
        containers: HashMap::new(),
        exits: JoinSet::new(),
    };
    runtime.block_on(state.serve(messages, handover))
}

struct State {
    resolvers: Resolvers,
    zones: HashMap<ZoneKey, SharedZone>,
    /// By id, each with its first process.
    containers: HashMap<String, (u32, Resolver)>,
    /// A resolver keeps the namespace and its addresses in existence, so it must not outlive the container.
    exits: JoinSet<(String, u32)>,
}

impl State {
    async fn serve(
        mut self,
        mut messages: mpsc::Receiver<(Message, Vec<OwnedFd>)>,
        handover: UnixDatagram,
    ) -> io::Result<()> {
        let handover = tokio::net::UnixDatagram::from_std(handover)?;
        let mut ids = vec![0; DATAGRAM_BYTES_MAX];
        let (mut has_daemon, mut is_serving, mut last_message) = (true, false, Instant::now());
        while has_daemon || !self.containers.is_empty() {
            tokio::select! {
                biased;
                Some(Ok((id, pid))) = self.exits.join_next() => self.remove_exited(&id, pid, has_daemon),
                // The daemon's last messages may add a container that the next daemon has taken over.
                received = handover.recv(&mut ids), if !has_daemon => {
                    for id in String::from_utf8_lossy(&ids[..received?]).lines() {
                        self.containers.remove(id);
                    }
                }
                message = messages.recv(), if has_daemon => {
                    (has_daemon, last_message) = (message.is_some(), Instant::now());
                    self.set_serving(&mut is_serving, !has_daemon);
                    if let Some((message, fds)) = message {
                        self.apply(message, fds);
                    }
                }
                () = sleep_until(last_message + SILENCE_TIMEOUT), if !is_serving => {
                    self.set_serving(&mut is_serving, true);
                }
            }
        }
        self.resolvers.finish_forwards().await;
        Ok(())
    }

    fn set_serving(&mut self, is_serving: &mut bool, wanted: bool) {
        if std::mem::replace(is_serving, wanted) == wanted {
            return;
        }
        for (id, (_, resolver)) in &mut self.containers {
            match wanted {
                true => resolver.start().unwrap_or_else(|error| report(id, &error)),
                false => resolver.stop(),
            }
        }
    }

    fn apply(&mut self, message: Message, fds: Vec<OwnedFd>) {
        match message {
            Message::Start | Message::Heartbeat => {}
            Message::PutZone(key, zone) => *self.zones.entry(key).or_default().write() = zone,
            Message::RemoveZone(key) => drop(self.zones.remove(&key)),
            Message::PutContainer(id, container) => {
                if let Err(error) = self.put(&id, container, fds) {
                    report(&id, &error);
                }
            }
            Message::RemoveContainer(id) => drop(self.containers.remove(&id)),
        }
    }

    fn put(&mut self, id: &str, container: Container, mut fds: Vec<OwnedFd>) -> io::Result<()> {
        let pid = container.pid;
        if self.containers.remove(id).is_none_or(|(old, _)| old != pid) {
            let process = Pid::from_raw(pid.cast_signed()).ok_or(ErrorKind::InvalidData)?;
            let process = match pidfd_open(process, PidfdFlags::empty()) {
                Err(Errno::SRCH) => return Ok(()),
                opened => opened?,
            };
            // SAFETY: an `OwnedFd` keeps its descriptor open until it is dropped.
            let process = unsafe { AsyncFd::register_with_interest(process, Interest::READABLE) }?;
            let id = id.to_owned();
            self.exits.spawn(async move {
                let _ = process.readable().await;
                (id, pid)
            });
        }
        let view = ResolverView::new(container.overrides);
        let zones = container.zones.iter().map(|key| self.zones.get(key).cloned());
        *view.zones.write() = Zones {
            zones: zones.collect::<Option<_>>().ok_or(ErrorKind::InvalidData)?,
            rules: container.rules,
        };
        let resolver = Netns::of_fd(fds.pop().ok_or(ErrorKind::InvalidData)?)
            .and_then(|netns| self.resolvers.share(Arc::new(netns), Arc::new(view), fds));
        self.containers
            .insert(id.to_owned(), (pid, resolver.map_err(io::Error::other)?));
        Ok(())
    }

    fn remove_exited(&mut self, id: &str, pid: u32, has_daemon: bool) {
        // The container may have been restarted.
        if self.containers.get(id).is_some_and(|(own, _)| *own != pid) {
            return;
        }
        self.containers.remove(id);
        // A daemon would send the zones without it.
        if !has_daemon {
            self.zones.values().for_each(|zone| zone.write().remove(id));
        }
    }
}

/// Sends an error to the daemon's log, if the daemon still reads.
fn report(container: &str, error: &dyn std::error::Error) {
    let line = format!("container {container}: {error}\n");
    let _ = rustix::net::send(
        io::stdin(),
        line.as_bytes(),
        SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
    );
}
