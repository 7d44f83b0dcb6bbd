//! Streams that end early. Neither the client nor the process may take a part for the whole.
//!
//! A client that stalls the container's main process for five minutes is cut off. An exec's client stalls only its own
//! process, so it has no such limit.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};
use shoal_node_drivers_shim::frame;

use crate::attach::Client;
use crate::event_loop::{CONTAINER, EventLoop};

/// How long a client may take nothing while something waits for it.
const STALL_MAX: Duration = Duration::from_secs(300);

/// Since when the client has held back the container's main process.
fn stalled_since(client: &Client) -> Option<Instant> {
    client
        .stalled
        .filter(|_| client.process == CONTAINER && !client.closing)
}

impl EventLoop {
    /// Cuts off the clients that have stalled for too long. Returns the time until the next could be due.
    pub fn cut_stalled(&mut self) -> Option<Duration> {
        // The client of a tied container is its daemon, which takes everything in the end.
        if self.owner.is_some() {
            return None;
        }
        let tty = self.processes.get(&CONTAINER).is_some_and(|process| process.tty);
        let mut due = Vec::new();
        for (&id, client) in &mut self.clients {
            if stalled_since(client).is_some_and(|since| since.elapsed() >= STALL_MAX) {
                if !tty {
                    client
                        .queue
                        .push(&frame::stream_header(frame::SYSTEM_ERROR, frame::STALLED.len()));
                }
                client.queue.push(frame::STALLED);
                due.push(id);
            }
        }
        for id in due {
            // The rest of its input is not read, even if it is complete.
            if let Some(client) = self.clients.get_mut(&id) {
                client.wants.guard_input = true;
            }
            self.cut_input(id);
            self.close_client(id);
            self.hold_or_release(CONTAINER);
        }
        let oldest = self.clients.values().filter_map(stalled_since).min()?;
        Some(STALL_MAX.saturating_sub(oldest.elapsed()))
    }

    /// Ends a client's guarded input without an end of file, at which `psql` would commit half of a dump. A process that
    /// has received a part is killed, so that it does not hold its locks for ever. Any other may need no input.
    pub fn cut_input(&mut self, id: u32) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        let Some(process) = self.processes.get(&client.process) else {
            return;
        };
        if !client.wants.guard_input || client.input_ended || !process.input_once || process.tty {
            return;
        }
        client.input_ended = true;
        if !client.input_begun || process.input.is_none() {
            return;
        }
        log_error!("shoal-shim: killing process {}: its input was cut", process.pid);
        // It leads its group and is not reaped yet, so the number is still its own.
        if process.reaper.is_none()
            && let Some(group) = i32::try_from(process.pid).ok().and_then(Pid::from_raw)
        {
            let _ = kill_process_group(group, Signal::KILL);
        }
        if let Err(error) = process.signal(libc::SIGKILL) {
            log_error!("shoal-shim: could not kill process {}: {error}", process.pid);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::event_loop::{Container, Gate};
    use crate::log::Log;
    use crate::pipe::Pipes;
    use crate::poll::Poll;

    #[test]
    fn a_stalled_client_of_the_container_gets_an_error() {
        let container = Container {
            run_dir: Default::default(),
            exit_file: Default::default(),
            running: shoal_node_drivers_shim::Running {
                pid: 0,
                start_ticks: 0,
                started_at: std::time::UNIX_EPOCH,
            },
            gate: Gate::Open,
            external: None,
            kept: Vec::new(),
            cgroup: None,
            oom: None,
            oom_kills: 0,
            seccomp: None,
            selinux_label: None,
            own_pids: true,
            ended: Default::default(),
        };
        let (poll, pipes) = (Poll::new().unwrap(), Pipes::new().unwrap());
        let listener = UnixStream::pair().unwrap().0.into();
        let mut shim = EventLoop::new(poll, pipes, listener, container, Log::new(None));
        let exec = shim.new_key();
        let _peers = [CONTAINER, exec].map(|key| {
            let (socket, peer) = UnixStream::pair().unwrap();
            socket.set_nonblocking(true).unwrap();
            shim.attach(socket.into(), key, EventLoop::container_streams(false), &[], &[]);
            shim.deliver(key, 0, false, &vec![0; 16 << 20]);
            peer
        });
        assert!(shim.cut_stalled().is_some());
        assert_eq!(shim.clients.len(), 2);

        for client in shim.clients.values_mut() {
            client.stalled = Some(client.stalled.unwrap() - STALL_MAX);
        }
        assert_eq!(shim.cut_stalled(), None);
        for client in shim.clients.values_mut() {
            assert_eq!(client.closing, client.process == CONTAINER);
            let error = [&frame::stream_header(3, frame::STALLED.len())[..], frame::STALLED].concat();
            client.queue.flush_with(|rest| {
                assert_eq!(rest.ends_with(&error), client.closing);
                Ok(rest.len())
            });
        }
    }
}
