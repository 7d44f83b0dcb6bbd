//! Replies to the echo requests of other nodes. The kernel answers ARP and pings even if no process gets to run, but not these.
//!
//! The daemon and the shims of its tasks share one datagram socket, and any of them replies. A message is one byte.

use rustix::net::{RecvFlags, SendFlags, recvfrom, sendto};
use std::os::fd::AsFd;

pub const REQUEST: u8 = 1;
pub const REPLY: u8 = 2;
/// A flood must not keep the caller from its other work.
const MESSAGES_MAX: usize = 64;

/// Replies to the requests that are waiting. Never blocks.
pub fn reply(socket: impl AsFd) {
    for _ in 0..MESSAGES_MAX {
        let mut message = [0_u8; 1];
        let Ok((_, _, Some(sender))) = recvfrom(&socket, &mut message, RecvFlags::DONTWAIT) else {
            return;
        };
        if message == [REQUEST] {
            // The sender repeats its request.
            let _ = sendto(&socket, &[REPLY], SendFlags::DONTWAIT, &sender);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixDatagram;

    #[test]
    fn only_a_request_gets_a_reply() {
        let dir = tempfile::tempdir().unwrap();
        let [client, server] =
            ["client", "server"].map(|name| UnixDatagram::bind(dir.path().join(name)).unwrap());
        client.set_nonblocking(true).unwrap();
        for message in [&[REPLY][..], &[], &[7; 100], &[REQUEST]] {
            client.send_to(message, dir.path().join("server")).unwrap();
        }
        reply(&server);
        let mut received = [0; 8];
        assert_eq!((client.recv(&mut received).unwrap(), received[0]), (1, REPLY));
        assert!(client.recv(&mut received).is_err());
    }
}
