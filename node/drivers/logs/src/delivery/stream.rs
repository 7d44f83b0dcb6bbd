//! Records on a TCP, TLS or unix stream. A successful write only means that the local kernel has the bytes, so a record counts
//! as sent when the peer has acknowledged them and has not reset the connection.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use rustix::net::sockopt::{self, Timeout};
use rustls::{ClientConnection, StreamOwned};

use super::datagram::Datagrams;
use super::tls::Trust;
use super::{SEND_TIMEOUT, Sent, dial};
use crate::record::Entry;

/// Written at once, and so the most that a broken connection duplicates.
const BATCH_BYTES: usize = 256 << 10;
/// A load balancer without backends, or a TLS server that rejects our certificate, accepts a connection and ends it at once.
const NEW_CONNECTION_WAIT: Duration = Duration::from_millis(100);

trait Duplex: Read + Write {}
impl<T: Read + Write> Duplex for T {}

/// For drivers that work over both.
pub(super) enum Transport {
    Stream(ByteStream),
    Datagrams(Datagrams),
}

pub(super) enum Target {
    Tcp(String),
    Tls(String, Trust),
    Unix(String),
}

enum Socket {
    Tcp(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
    Unix(UnixStream),
}

pub(super) struct ByteStream {
    target: Target,
    connection: Option<Connection>,
}

struct Connection {
    socket: Socket,
    is_new: bool,
    /// Records that are being sent. A peer that is only slow keeps its connection, so that it gets none of them twice.
    in_flight: usize,
    unwritten: Vec<u8>,
}

impl ByteStream {
    pub fn new(target: Target) -> ByteStream {
        ByteStream {
            target,
            connection: None,
        }
    }

    /// Sends records from the start of `entries`; `encode` appends one to a buffer.
    pub fn send(&mut self, entries: &[Entry], encode: impl Fn(&Entry, &mut Vec<u8>)) -> io::Result<Sent> {
        let mut connection = self.connect()?;
        if connection.in_flight == 0 {
            while connection.in_flight < entries.len() && connection.unwritten.len() < BATCH_BYTES {
                encode(&entries[connection.in_flight], &mut connection.unwritten);
                connection.in_flight += 1;
            }
        }
        let result = match connection.complete() {
            Ok(()) => Ok(Sent::accepted(std::mem::take(&mut connection.in_flight))),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                Err(io::Error::other("the server is not reading"))
            }
            Err(error) => return Err(error),
        };
        self.connection = Some(connection);
        result
    }

    /// Sends a message and waits for a response that contains `expected`.
    pub fn request(&mut self, message: &[u8], expected: &[u8], timeout: Duration) -> io::Result<()> {
        let mut connection = self.connect()?;
        sockopt::set_socket_timeout(connection.socket.fd(), Timeout::Recv, Some(timeout))?;
        let stream = connection.socket.stream();
        stream.write_all(message)?;
        stream.flush()?;
        let (mut response, mut length) = ([0; 256], 0);
        while memchr::memmem::find(&response[..length], expected).is_none() {
            length += match stream.read(&mut response[length..]) {
                Ok(count @ 1..) => count,
                Ok(0) => return Err(io::Error::other("the server did not acknowledge a record")),
                Err(error) => {
                    return Err(io::Error::other(format!(
                        "the server did not acknowledge a record: {error}"
                    )));
                }
            };
        }
        self.connection = Some(connection);
        Ok(())
    }

    /// Takes the current connection, or makes a new one if the peer has closed that.
    fn connect(&mut self) -> io::Result<Connection> {
        if let Some(mut connection) = self.connection.take()
            && (connection.in_flight > 0 || connection.socket.is_open().unwrap_or(false))
        {
            return Ok(connection);
        }
        let socket = match &self.target {
            Target::Tcp(address) => Socket::Tcp(dial(address)?),
            Target::Tls(address, trust) => Socket::Tls(Box::new(trust.handshake(address, dial(address)?)?)),
            Target::Unix(path) => {
                let stream = UnixStream::connect(path)?;
                stream.set_write_timeout(Some(SEND_TIMEOUT))?;
                Socket::Unix(stream)
            }
        };
        Ok(Connection {
            socket,
            is_new: true,
            in_flight: 0,
            unwritten: Vec::new(),
        })
    }
}

impl Connection {
    /// Writes what is left and waits until the peer has it. After `WouldBlock` it can be called again.
    fn complete(&mut self) -> io::Result<()> {
        while !self.unwritten.is_empty() {
            match self.socket.stream().write(&self.unwritten) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => drop(self.unwritten.drain(..count)),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.unwritten = Vec::new();
        self.socket.stream().flush()?;
        let (started, mut pause) = (Instant::now(), Duration::from_micros(250));
        while unacknowledged_bytes(self.socket.fd())? > 0 {
            sockopt::socket_error(self.socket.fd())??;
            if started.elapsed() > SEND_TIMEOUT {
                return Err(ErrorKind::WouldBlock.into());
            }
            std::thread::sleep(pause);
            pause = (pause * 2).min(Duration::from_millis(20));
        }
        if std::mem::take(&mut self.is_new) {
            std::thread::sleep(NEW_CONNECTION_WAIT);
        }
        // An orderly close means that the peer has read everything; with unread bytes it resets the connection.
        self.socket.is_open().map(drop)
    }
}

impl Socket {
    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Socket::Tcp(socket) => socket.as_fd(),
            Socket::Tls(stream) => stream.sock.as_fd(),
            Socket::Unix(socket) => socket.as_fd(),
        }
    }

    fn stream(&mut self) -> &mut dyn Duplex {
        match self {
            Socket::Tcp(socket) => socket,
            Socket::Tls(stream) => stream,
            Socket::Unix(socket) => socket,
        }
    }

    /// Discards what the peer has sent. False if it has closed the connection in order, an error if otherwise.
    fn is_open(&mut self) -> io::Result<bool> {
        sockopt::socket_error(self.fd())??;
        rustix::io::ioctl_fionbio(self.fd(), true)?;
        let read = io::copy(&mut self.stream().take(64 << 10), &mut io::sink());
        rustix::io::ioctl_fionbio(self.fd(), false)?;
        match read {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(true),
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
            _ => Ok(false),
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Socket::Tls(stream) = self {
            stream.conn.send_close_notify();
            let _ = stream.conn.write_tls(&mut stream.sock);
        }
    }
}

/// Bytes that a TCP peer has not acknowledged, or that a unix peer has not read (`SIOCOUTQ`).
fn unacknowledged_bytes(socket: BorrowedFd<'_>) -> io::Result<i32> {
    let mut bytes: nix::libc::c_int = 0;
    // SAFETY: the descriptor is open, and this request writes one int, to a place that is valid for it.
    let result = unsafe { nix::libc::ioctl(socket.as_raw_fd(), nix::libc::TIOCOUTQ, &raw mut bytes) };
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::super::mock;
    use super::*;
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;

    fn pair() -> (TcpListener, ByteStream) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        (listener, ByteStream::new(Target::Tcp(address)))
    }

    fn send(stream: &mut ByteStream, line: &str) -> io::Result<Sent> {
        stream.send(&mock::entries(&[line]), |entry, out| out.extend(&entry.line))
    }

    #[test]
    fn the_record_after_a_server_restart_arrives() {
        let (listener, mut stream) = pair();
        for line in ["before", "after"] {
            // The close of the last connection may still be on its way.
            send(&mut stream, line)
                .or_else(|_| send(&mut stream, line))
                .expect("sent");
            listener.set_nonblocking(true).expect("set");
            let mut received = String::new();
            let (connection, _) = listener.accept().expect("a new connection");
            BufReader::new(connection)
                .read_line(&mut received)
                .expect("a line");
            assert_eq!(received.trim(), line);
        }
    }

    #[test]
    fn a_connection_closed_unread_has_sent_nothing() {
        let (listener, mut stream) = pair();
        stream.connection = Some(stream.connect().expect("connected"));
        let connection = stream.connection.as_mut().expect("a connection");
        connection
            .socket
            .stream()
            .write_all(b"unread\n")
            .expect("written");
        connection.in_flight = 1;
        drop(listener.accept().expect("a client"));
        send(&mut stream, "unread").expect_err("reset");
    }
}
