//! Closes and reopens the ports, and knows whether the table is current.
//!
//! The daemon has copies of the listeners. A shutdown makes them all refuse connects, and keeps them bound.

use super::verdict::{Schedule, Stance};
use crate::shared::now_ms;
use parking_lot::Mutex;
use rustix::net::{self, Shutdown};
use shoal_node_ingress_protocol::{BACKLOG, Request};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};

/// Without a request for this long, the daemon is down or hangs.
const DAEMON_SILENCE_MS: u64 = 5_000;

/// This node's side of a loss of contact. A database may be on either.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Detached,
    Current,
}

#[derive(Default)]
pub struct Gate(Mutex<State>);

#[derive(Default)]
struct State {
    schedule: Schedule,
    /// Those that are open.
    listeners: Vec<Weak<OwnedFd>>,
    peers: Vec<SocketAddr>,
    absent: Vec<SocketAddr>,
    detached: bool,
    heard_ms: u64,
}

impl Gate {
    /// Called with each request of the daemon.
    pub fn hear(&self, request: &Request) {
        let mut state = self.0.lock();
        if let Request::Status | Request::Update(_) = request {
            state.heard_ms = now_ms();
        }
        if let Request::Update(update) = request {
            state.detached = update.detached.unwrap_or(state.detached);
            if let Some(settings) = &update.settings {
                state.peers.clone_from(&settings.peers);
                state.absent.clone_from(&settings.absent);
            }
        }
    }

    /// Whether the table may be outdated, or the data path is broken.
    pub fn is_detached(&self) -> bool {
        let state = self.0.lock();
        state.detached || now_ms() >= state.heard_ms + DAEMON_SILENCE_MS
    }

    /// Makes the socket listen, unless the ports should be closed. Returns whether it does.
    pub fn open(&self, listener: &Arc<OwnedFd>) -> io::Result<bool> {
        let mut state = self.0.lock();
        if state.schedule.is_closed(now_ms()) {
            return Ok(false);
        }
        net::listen(listener, BACKLOG)?;
        let own = Arc::downgrade(listener);
        state
            .listeners
            .retain(|other| other.strong_count() > 0 && !other.ptr_eq(&own));
        state.listeners.push(own);
        Ok(true)
    }

    /// `None` while all nodes are in touch.
    pub(super) fn side(&self) -> Option<Side> {
        match self.is_detached() {
            true => Some(Side::Detached),
            false => (!self.0.lock().absent.is_empty()).then_some(Side::Current),
        }
    }

    /// The proxies that may be on the other side.
    pub(super) fn peers(&self, side: Side) -> Vec<SocketAddr> {
        let state = self.0.lock();
        match side {
            Side::Detached => state.peers.clone(),
            Side::Current => state.absent.clone(),
        }
    }

    pub(super) fn stance(&self) -> Stance {
        self.0.lock().schedule.stance
    }

    /// Returns the previous one.
    pub(super) fn set_stance(&self, stance: Stance) -> Stance {
        let mut state = self.0.lock();
        let previous = std::mem::replace(&mut state.schedule.stance, stance);
        state.close_if_due(now_ms());
        previous
    }

    /// As [`Schedule::close_for_visitor`].
    pub(super) fn close_for_visitor(&self, now_ms: u64) -> bool {
        let mut state = self.0.lock();
        let is_closed = state.schedule.close_for_visitor(now_ms);
        state.close_if_due(now_ms);
        is_closed
    }
}

impl State {
    fn close_if_due(&mut self, now_ms: u64) {
        if self.schedule.is_closed(now_ms) {
            for listener in self.listeners.drain(..).filter_map(|weak| weak.upgrade()) {
                // Fails only if another process has closed it already.
                let _ = net::shutdown(listener, Shutdown::Read);
            }
        }
    }
}
