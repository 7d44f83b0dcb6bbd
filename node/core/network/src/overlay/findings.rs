//! The findings of `network doctor` that last, for `shoal status`. Nodes repeat its checks in the background.

use super::paths::Path;
use super::probes::{Outcome, Probe};
use std::collections::{BTreeMap, BTreeSet};

/// Consecutive checks after which a finding is reported. Tasks that start and stop cause shorter ones.
const CHECKS_TO_REPORT: usize = 3;
/// New probes in one check; as many failed ones are repeated.
const PROBES_MAX: usize = 32;
const REPORTED_MAX: usize = 8;

/// By key: the text, and the number of consecutive checks that found it.
type Streaks = BTreeMap<String, (String, usize)>;

#[derive(Debug, Default)]
pub struct Findings {
    differences: Streaks,
    probes: Streaks,
    cursor: usize,
}

impl Findings {
    /// Records the differences that a repair found in the kernel.
    pub fn record_differences(&mut self, found: Vec<String>) {
        extend_streaks(
            &mut self.differences,
            found.into_iter().map(|text| (text.clone(), text)),
        );
    }

    /// Chooses the probes that failed, and others in turn. The monitor reports `broken` paths itself.
    pub fn next_probes(&mut self, all: Vec<Probe>, broken: &BTreeSet<Path>) -> Vec<Probe> {
        let usable = all.into_iter().filter(|probe| !broken.contains(&probe.path));
        let (mut failed, mut others): (Vec<_>, Vec<_>) =
            usable.partition(|probe| self.probes.contains_key(&probe.name));
        self.cursor = (self.cursor + PROBES_MAX) % others.len().max(1);
        others.rotate_left(self.cursor);
        failed.truncate(PROBES_MAX);
        failed.extend(others.into_iter().take(PROBES_MAX));
        failed
    }

    pub fn record_probes(&mut self, probes: &[Probe], outcomes: Vec<Outcome>) {
        let results = probes.iter().zip(outcomes);
        let failed =
            results.filter_map(|(probe, outcome)| Some((probe.name.clone(), probe.finding(outcome, true)?)));
        extend_streaks(&mut self.probes, failed);
    }

    pub fn lasting(&self) -> impl Iterator<Item = String> {
        let differences =
            lasting(&self.differences).map(|text| format!("a repair fails or is undone: {text}"));
        differences.chain(lasting(&self.probes).cloned())
    }
}

fn extend_streaks(streaks: &mut Streaks, found: impl Iterator<Item = (String, String)>) {
    let before = std::mem::take(streaks);
    for (key, text) in found {
        let checks = before.get(&key).map_or(0, |(_, checks)| *checks);
        streaks.insert(key, (text, checks.saturating_add(1)));
    }
}

fn lasting(streaks: &Streaks) -> impl Iterator<Item = &String> {
    let lasting = streaks.values().filter(|(_, checks)| *checks >= CHECKS_TO_REPORT);
    lasting.map(|(text, _)| text).take(REPORTED_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failing_probe_among_many_is_reported_until_it_passes() {
        let probe = |n: u32| Probe {
            link: String::new(),
            mtu: n,
            source: ([0; 6], [0; 4].into()),
            targets: Vec::new(),
            path: Path {
                node: "a".into(),
                encrypted: false,
            },
            name: n.to_string(),
            port: 4789,
        };
        let mut findings = Findings::default();
        for (checks, failing, reported) in [(2, 40, 0), (12, 7, 1), (1, 999, 0)] {
            for _ in 0..checks {
                let probes = findings.next_probes((0..200).map(probe).collect(), &BTreeSet::new());
                assert!(probes.len() <= PROBES_MAX + 1);
                let outcome = |probe: &Probe| {
                    if probe.mtu == failing {
                        Outcome::NoReply
                    } else {
                        Outcome::Reachable
                    }
                };
                findings.record_probes(&probes, probes.iter().map(outcome).collect());
            }
            assert_eq!(findings.lasting().count(), reported);
            assert!(findings.lasting().all(|text| !text.contains("firewall")));
        }
    }
}
