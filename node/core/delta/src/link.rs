//! Decides whether layers arrive sooner if they are compressed.

use std::time::Duration;

/// A busy sender causes shorter waits, while the receiver's buffers still hide its own work.
const WAIT_MIN: Duration = Duration::from_secs(1);
/// Bytes a second. One CPU does not compress much faster.
const RATE_MAX: f64 = 200e6;

/// The receiver's measurements of uncompressed transfers. Only it can tell a slow link from its own slow disk.
#[derive(Debug, Default)]
pub struct Link {
    bytes: u64,
    waited: Duration,
    worked: Duration,
}

impl Link {
    /// Adds a piece, with the time spent waiting for it and the time spent on the piece before.
    pub fn add(&mut self, bytes: u64, waited: Duration, worked: Duration) {
        self.bytes += bytes;
        self.waited += waited;
        self.worked += worked;
    }

    pub fn is_slow(&self) -> bool {
        let rate = self.bytes as f64 / (self.waited + self.worked).as_secs_f64();
        self.waited >= WAIT_MIN && self.waited > self.worked && rate < RATE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_slow_only_if_it_limits_the_transfer() {
        for (case, megabytes, waited, worked, is_slow) in [
            ("nothing yet", 0, 0, 0, false),
            ("100 Mbit/s", 13, 1050, 50, true),
            ("1 Gbit/s", 180, 1050, 450, true),
            ("10 Gbit/s", 2000, 1600, 400, false),
            ("a slow disk", 200, 1200, 4000, false),
            ("one pause", 3, 600, 1, false),
        ] {
            let (mut link, time) = (Link::default(), Duration::from_millis);
            link.add(megabytes * 1_000_000, time(waited), time(worked));
            assert_eq!(link.is_slow(), is_slow, "{case}");
        }
    }
}
