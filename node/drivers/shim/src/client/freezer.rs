//! The client of a container's watchdog: bounded freezes, pauses, and the state of a lease that freezes.

use std::io;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::RecvFlags;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::sync::{Mutex, watch};
use tokio::time::{timeout, timeout_at};

use super::{Error, Shim, connection};
use crate::{FREEZER_SOCKET_NAME, FreezerReply, FreezerRequest, Lease, Request, boot_time, frame};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Freezer {
    /// Keeps a watchdog from starting while this daemon writes the freezer itself.
    handover: Mutex<()>,
    state: watch::Sender<FreezeState>,
}

/// What this daemon knows of a container's freezes, apart from pauses.
#[derive(Clone, Debug, Default)]
pub struct FreezeState {
    /// The total length of the holds that were dropped.
    ended_holds: Duration,
    pub lease_expired: bool,
    pub lease_expiries: u64,
    lease_freezes: bool,
    /// The start and deadline of the others.
    holds: Vec<(Instant, Instant)>,
}

impl FreezeState {
    /// The total length of all holds so far.
    pub fn held_for(&self) -> Duration {
        let lengths = self
            .holds
            .iter()
            .map(|(since, deadline)| Instant::now().min(*deadline) - *since);
        self.ended_holds + lengths.sum::<Duration>()
    }
}

/// Keeps a container frozen until it is dropped, its deadline passes or this process ends.
pub struct Hold {
    stream: UnixStream,
    state: watch::Sender<FreezeState>,
    since: Instant,
    deadline: Instant,
}

impl Hold {
    /// Whether no process of the container has run since the hold was granted.
    pub fn is_intact(&self) -> bool {
        let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
        rustix::net::recv(&self.stream, &mut [0u8; 1], flags) == Err(Errno::AGAIN)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.state.send_modify(|state| {
            state.ended_holds += Instant::now().min(self.deadline) - self.since;
            if let Some(index) = state
                .holds
                .iter()
                .position(|at| *at == (self.since, self.deadline))
            {
                state.holds.swap_remove(index);
            }
        });
    }
}

impl Shim {
    /// Starts the container's watchdog unless it has one. Returns false if the shim is too old for holds.
    pub async fn prepare_holds(&self) -> Result<bool, Error> {
        let _handover = self.inner.freezer.handover.lock().await;
        if self.connect_watchdog().await?.is_some() {
            return Ok(true);
        }
        let start = async {
            // An older shim closes the connection at an unknown request, which would look like its death.
            if !self.status().await?.can_hold {
                return Ok(false);
            }
            self.ask(Request::StartWatchdog).await.map(|()| true)
        };
        let stuck = "its shim does not respond: check the disk of the container's log";
        timeout(REQUEST_TIMEOUT, start)
            .await
            .map_err(|_| Error::Refused(stuck.into()))?
    }

    /// Returns once every process is frozen. Needs [`Self::prepare_holds`].
    pub async fn hold(&self, deadline: Instant) -> Result<Hold, Error> {
        let since = Instant::now();
        let request = FreezerRequest::Hold {
            deadline: boot_time().saturating_add(deadline - since),
        };
        let stream = self.connect_watchdog().await?.ok_or(Error::Gone)?;
        let state = self.inner.freezer.state.clone();
        state.send_modify(|state| state.holds.push((since, deadline)));
        let mut hold = Hold {
            stream,
            state,
            since,
            deadline,
        };
        match timeout_at(deadline.into(), call(&mut hold.stream, request)).await {
            Ok(reply) if Instant::now() < deadline => reply.map(|_| hold),
            _ => Err(not_frozen()),
        }
    }

    /// Pauses or resumes through the watchdog. Without one, `directly` writes the freezer.
    pub async fn set_paused(&self, paused: bool, directly: impl FnOnce()) -> Result<(), Error> {
        let _handover = self.inner.freezer.handover.lock().await;
        let Some(mut stream) = self.connect_watchdog().await? else {
            if self.freeze_state().lease_freezes {
                return Err(Error::Gone);
            }
            directly();
            return Ok(());
        };
        let request = if paused {
            FreezerRequest::Pause
        } else {
            FreezerRequest::Unpause
        };
        let reply = timeout(REQUEST_TIMEOUT, call(&mut stream, request)).await;
        reply.map_err(|_| not_frozen())?.map(drop)
    }

    /// Sends a stop signal. A container that its lease has frozen may not run to handle one, so it is killed.
    pub async fn signal_to_stop(&self, signal: i32) -> Result<(), Error> {
        let is_frozen = self.freeze_state().lease_expired;
        self.signal(if is_frozen { libc::SIGKILL } else { signal }).await
    }

    pub fn freeze_state(&self) -> FreezeState {
        self.inner.freezer.state.borrow().clone()
    }

    /// Waits for the end of the current holds.
    pub async fn holds_ended(&self) {
        let mut state = self.inner.freezer.state.subscribe();
        let last = state.borrow().holds.iter().map(|(_, deadline)| *deadline).max();
        if let Some(last) = last {
            let _ = timeout_at(last.into(), state.wait_for(|state| state.holds.is_empty())).await;
        }
    }

    /// Returns false if the container has no watchdog.
    pub(super) async fn kill_by_watchdog(&self) -> bool {
        let Ok(Some(mut stream)) = self.connect_watchdog().await else {
            return false;
        };
        // First, so that it cannot exit with another code when its children die.
        super::adopt::kill(&self.inner.running);
        // Fails if that has already ended the container and its watchdog.
        let _ = send(&mut stream, FreezerRequest::Kill).await;
        true
    }

    /// Keeps [`Self::freeze_state`] current for a lease that freezes.
    pub(super) async fn watch_lease(&self, lease: Option<Lease>) {
        if !lease.is_some_and(|lease| lease.freezes) {
            return;
        }
        let (state, pid) = (self.inner.freezer.state.clone(), self.pid());
        state.send_modify(|state| state.lease_freezes = true);
        let Ok(Some(mut stream)) = self.connect_watchdog().await else {
            return;
        };
        let record = move |reply: FreezerReply| {
            let expired = reply == FreezerReply::LeaseExpired(true);
            let was_expired = state.borrow().lease_expired;
            state.send_modify(|state| {
                state.lease_expired = expired;
                state.lease_expiries += u64::from(expired);
            });
            if expired {
                tracing::warn!(
                    pid,
                    "a container is frozen because its failover lease has expired"
                );
            } else if was_expired {
                tracing::info!(
                    pid,
                    "a container runs again because its failover lease was renewed"
                );
            }
        };
        if let Ok(Ok(reply)) = timeout(REQUEST_TIMEOUT, call(&mut stream, FreezerRequest::WatchLease)).await {
            record(reply);
        }
        tokio::spawn(async move {
            while let Ok(reply) = connection::read_frame(&mut stream).await {
                record(reply);
            }
        });
    }

    async fn connect_watchdog(&self) -> Result<Option<UnixStream>, Error> {
        match connection::connect_to(&self.inner.run_dir, FREEZER_SOCKET_NAME).await {
            Ok(stream) => Ok(Some(stream)),
            Err(e)
                if matches!(
                    e.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused
                ) =>
            {
                Ok(None)
            }
            Err(e) => Err(Error::io("connect to the watchdog in", &self.inner.run_dir)(e)),
        }
    }
}

fn not_frozen() -> Error {
    Error::Refused("its processes did not all stop in time: one may be waiting for a slow disk".into())
}

async fn send(stream: &mut UnixStream, request: FreezerRequest) -> Result<(), Error> {
    stream
        .write_all(&frame::encode(&request)?)
        .await
        .map_err(|_| Error::Gone)
}

async fn call(stream: &mut UnixStream, request: FreezerRequest) -> Result<FreezerReply, Error> {
    send(stream, request).await?;
    match connection::read_frame(stream).await.map_err(|_| Error::Gone)? {
        FreezerReply::Failed(reason) => Err(Error::Refused(reason)),
        reply => Ok(reply),
    }
}
