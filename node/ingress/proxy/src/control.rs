//! Serves the daemon's requests, and decides when the process ends.

use crate::accept::{ACCEPT_PAUSE, Acceptor, Listener};
use crate::entries::Entries;
use crate::retreat;
use crate::shared::Shared;
use rustix::fs::Mode;
use rustix::process::{Resource, getrlimit, setrlimit, umask};
use shoal_node_ingress_protocol::{Channel, Counters, Request, Response, VERSION};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Mutex;

const TICK: Duration = Duration::from_secs(1);

struct Control {
    shared: &'static Shared,
    acceptor: Acceptor,
    entries: Entries,
    listeners: Vec<Listener>,
}

pub async fn run(socket: &Path) -> io::Result<()> {
    // The first process of a PID namespace ignores signals that it does not handle.
    let mut terminate = signal(SignalKind::terminate())?;
    let entries = Entries::new(raise_file_limit());
    let daemons = bind(socket)?;
    let shared: &'static Shared = Box::leak(Box::default());
    shared.log.start()?;
    let acceptor = Acceptor::start(shared)?;
    tokio::spawn(retreat::survey::run(shared));
    let control = Arc::new(Mutex::new(Control {
        shared,
        acceptor,
        entries,
        listeners: Vec::new(),
    }));
    let mut ticks = tokio::time::interval(TICK);
    while !shared.retiring.load(Relaxed) || shared.admission.connections() > 0 {
        tokio::select! {
            accepted = daemons.accept() => match accepted {
                Ok((stream, _)) => drop(tokio::spawn(converse(stream.into(), control.clone()))),
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            },
            _ = ticks.tick() => control.lock().await.tick(),
            _ = terminate.recv() => break,
        }
    }
    // Lets the last response and log lines out, without depending on their readers.
    tokio::time::sleep(2 * crate::log::BATCH).await;
    Ok(())
}

fn raise_file_limit() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let _ = setrlimit(Resource::Nofile, limit);
    getrlimit(Resource::Nofile)
        .current
        .map_or(usize::MAX, |files| files as usize)
}

fn bind(socket: &Path) -> io::Result<UnixListener> {
    if socket
        .symlink_metadata()
        .is_ok_and(|found| found.file_type().is_socket())
    {
        std::fs::remove_file(socket)?;
    }
    umask(Mode::from_raw_mode(0o177));
    UnixListener::bind(socket)
}

async fn converse(mut channel: Channel, control: Arc<Mutex<Control>>) -> io::Result<()> {
    loop {
        let result = match channel.receive().await {
            Ok((request, fds)) => control.lock().await.execute(request, fds).await,
            Err(error) if error.kind() == ErrorKind::InvalidData => Err(error),
            Err(error) => return Err(error),
        };
        let (response, fds) = result.unwrap_or_else(|error| {
            let error = Some(error.to_string());
            (
                Response {
                    version: VERSION,
                    error,
                    ..Response::default()
                },
                Vec::new(),
            )
        });
        channel
            .send(&response, &fds.iter().map(AsFd::as_fd).collect::<Vec<_>>())
            .await?;
    }
}

impl Control {
    fn tick(&mut self) {
        self.entries.close_idle();
        self.entries.check_health();
        if let Some(table) = self.entries.expire() {
            self.shared.table.store(Arc::new(table));
        }
    }

    async fn execute(&mut self, request: Request, fds: Vec<OwnedFd>) -> io::Result<(Response, Vec<OwnedFd>)> {
        let (mut counters, mut copies) = (None, Vec::new());
        self.shared.gate.hear(&request);
        match request {
            Request::Status => {}
            Request::Counters => counters = Some(self.counters()),
            Request::Update(update) => self.shared.table.store(Arc::new(self.entries.apply(update))),
            Request::Listen(_) if self.shared.retiring.load(Relaxed) => {
                return Err(io::Error::other("a retired proxy takes no listeners"));
            }
            Request::Listen(schemes) if schemes.len() != fds.len() => {
                return Err(io::Error::other(format!(
                    "expected {} listeners, but received {}",
                    schemes.len(),
                    fds.len()
                )));
            }
            Request::Listen(schemes) => {
                let listeners = schemes
                    .into_iter()
                    .zip(fds)
                    .map(|(scheme, fd)| self.acceptor.listen(scheme, fd));
                let listeners = listeners.collect::<io::Result<_>>()?;
                self.replace_listeners(listeners).await;
            }
            Request::Listeners => {
                for listener in &self.listeners {
                    copies.push(listener.socket.try_clone()?);
                }
            }
            Request::Retire => {
                self.replace_listeners(Vec::new()).await;
                self.shared.retiring.store(true, Relaxed);
            }
        }
        let response = Response {
            version: VERSION,
            error: None,
            listeners: self.listeners.iter().map(|listener| listener.scheme).collect(),
            retiring: self.shared.retiring.load(Relaxed),
            connections: self.shared.admission.connections() as u64,
            busy: self.entries.busy(),
            refused: self.entries.refused(),
            failing: self.entries.failing(),
            at_fault: self.entries.at_fault(),
            proven: self.entries.proven(),
            unserved: self.entries.unserved(),
            counters,
        };
        Ok((response, copies))
    }

    async fn replace_listeners(&mut self, listeners: Vec<Listener>) {
        for old in std::mem::replace(&mut self.listeners, listeners) {
            old.close().await;
        }
    }

    fn counters(&self) -> Counters {
        Counters {
            services: self.entries.counters(),
            unrouted: self.shared.unrouted.load(Relaxed),
            failed_handshakes: self.shared.failed_handshakes.load(Relaxed),
            refused_connections: self.shared.refused_connections.load(Relaxed),
            dropped_log_lines: self.shared.log.dropped(),
        }
    }
}
