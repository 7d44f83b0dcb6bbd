//! One-time codes, and the sessions that they start. Both are in memory only, under the hashes of their secrets.

use crate::address::Entrance;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use shoal_api_backend::Caller;
use shoal_api_types::access::{Identity, Via};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Of codes, and of sessions. The oldest one makes room for a new one.
pub(crate) const PER_USER_MAX: usize = 32;
const TOTAL_MAX: usize = 1024;
/// A duplicated tab shares its session.
const SOCKETS_PER_SESSION_MAX: usize = 16;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Lifetimes {
    pub code: Duration,
    /// Without a request or an open page.
    pub idle: Duration,
    pub session: Duration,
}

impl Default for Lifetimes {
    fn default() -> Self {
        Self {
            code: Duration::from_secs(60),
            idle: Duration::from_secs(3600),
            session: Duration::from_secs(12 * 3600),
        }
    }
}

/// The reason why a code or token was refused. It is audited; the client is not told which one applies.
#[derive(Debug)]
pub(crate) struct Denial {
    pub action: &'static str,
    /// Empty if the secret is unknown.
    pub user: String,
}

impl Denial {
    fn of(action: &'static str, user: &str) -> Self {
        let user = user.to_owned();
        Self { action, user }
    }
}

/// It stays in the table after its use, so that a second use is audited under the user's name.
struct Code {
    caller: Caller,
    entrance: Entrance,
    expires: Instant,
    is_used: bool,
}

pub(crate) struct Session {
    identity: Identity,
    entrance: Entrance,
    last_used: Mutex<Instant>,
    /// Cancelled by logout, expiry, eviction and the user's removal.
    pub ended: CancellationToken,
    pub sockets: Semaphore,
}

impl Session {
    /// The caller of a request from `address`. Its streams end with the session.
    pub fn caller(&self, address: &str) -> Caller {
        let identity = Identity {
            via: Via::Dashboard,
            address: address.to_owned(),
            ..self.identity.clone()
        };
        let revoked = self.ended.child_token();
        Caller { identity, revoked }
    }

    pub fn mark_used(&self) {
        *self.last_used.lock() = Instant::now();
    }

    async fn expire(self: Arc<Self>, lifetimes: Lifetimes) {
        let end = Instant::now() + lifetimes.session;
        let deadline = || end.min(*self.last_used.lock() + lifetimes.idle);
        let expiry = async {
            while deadline() > Instant::now() {
                tokio::time::sleep_until(deadline()).await;
            }
        };
        self.ended.run_until_cancelled(expiry).await;
        self.ended.cancel();
    }
}

pub(crate) struct Sessions {
    lifetimes: Lifetimes,
    codes: Mutex<Secrets<Code>>,
    sessions: Mutex<Secrets<Arc<Session>>>,
}

impl Sessions {
    pub fn new(lifetimes: Lifetimes) -> Self {
        Self {
            lifetimes,
            codes: Mutex::new(Secrets(VecDeque::new())),
            sessions: Mutex::new(Secrets(VecDeque::new())),
        }
    }

    pub fn create_code(&self, caller: Caller, entrance: Entrance) -> String {
        let user = caller.identity.user.clone();
        let code = Code {
            caller,
            entrance,
            expires: Instant::now() + self.lifetimes.code,
            is_used: false,
        };
        let is_spent = |code: &Code| code.is_used || code.expires <= Instant::now();
        self.codes.lock().insert(user, code, is_spent).0
    }

    /// Trades a code for a session and its token.
    pub fn log_in(&self, code: &str, entrance: &Entrance) -> Result<(String, Arc<Session>), Denial> {
        let caller = self.redeem(code, entrance)?;
        let user = caller.identity.user.clone();
        let session = Arc::new(Session {
            identity: caller.identity,
            entrance: entrance.clone(),
            last_used: Mutex::new(Instant::now()),
            ended: caller.revoked.child_token(),
            sockets: Semaphore::new(SOCKETS_PER_SESSION_MAX),
        });
        let is_spent = |session: &Arc<Session>| session.ended.is_cancelled();
        let (token, evicted) = self.sessions.lock().insert(user, session.clone(), is_spent);
        if let Some(evicted) = evicted {
            evicted.ended.cancel();
        }
        shoal_node_spawn::spawn(session.clone().expire(self.lifetimes));
        Ok((token, session))
    }

    fn redeem(&self, code: &str, entrance: &Entrance) -> Result<Caller, Denial> {
        let mut codes = self.codes.lock();
        let code = codes.get(code).ok_or(Denial::of("login: unknown link", ""))?;
        let action = if std::mem::replace(&mut code.is_used, true) {
            "login: used link"
        } else if code.expires <= Instant::now() {
            "login: expired link"
        } else if code.caller.revoked.is_cancelled() {
            "login: removed user"
        } else if code.entrance != *entrance {
            "login: link for another address"
        } else {
            return Ok(code.caller.clone());
        };
        Err(Denial::of(action, &code.caller.identity.user))
    }

    pub fn authenticate(&self, token: &str, entrance: &Entrance) -> Result<Arc<Session>, Denial> {
        let session = self.sessions.lock().get(token).cloned();
        let session = session.ok_or(Denial::of("request: unknown session", ""))?;
        let action = if session.ended.is_cancelled() {
            "request: ended session"
        } else if session.entrance != *entrance {
            "request: session of another address"
        } else {
            session.mark_used();
            return Ok(session);
        };
        Err(Denial::of(action, &session.identity.user))
    }
}

/// Values by the hash of a random secret, oldest first. The time that a comparison of hashes takes reveals no secret.
struct Secrets<T>(VecDeque<Entry<T>>);

struct Entry<T> {
    hash: [u8; 32],
    user: String,
    value: T,
}

impl<T> Secrets<T> {
    /// Returns the new secret, and the value that made room for it: a spent one if there is any, else the oldest.
    fn insert(&mut self, user: String, value: T, is_spent: impl Fn(&T) -> bool) -> (String, Option<T>) {
        let mut candidates: Vec<usize> = (0..self.0.len()).filter(|&i| self.0[i].user == user).collect();
        if candidates.len() < PER_USER_MAX {
            let is_full = self.0.len() >= TOTAL_MAX;
            candidates = (0..self.0.len()).filter(|_| is_full).collect();
        }
        let spent = candidates.iter().find(|&&i| is_spent(&self.0[i].value));
        let evicted = spent.or(candidates.first()).and_then(|&i| self.0.remove(i));
        let secret = hex::encode(rand::random::<[u8; 20]>());
        let hash = Sha256::digest(&secret).into();
        self.0.push_back(Entry { hash, user, value });
        (secret, evicted.map(|entry| entry.value))
    }

    fn get(&mut self, secret: &str) -> Option<&mut T> {
        let hash: [u8; 32] = Sha256::digest(secret).into();
        let entry = self.0.iter_mut().find(|entry| entry.hash == hash)?;
        Some(&mut entry.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_evicts_only_own_entries_until_the_table_is_full() {
        let mut secrets = Secrets(VecDeque::new());
        let mut insert = |user: String, value: usize| secrets.insert(user, value, |value| *value == 7).1;
        assert_eq!(insert("other".into(), 1000), None);
        let evicted = (0..PER_USER_MAX + 2).filter_map(|n| insert("ann".into(), n));
        assert_eq!(evicted.collect::<Vec<_>>(), [7, 0]);
        let evicted = (PER_USER_MAX..TOTAL_MAX).filter_map(|n| insert(format!("user{n}"), n));
        assert_eq!(evicted.collect::<Vec<_>>(), [1000]);
        assert_eq!(secrets.0.len(), TOTAL_MAX);
    }
}
