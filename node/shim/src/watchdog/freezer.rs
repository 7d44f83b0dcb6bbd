//! Keeps the cgroup frozen while a pause, a hold or an expired lease needs it. Nothing here waits.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{SendFlags, SocketFlags};
use shoal_node_drivers_cgroup::Cgroup;
use shoal_node_drivers_shim::{FreezerReply, FreezerRequest, frame};

use super::flag::Flag;

const CLIENTS_MAX: usize = 256;
/// Bounds of the interval at which an incomplete freeze is checked. cgroup v1 has no notification.
const CHECK_MIN: Duration = Duration::from_micros(200);
const CHECK_MAX: Duration = Duration::from_millis(100);

pub struct Freezer<'a> {
    group: &'a Cgroup,
    paused: &'a Flag,
    listener: OwnedFd,
    clients: Vec<Client>,
    state: State,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Thawed,
    Freezing { since: Duration },
    Frozen,
}

struct Client {
    socket: OwnedFd,
    request: Option<FreezerRequest>,
    last_reply: Option<FreezerReply>,
}

impl<'a> Freezer<'a> {
    pub fn new(group: &'a Cgroup, paused: &'a Flag, listener: OwnedFd) -> Self {
        Self {
            group,
            paused,
            listener,
            clients: Vec::new(),
            state: if paused.get() {
                State::Frozen
            } else {
                State::Thawed
            },
        }
    }

    pub fn sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let clients = self.clients.iter().map(|client| client.socket.as_fd());
        clients.chain([self.listener.as_fd()])
    }

    /// Takes new requests, and drops the holds that have ended. Returns whether the container is to be killed.
    pub fn receive(&mut self, now: Duration) -> bool {
        while let Ok(socket) = rustix::net::accept_with(&self.listener, SocketFlags::NONBLOCK) {
            if self.clients.len() < CLIENTS_MAX {
                self.clients.push(Client {
                    socket,
                    request: None,
                    last_reply: None,
                });
            }
        }
        let mut kill = false;
        self.clients.retain_mut(|client| {
            let mut buffer = [0; 256];
            match rustix::io::read(&client.socket, &mut buffer[..]) {
                Err(Errno::AGAIN | Errno::INTR) => {}
                Ok(length) if client.request.is_none() => {
                    // A request is one small write, so it arrives whole.
                    let Ok(Some((request, _))) = frame::take(&buffer[..length]) else {
                        return false;
                    };
                    match request {
                        FreezerRequest::Pause => self.paused.set(true),
                        FreezerRequest::Unpause => self.paused.set(false),
                        FreezerRequest::Kill => kill = true,
                        FreezerRequest::Hold { .. } | FreezerRequest::WatchLease => {}
                    }
                    client.request = Some(request);
                }
                _ => return false,
            }
            client.deadline().is_none_or(|deadline| now < deadline)
        });
        kill
    }

    /// Writes the freezer and replies. Returns when to do so again, and fails only if an expired lease is not enforced.
    pub fn converge(&mut self, now: Duration, lease_expired: bool) -> io::Result<Option<Duration>> {
        let hold_end = self.clients.iter().filter_map(Client::deadline).min();
        let wanted = lease_expired || hold_end.is_some() || self.paused.get();
        let failure = match self.write(wanted, now) {
            Err(error) if lease_expired => return Err(io::Error::other(error)),
            written => written.err().map(|error| FreezerReply::Failed(error.to_string())),
        };
        for client in &mut self.clients {
            match (client.request, &failure) {
                (None, _) => {}
                (Some(FreezerRequest::WatchLease), _) => {
                    client.reply(FreezerReply::LeaseExpired(lease_expired))
                }
                (_, Some(failure)) => client.reply(failure.clone()),
                (Some(FreezerRequest::Unpause), _) => client.reply(FreezerReply::Done),
                _ if self.state == State::Frozen => client.reply(FreezerReply::Done),
                _ => {}
            }
        }
        let check = match self.state {
            State::Freezing { since } => {
                Some(now + (now.saturating_sub(since) / 8).clamp(CHECK_MIN, CHECK_MAX))
            }
            _ => failure.map(|_| now + CHECK_MAX),
        };
        Ok(hold_end.into_iter().chain(check).min())
    }

    fn write(&mut self, frozen: bool, now: Duration) -> Result<(), shoal_node_drivers_cgroup::Error> {
        match (frozen, self.state) {
            (false, State::Thawed) | (true, State::Frozen) => {}
            (false, _) => {
                self.group.thaw()?;
                self.state = State::Thawed;
            }
            (true, state) => {
                if state == State::Thawed {
                    self.state = State::Freezing { since: now };
                }
                if self.group.try_freeze()? {
                    self.state = State::Frozen;
                }
            }
        }
        Ok(())
    }
}

impl Client {
    fn deadline(&self) -> Option<Duration> {
        match self.request? {
            FreezerRequest::Hold { deadline } => Some(deadline),
            _ => None,
        }
    }

    /// Sends nothing twice in a row.
    fn reply(&mut self, reply: FreezerReply) {
        if self.last_reply.as_ref() != Some(&reply)
            && let Ok(bytes) = frame::encode(&reply)
            && rustix::net::send(&self.socket, &bytes, SendFlags::NOSIGNAL).is_ok()
        {
            self.last_reply = Some(reply);
        }
    }
}
