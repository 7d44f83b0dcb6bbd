//! Decides whether visitors are better off on another node, and when the ports are closed. Pure.

/// Long enough for a client's next connect over a slow network.
const CLOSED_MS: u64 = 1_000;
/// Between two closures, for the sites that are still served. Visitors of the others wait this long.
const OPEN_MS: u64 = 5_000;

/// The best result of connecting to a service's tasks. For a route that needs two services, the greater one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// By one that is not failing.
    Accepted,
    /// All refused, or there is none.
    Refused,
    /// Those that accepted fail most requests, as when they have lost their database.
    Failing,
    /// At least one did not respond at all.
    Silent,
}

/// What another node's proxy says of a route. The best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// It reaches a task that serves, and its table is current.
    Current,
    /// It reaches a task that serves, and has just served visitors.
    Visited,
    /// It reaches a task that serves.
    Detached,
    /// Its host responds, but it does not vouch for the route.
    Useless,
    Silent,
}

/// A route that has visitors, and no task that serves them through this proxy.
pub struct Failure {
    pub reach: Reach,
    pub peers: Vec<Peer>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stance {
    #[default]
    Serving,
    /// The ports close briefly for the visitors of stranded routes. `superseded`: a node that is in order serves one of these.
    Partial { superseded: bool },
    /// The ports stay closed.
    Withdrawn,
}

impl Failure {
    /// Whether its visitors should move on.
    pub fn is_stranded(&self, serves_others: bool) -> bool {
        match self.peers.iter().min() {
            Some(Peer::Current | Peer::Visited | Peer::Detached) => true,
            None | Some(Peer::Useless) => false,
            // A node that is cut off cannot tell that from being the last one. Several nodes rarely fail at once, but one does.
            Some(Peer::Silent) => self.reach >= Reach::Failing && (self.peers.len() > 1 || !serves_others),
        }
    }
}

pub fn stance<'a>(failures: impl IntoIterator<Item = &'a Failure>, serves_others: bool) -> Stance {
    let stranded = failures
        .into_iter()
        .filter(|failure| failure.is_stranded(serves_others));
    match stranded.flat_map(|failure| &failure.peers).min() {
        None => Stance::Serving,
        Some(_) if !serves_others => Stance::Withdrawn,
        Some(best) => Stance::Partial {
            superseded: *best == Peer::Current,
        },
    }
}

#[derive(Default)]
pub struct Schedule {
    pub stance: Stance,
    closed_at_ms: Option<u64>,
}

impl Schedule {
    pub fn is_closed(&self, now_ms: u64) -> bool {
        match self.stance {
            Stance::Serving => false,
            Stance::Partial { .. } => self.closed_at_ms.is_some_and(|at| now_ms < at + CLOSED_MS),
            Stance::Withdrawn => true,
        }
    }

    /// Begins a closure if one is allowed. Returns whether enough of one is left for a visitor's next connect to fail.
    pub fn close_for_visitor(&mut self, now_ms: u64) -> bool {
        match (self.stance, self.closed_at_ms) {
            (Stance::Serving, _) => false,
            (Stance::Withdrawn, _) => true,
            (Stance::Partial { .. }, Some(at)) if now_ms < at + CLOSED_MS + OPEN_MS => {
                now_ms < at + CLOSED_MS / 2
            }
            (Stance::Partial { .. }, _) => {
                self.closed_at_ms = Some(now_ms);
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Peer::{Current, Detached, Silent, Useless};
    use super::Stance::{Partial, Serving, Withdrawn};
    use super::*;

    #[test]
    fn visitors_move_only_if_another_node_may_serve_them() {
        let (unsure, superseded) = (Partial { superseded: false }, Partial { superseded: true });
        let cases: [(_, _, &[_], _); 12] = [
            ("a bug on a single host", Reach::Failing, &[], [Serving, Serving]),
            (
                "a bug on all nodes",
                Reach::Failing,
                &[Useless, Silent],
                [Serving, Serving],
            ),
            (
                "a cut from the database",
                Reach::Failing,
                &[Silent, Silent],
                [Withdrawn, unsure],
            ),
            (
                "a database that has moved",
                Reach::Failing,
                &[Current],
                [Withdrawn, superseded],
            ),
            ("a single host", Reach::Silent, &[], [Serving, Serving]),
            ("a crash", Reach::Silent, &[Useless, Silent], [Serving, Serving]),
            (
                "a crash on the last node",
                Reach::Refused,
                &[Silent, Silent],
                [Serving, Serving],
            ),
            ("one of two nodes", Reach::Silent, &[Silent], [Withdrawn, Serving]),
            ("a cut", Reach::Silent, &[Silent, Silent], [Withdrawn, unsure]),
            (
                "no quorum",
                Reach::Silent,
                &[Useless, Detached],
                [Withdrawn, unsure],
            ),
            (
                "a missed update",
                Reach::Refused,
                &[Silent, Current],
                [Withdrawn, superseded],
            ),
            ("older peers", Reach::Refused, &[Useless], [Serving, Serving]),
        ];
        for (case, reach, peers, expected) in cases {
            let peers = peers.to_vec();
            let failure = Failure { reach, peers };
            assert_eq!(
                [false, true].map(|others| stance([&failure], others)),
                expected,
                "{case}"
            );
        }
    }

    #[test]
    fn no_number_of_visitors_closes_a_working_node_for_more_than_a_sixth_of_the_time() {
        let mut schedule = Schedule {
            stance: Partial { superseded: true },
            closed_at_ms: None,
        };
        assert!(!schedule.is_closed(0));
        let (mut closed, mut last_dismissal) = (0, 0);
        for now in 0..60_000 {
            if schedule.close_for_visitor(now) {
                assert!(schedule.is_closed(now + 500));
                last_dismissal = now;
            }
            assert!(now - last_dismissal <= 5_500);
            closed += u64::from(schedule.is_closed(now));
        }
        assert_eq!(closed, 10_000);
    }
}
