//! One-time codes, and the sessions that they start. Both are in memory only, under the hashes of their secrets.

use crate::address::Entrance;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use shoal_api_backend::Caller;
use shoal_api_types::access::{Identity, Via};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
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

/// A session as another daemon can resume it. Times are seconds since the epoch, and 0 once it has ended.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Ticket {
    /// Of the token, in hex.
    hash: String,
    ends: u64,
    /// Its end unless it is used again.
    idle_ends: u64,
}

pub(crate) struct Session {
    identity: Identity,
    entrance: Entrance,
    lifetimes: Lifetimes,
    ends: Deadline,
    idle_ends: Mutex<Deadline>,
    /// Cancelled by logout, expiry, eviction and the user's removal.
    pub ended: CancellationToken,
    pub sockets: Semaphore,
}

/// A time by both clocks: this daemon waits by the first, and other daemons understand the second.
#[derive(Clone, Copy)]
struct Deadline(Instant, SystemTime);

impl Deadline {
    fn after(time: Duration) -> Self {
        Self(Instant::now() + time, SystemTime::now() + time)
    }

    /// `None` if that time has passed.
    fn from_epoch(seconds: u64, limit: Duration) -> Option<Self> {
        let left =
            Duration::from_secs(seconds).checked_sub(SystemTime::now().duration_since(UNIX_EPOCH).ok()?)?;
        Some(Self::after(left.min(limit)))
    }

    fn since_epoch(self) -> u64 {
        self.1.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
    }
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
        *self.idle_ends.lock() = Deadline::after(self.lifetimes.idle);
    }

    async fn expire(self: Arc<Self>) {
        let deadline = || self.ends.0.min(self.idle_ends.lock().0);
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
        let (secret, hash) = new_secret();
        self.codes.lock().insert(hash, user, code, is_spent);
        secret
    }

    /// Trades a code for a session and its token.
    pub fn log_in(&self, code: &str, entrance: &Entrance) -> Result<(String, Arc<Session>), Denial> {
        let caller = self.redeem(code, entrance)?;
        let (token, hash) = new_secret();
        let deadlines = [self.lifetimes.session, self.lifetimes.idle].map(Deadline::after);
        let session = self.start(&mut self.sessions.lock(), hash, &caller, entrance, deadlines);
        Ok((token, session))
    }

    /// The sessions of an entrance. Those that have ended are listed too, so that they end wherever else they were resumed.
    pub fn tickets(&self, entrance: &Entrance) -> Vec<Ticket> {
        let sessions = self.sessions.lock();
        let own = sessions
            .0
            .iter()
            .filter(|entry| entry.value.entrance == *entrance);
        own.map(|Entry { hash, value, .. }| {
            let [ends, idle_ends] = match value.ended.is_cancelled() {
                true => [0, 0],
                false => [value.ends, *value.idle_ends.lock()].map(Deadline::since_epoch),
            };
            Ticket {
                hash: hex::encode(hash),
                ends,
                // In whole minutes, so that the list of an open page changes rarely.
                idle_ends: idle_ends - idle_ends % 60,
            }
        })
        .collect()
    }

    /// Starts the ticket's session as `caller`, unless it has ended or is known here.
    pub fn resume(&self, ticket: &Ticket, caller: &Caller, entrance: &Entrance) -> Option<Arc<Session>> {
        let hash: Hash = hex::decode(&ticket.hash).ok()?.try_into().ok()?;
        let mut sessions = self.sessions.lock();
        if let Some(known) = sessions.find(&hash) {
            if ticket.ends == 0 && known.entrance == *entrance {
                known.ended.cancel();
            }
            return None;
        }
        let deadlines = [
            Deadline::from_epoch(ticket.ends, self.lifetimes.session)?,
            Deadline::from_epoch(ticket.idle_ends, self.lifetimes.idle)?,
        ];
        Some(self.start(&mut sessions, hash, caller, entrance, deadlines))
    }

    fn start(
        &self,
        sessions: &mut Secrets<Arc<Session>>,
        hash: Hash,
        caller: &Caller,
        entrance: &Entrance,
        [ends, idle_ends]: [Deadline; 2],
    ) -> Arc<Session> {
        let session = Arc::new(Session {
            identity: caller.identity.clone(),
            entrance: entrance.clone(),
            lifetimes: self.lifetimes,
            ends,
            idle_ends: Mutex::new(idle_ends),
            ended: caller.revoked.child_token(),
            sockets: Semaphore::new(SOCKETS_PER_SESSION_MAX),
        });
        let is_spent = |session: &Arc<Session>| session.ended.is_cancelled();
        if let Some(evicted) = sessions.insert(hash, caller.identity.user.clone(), session.clone(), is_spent)
        {
            evicted.ended.cancel();
        }
        shoal_node_spawn::spawn(session.clone().expire());
        session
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

type Hash = [u8; 32];

fn new_secret() -> (String, Hash) {
    let secret = hex::encode(rand::random::<[u8; 20]>());
    let hash = Sha256::digest(&secret).into();
    (secret, hash)
}

/// Values by the hash of a random secret, oldest first. The time that a comparison of hashes takes reveals no secret.
struct Secrets<T>(VecDeque<Entry<T>>);

struct Entry<T> {
    hash: Hash,
    user: String,
    value: T,
}

impl<T> Secrets<T> {
    /// Returns the value that made room for the new one: a spent one if there is any, else the oldest.
    fn insert(&mut self, hash: Hash, user: String, value: T, is_spent: impl Fn(&T) -> bool) -> Option<T> {
        let mut candidates: Vec<usize> = (0..self.0.len()).filter(|&i| self.0[i].user == user).collect();
        if candidates.len() < PER_USER_MAX {
            let is_full = self.0.len() >= TOTAL_MAX;
            candidates = (0..self.0.len()).filter(|_| is_full).collect();
        }
        let spent = candidates.iter().find(|&&i| is_spent(&self.0[i].value));
        let evicted = spent.or(candidates.first()).and_then(|&i| self.0.remove(i));
        self.0.push_back(Entry { hash, user, value });
        evicted.map(|entry| entry.value)
    }

    fn get(&mut self, secret: &str) -> Option<&mut T> {
        self.find(&Sha256::digest(secret).into())
    }

    fn find(&mut self, hash: &Hash) -> Option<&mut T> {
        let entry = self.0.iter_mut().find(|entry| entry.hash == *hash)?;
        Some(&mut entry.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_evicts_only_own_entries_until_the_table_is_full() {
        let mut secrets = Secrets(VecDeque::new());
        let mut insert =
            |user: String, value: usize| secrets.insert(new_secret().1, user, value, |value| *value == 7);
        assert_eq!(insert("other".into(), 1000), None);
        let evicted = (0..PER_USER_MAX + 2).filter_map(|n| insert("ann".into(), n));
        assert_eq!(evicted.collect::<Vec<_>>(), [7, 0]);
        let evicted = (PER_USER_MAX..TOTAL_MAX).filter_map(|n| insert(format!("user{n}"), n));
        assert_eq!(evicted.collect::<Vec<_>>(), [1000]);
        assert_eq!(secrets.0.len(), TOTAL_MAX);
    }
}
