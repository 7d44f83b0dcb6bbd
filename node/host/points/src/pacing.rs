//! Decides when to freeze. A rehearsal is a pass over the volumes while their writers run.

use shoal_api_types::labels::{MAX_FREEZE_DEFAULT, freeze_limit};
use std::collections::HashMap;
use std::time::{Duration, Instant};

const REHEARSALS_MAX: usize = 5;
const REHEARSAL_SHORT: Duration = Duration::from_secs(1);
const DELAY_MIN: Duration = Duration::from_secs(30);
const DELAY_MAX: Duration = Duration::from_secs(3600);
const OVERDUE_BOUND: Duration = Duration::from_secs(15);

/// Whether one more rehearsal is likely to shorten the freeze, which handles the changes made during the last one.
pub fn rehearses_again(times: &[Duration], bound: Duration) -> bool {
    match times {
        _ if times.len() >= REHEARSALS_MAX => false,
        [.., last] if *last <= REHEARSAL_SHORT.min(bound / 2) => false,
        [.., before, last] => is_much_shorter(*last, *before),
        _ => true,
    }
}

fn is_much_shorter(time: Duration, than: Duration) -> bool {
    time < than * 2 / 3
}

/// Volumes and their bound.
pub type Key = (Vec<String>, Duration);

/// The volumes whose latest freezes exceeded their bound.
#[derive(Default)]
pub struct Overruns(HashMap<Key, Overrun>);

struct Overrun {
    at: Instant,
    delay: Duration,
    needed: Duration,
    /// The shortest rehearsal that was followed by an overrun.
    rehearsal: Duration,
}

impl Overruns {
    /// The bound of the next freeze. After two overruns in a row the default gives way, since no point is worse than a pause.
    pub fn bound(&self, key: &Key) -> Duration {
        let is_overdue = |last: &Overrun| !last.delay.is_zero() && last.needed < OVERDUE_BOUND;
        match key.1 == MAX_FREEZE_DEFAULT && self.0.get(key).is_some_and(is_overdue) {
            true => OVERDUE_BOUND,
            false => freeze_limit(key.1),
        }
    }

    /// The time that the last freeze needed, if another would probably fail too.
    pub fn expected(&self, key: &Key, rehearsal: Duration, now: Instant) -> Option<Duration> {
        let last = self.0.get(key)?;
        let has_improved = rehearsal < key.1 && is_much_shorter(rehearsal, last.rehearsal);
        (now < last.at + last.delay && !has_improved).then_some(last.needed)
    }

    /// The first overrun causes no delay, since the host may have been busy.
    pub fn record(&mut self, key: Key, rehearsal: Duration, needed: Duration, now: Instant) {
        self.0.retain(|_, last| now < last.at + 2 * DELAY_MAX);
        let last = self.0.get(&key);
        let overrun = Overrun {
            at: now,
            delay: last.map_or(Duration::ZERO, |last| {
                (last.delay * 4).clamp(DELAY_MIN, DELAY_MAX)
            }),
            needed,
            rehearsal: last.map_or(rehearsal, |last| last.rehearsal.min(rehearsal)),
        };
        self.0.insert(key, overrun);
    }

    pub fn forget(&mut self, key: &Key) {
        self.0.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn rehearsals_end_once_they_are_short_or_stop_improving() {
        let again = |seconds: &[u32]| {
            rehearses_again(&Vec::from_iter(seconds.iter().map(|n| SECOND * *n)), SECOND * 2)
        };
        assert!(again(&[]) && again(&[60]) && again(&[60, 5]));
        assert!(!again(&[1]) && !again(&[60, 5, 4]) && !again(&[64, 32, 16, 8, 4]));
    }

    #[test]
    fn an_overdue_point_may_exceed_only_the_default_bound() {
        for (bound, needed, third) in [(2, 6, 15), (2, 20, 2), (3, 6, 3)] {
            let (mut overruns, key) = (Overruns::default(), (Vec::new(), SECOND * bound));
            for expected in [bound, bound, third] {
                assert_eq!(overruns.bound(&key), SECOND * expected);
                overruns.record(key.clone(), SECOND, SECOND * needed, Instant::now());
            }
            overruns.forget(&key);
            assert_eq!(overruns.bound(&key), key.1);
        }
    }

    #[test]
    fn a_label_with_the_default_value_is_a_fixed_bound() {
        use shoal_api_types::labels::{MAX_FREEZE, max_freeze};
        let bound = max_freeze(&[(MAX_FREEZE.into(), "2s".into())].into()).unwrap();
        let (mut overruns, key) = (Overruns::default(), (Vec::new(), bound));
        for _ in 0..4 {
            assert_eq!(overruns.bound(&key), SECOND * 2);
            overruns.record(key.clone(), SECOND, SECOND * 6, Instant::now());
        }
    }

    #[test]
    fn a_volume_that_is_too_large_is_frozen_once_an_hour_until_something_changes() {
        let (mut overruns, start) = (Overruns::default(), Instant::now());
        let (key, slow) = ((vec!["db".to_owned()], SECOND * 2), SECOND * 9);
        let mut frozen = Vec::new();
        for minute in 0..180 {
            let now = start + SECOND * 60 * minute;
            if overruns.expected(&key, slow, now).is_none() {
                overruns.record(key.clone(), slow, slow, now);
                frozen.push(minute);
            }
        }
        assert_eq!(frozen, [0, 1, 2, 4, 12, 44, 104, 164]);
        let now = start + SECOND * 60 * 180;
        assert_eq!(overruns.expected(&key, SECOND * 3, now), Some(slow));
        assert_eq!(overruns.expected(&key, SECOND, now), None);
        assert_eq!(overruns.expected(&(key.0, SECOND * 20), slow, now), None);
    }
}
