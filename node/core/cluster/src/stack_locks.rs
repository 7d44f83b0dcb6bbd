//! Which command is changing each stack.
//!
//! The locks are in the leader's memory, so a renewal costs no write and reaches no session. A new leader learns of them from the
//! renewals, and holds back the commands that were waiting until it has had time to.

use shoal_api_types::swarm::{LockAction, STACK_LOCK_LEASE, StackLockRequest};
use shoal_raft_objects::Time;
use std::collections::BTreeMap;
use std::time::Duration;

const LOCKS_MAX: usize = 4096;
/// In bytes, of a stack's name, a token and a holder.
const TEXT_MAX: usize = 200;
/// A one-off command outlives its lease by this, so that a short outage does not end a migration.
const RUN_GRACE: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct StackLocks {
    /// The leader's term, and its first request.
    term: Option<(u64, Time)>,
    /// A lock that has ended stays, so that an earlier holder cannot renew its own.
    locks: BTreeMap<String, Lock>,
}

struct Lock {
    token: String,
    holder: String,
    until: Time,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the stack's name and the token should have 1 to {TEXT_MAX} bytes, and the holder no more")]
    Invalid,
    #[error("it is locked by {0}")]
    Held(String),
}

impl StackLocks {
    pub fn apply(
        &mut self,
        stack: &str,
        request: StackLockRequest,
        term: u64,
        now: Time,
    ) -> Result<(), Refusal> {
        let StackLockRequest {
            action,
            token,
            holder,
        } = request;
        let is_valid = |text: &str| (1..=TEXT_MAX).contains(&text.len());
        if !is_valid(stack) || !is_valid(&token) || holder.len() > TEXT_MAX {
            return Err(Refusal::Invalid);
        }
        let key = key(stack, &token);
        if self.term.take_if(|(known, _)| *known != term).is_some() {
            self.locks.clear();
        }
        let (_, since) = *self.term.get_or_insert((term, now));
        let until = match (self.locks.get(&key), action) {
            (Some(lock), LockAction::Release) if lock.token == token => now,
            (Some(_), LockAction::Release) => return Ok(()),
            (None, LockAction::Release) => now,
            (Some(lock), _) if lock.token != token && (now < lock.until || action == LockAction::Renew) => {
                return Err(Refusal::Held(lock.holder.clone()));
            }
            (None, LockAction::Wait) if now < since.after(STACK_LOCK_LEASE) => {
                return Err(Refusal::Held(
                    "a command that began under the previous leader".into(),
                ));
            }
            _ => now.after(STACK_LOCK_LEASE),
        };
        // A renewal that was on its way must not undo the release.
        let token = if action == LockAction::Release {
            String::new()
        } else {
            token
        };
        let holder = holder.replace(char::is_control, " ");
        self.locks.insert(key, Lock { token, holder, until });
        if self.locks.len() > LOCKS_MAX
            && let Some((oldest, _)) = self.locks.iter().min_by_key(|(_, lock)| lock.until)
        {
            let oldest = oldest.clone();
            self.locks.remove(&oldest);
        }
        Ok(())
    }

    /// Whether the lease with this token was released, or has not been renewed for long. This leader's term began at `since`.
    pub(crate) fn is_abandoned(&self, stack: &str, token: &str, since: Time, now: Time) -> bool {
        let lock = self.locks.get(&key(stack, token));
        let end = lock.map_or(since, |lock| lock.until.max(since));
        lock.is_some_and(|lock| lock.token.is_empty()) || now >= end.after(RUN_GRACE)
    }
}

/// Each one-off command has a lease of its own, beside the stack's lock.
fn key(stack: &str, token: &str) -> String {
    match token.starts_with(crate::one_off::TOKEN_PREFIX) {
        true => format!("{stack}/{token}"),
        false => stack.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LockAction::{Release, Renew, Take, Wait};

    /// Each row has a term, a second, a token, an action and whether it is granted.
    fn play(rows: &[(u64, u64, &str, LockAction, bool)]) {
        let mut locks = StackLocks::default();
        for &(term, second, token, action, granted) in rows {
            let request = StackLockRequest {
                action,
                token: token.into(),
                holder: token.into(),
            };
            let result = locks.apply(
                "shop",
                request,
                term,
                Time::ZERO.after(Duration::from_secs(second)),
            );
            assert_eq!(result.is_ok(), granted, "{token} {action:?} at {second}");
        }
    }

    #[test]
    fn a_lock_lasts_until_its_release_or_expiry() {
        play(&[
            (1, 0, "a", Take, true),
            (1, 1, "b", Release, true),
            (1, 8, "a", Renew, true),
            (1, 17, "b", Take, false),
            (1, 18, "b", Wait, true),
            (1, 19, "b", Release, true),
            (1, 19, "a", Renew, false),
            (1, 19, "b", Renew, false),
            (1, 19, "c", Wait, true),
        ]);
    }

    #[test]
    fn a_one_off_lease_locks_nothing_and_ends() {
        let (run, other) = ("one-off:a", "one-off:b");
        play(&[
            (1, 0, run, Take, true),
            (1, 1, "a", Take, true),
            (1, 2, other, Take, true),
        ]);
        let at = |second| Time::ZERO.after(Duration::from_secs(second));
        let mut locks = StackLocks::default();
        for (token, action) in [(run, Take), (other, Release)] {
            let request = StackLockRequest {
                action,
                token: token.into(),
                holder: String::new(),
            };
            locks.apply("shop", request, 1, at(100)).unwrap();
        }
        let is_abandoned = |token, since, now| locks.is_abandoned("shop", token, at(since), at(now));
        assert!(!is_abandoned(run, 0, 129) && is_abandoned(run, 0, 130));
        assert!(is_abandoned(other, 0, 100));
        // A new leader waits for renewals first.
        for token in [run, "one-off:unknown"] {
            assert!(!is_abandoned(token, 200, 219) && is_abandoned(token, 200, 220));
        }
    }

    #[test]
    fn a_new_leader_lets_the_holder_renew_first() {
        play(&[
            (1, 0, "a", Take, true),
            (2, 30, "b", Wait, false),
            (2, 31, "a", Renew, true),
            (2, 40, "b", Wait, false),
            (3, 41, "b", Wait, false),
            (3, 51, "b", Wait, true),
        ]);
    }
}
