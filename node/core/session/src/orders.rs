//! The age of an agent's orders.
//!
//! A node that was frozen or cut off may hold tasks that the cluster has long given to another node. So it starts nothing unless
//! it has received a complete set, and since then a message within each grace period.

use std::time::Duration;

/// The manager was silent for longer than the grace. Its message may have been in a buffer for as long.
#[derive(Debug)]
pub struct Stale;

#[derive(Default, Debug)]
pub struct Orders {
    synced: bool,
    valid_until: Duration,
}

impl Orders {
    /// Begins a session. The orders of the one before stay valid unless they have expired.
    pub fn begin(&mut self, grace: Duration, now: Duration) {
        self.synced = self.is_fresh(now);
        self.valid_until = now + grace;
    }

    /// Records a message of the session's manager.
    pub fn extend(&mut self, grace: Duration, now: Duration) -> Result<(), Stale> {
        if now >= self.valid_until {
            return Err(Stale);
        }
        self.valid_until = now + grace;
        Ok(())
    }

    /// Records that a complete set is in effect.
    pub fn set_synced(&mut self) {
        self.synced = true;
    }

    pub fn is_fresh(&self, now: Duration) -> bool {
        self.synced && now < self.valid_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_makes_orders_stale_until_the_next_complete_set() {
        let at = Duration::from_secs;
        let (mut orders, grace) = (Orders::default(), at(4));
        orders.begin(grace, at(0));
        assert!(!orders.is_fresh(at(0)));
        orders.set_synced();
        assert!(orders.extend(grace, at(1)).is_ok() && orders.is_fresh(at(4)));
        assert!(orders.extend(grace, at(5)).is_err() && !orders.is_fresh(at(5)));
        orders.begin(grace, at(5));
        assert!(!orders.is_fresh(at(5)), "a new session alone is no order");
        orders.set_synced();
        assert!(orders.is_fresh(at(5)));
    }
}
