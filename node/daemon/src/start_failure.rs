//! Reports why the daemon could not start to the clients that wait at systemd's socket. They would otherwise wait through
//! every restart.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::AddressFamily;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::{BorrowedFd, RawFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};

const FIRST_PASSED: RawFd = 3;
/// For a client's next request: Docker's CLI repeats its ping with GET.
const NEXT_CLIENT_TIMEOUT: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 300_000_000,
};
/// The next attempt to start is delayed by about this much at most.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(200);
const REQUEST_BYTES_MAX: u64 = 64 << 10;

/// Copies of the Unix sockets that systemd has passed. Only clients that may use the whole API can connect to them.
pub struct WaitingClients(Vec<UnixListener>);

impl WaitingClients {
    /// Must be called before any file is opened or closed.
    pub fn find() -> Self {
        let number = |name| std::env::var(name).ok()?.parse::<u32>().ok();
        let count = number("LISTEN_FDS").filter(|_| number("LISTEN_PID") == Some(std::process::id()));
        let passed = (FIRST_PASSED..).take(count.unwrap_or(0) as usize);
        let listeners = passed.filter_map(|fd| {
            // SAFETY: these variables say that the descriptor is open, and nothing has taken it yet.
            let fd = unsafe { BorrowedFd::borrow_raw(fd) };
            let is_unix = rustix::net::sockopt::socket_domain(fd) == Ok(AddressFamily::UNIX);
            Some(fd.try_clone_to_owned().ok().filter(|_| is_unix)?.into())
        });
        Self(listeners.collect())
    }

    /// Responds to each of them with `error`.
    pub fn refuse(self, error: &str) {
        let (begun, mut timeout) = (Instant::now(), Timespec::default());
        while begun.elapsed() < TOTAL_TIMEOUT {
            let mut polled = Vec::from_iter(self.0.iter().map(|socket| PollFd::new(socket, PollFlags::IN)));
            let _ = poll(&mut polled, Some(&timeout));
            let ready = polled
                .iter()
                .position(|socket| socket.revents().contains(PollFlags::IN));
            let Some(ready) = ready else { return };
            // A client may have left.
            let _ = self.0[ready]
                .accept()
                .and_then(|(client, _)| respond(&client, error));
            timeout = NEXT_CLIENT_TIMEOUT;
        }
    }
}

fn respond(mut client: &UnixStream, error: &str) -> io::Result<()> {
    client.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    client.set_write_timeout(Some(REQUEST_TIMEOUT))?;
    let lines = BufReader::new(client.take(REQUEST_BYTES_MAX)).lines();
    let head: Vec<String> = lines
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty())
        .collect();
    let body = serde_json::json!({"message": error}).to_string();
    // The response to HEAD has no body, so a header has the text too.
    let mut response = format!(
        "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         X-Shoal-Start-Error: {}\r\n\r\n",
        body.len(),
        error.replace(char::is_control, " ")
    );
    if !head.first().is_some_and(|line| line.starts_with("HEAD ")) {
        response += &body;
    }
    client.write_all(response.as_bytes())
}
