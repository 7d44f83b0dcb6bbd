//! Which command is changing each stack.
//!
//! The locks are in the leader's memory, so a renewal costs no write and reaches no session. A new leader learns of them from the
//! renewals, and holds back the commands that were waiting until it has had time to.

use shoal_api_types::swarm::{LockAction, STACK_LOCK_LEASE, StackLockRequest};
use shoal_raft_objects::Time;
use std::collections::BTreeMap;

const LOCKS_MAX: usize = 4096;
/// In bytes, of a stack's name, a token and a holder.
const TEXT_MAX: usize = 200;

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
        if self.term.take_if(|(known, _)| *known != term).is_some() {
            self.locks.clear();
        }
        let (_, since) = *self.term.get_or_insert((term, now));
        let until = match (self.locks.get(stack), action) {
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
        self.locks.insert(stack.into(), Lock { token, holder, until });
        if self.locks.len() > LOCKS_MAX
            && let Some((oldest, _)) = self.locks.iter().min_by_key(|(_, lock)| lock.until)
        {
            let oldest = oldest.clone();
            self.locks.remove(&oldest);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LockAction::{Release, Renew, Take, Wait};
    use std::time::Duration;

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
