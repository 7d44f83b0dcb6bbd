//! Shows other nodes that this host runs its processes, also while the daemon is away.

use std::os::fd::OwnedFd;

use rustix::event::epoll::EventFlags;
use shoal_node_drivers_shim::ECHO_FDS;

use crate::event_loop::EventLoop;
use crate::poll::Token;

impl EventLoop {
    fn echo_sockets(&self) -> impl Iterator<Item = &OwnedFd> {
        self.stored_fds.get(ECHO_FDS).into_iter().flatten()
    }

    /// All shims of the host share the socket, and a request wakes one of them.
    pub fn watch_echo(&self) {
        for socket in self.echo_sockets() {
            let flags = EventFlags::IN | EventFlags::EXCLUSIVE;
            if let Err(error) = self.poll.add(socket, Token::Echo, flags) {
                log_error!("shoal-shim: could not watch the socket for echo requests: {error}");
            }
        }
    }

    /// Must precede the close: epoll keeps watching a socket that another process has open.
    pub fn unwatch_echo(&self) {
        self.echo_sockets().for_each(|socket| self.poll.remove(socket));
    }

    pub fn reply_to_echo(&self) {
        self.echo_sockets().for_each(shoal_node_os::echo::reply);
    }
}
