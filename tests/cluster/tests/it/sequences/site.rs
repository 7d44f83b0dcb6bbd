//! The guarantee to visitors: if they fail for 30 s, `shoal status` names a problem, unless the operator has stopped the site.

use super::Failure;
use super::observe::{items, poll};
use super::operator::Operator;
use super::project::SITE;
use serde_json::Value;
use std::time::{Duration, Instant};

const OUTAGE_MAX: Duration = Duration::from_secs(30);
const STATUS_INTERVAL: Duration = Duration::from_secs(2);
/// Parts of the codes that say nothing about visitors. Such a problem must not excuse an outage.
const UNRELATED: [&str; 9] = [
    "node-flapping",
    "backup",
    "restic",
    "standby",
    "failed-over",
    "old-data",
    "data-diverged",
    "disk-low",
    "daemon-warning",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Stopped,
    Brief,
    Reported,
    Unreported,
}

/// `outage` is the longest time for which a node has not served the visitor.
fn judge(outage: Duration, is_stopped: bool, has_problem: bool) -> Verdict {
    match (is_stopped, outage >= OUTAGE_MAX, has_problem) {
        (true, _, _) => Verdict::Stopped,
        (_, false, _) => Verdict::Brief,
        (_, _, true) => Verdict::Reported,
        (_, _, false) => Verdict::Unreported,
    }
}

/// `site` begins the names of the site's service and containers.
fn concerns_site(problem: &Value, site: &str) -> bool {
    let [kind, name, code] = ["Kind", "Name", "Code"].map(|key| problem[key].as_str().unwrap_or_default());
    let is_of_another = ["service", "container"].contains(&kind) && !name.starts_with(site);
    !is_of_another && !UNRELATED.iter().any(|part| code.contains(part))
}

/// The last comparison of the visitor's results with `shoal status`.
pub struct Watch {
    pub verdict: Verdict,
    pub problems: Vec<String>,
    next_check: Instant,
    /// An outage counts from this time at the earliest.
    excused_until: Instant,
    failure: Option<Failure>,
}

impl Watch {
    pub fn new() -> Watch {
        Watch {
            verdict: Verdict::Brief,
            problems: Vec::new(),
            next_check: Instant::now(),
            excused_until: Instant::now(),
            failure: None,
        }
    }

    fn is_explained(&self) -> bool {
        self.verdict == Verdict::Stopped || !self.problems.is_empty()
    }

    /// A repair ends a problem shortly before visitors are served. So an explained outage counts from the operator's last action.
    pub fn record_action(&mut self) {
        if self.is_explained() {
            self.excused_until = Instant::now();
        }
    }
}

impl Operator<'_> {
    /// Waits until every node has served the visitor, or the outage is explained.
    pub fn check_site(&mut self) -> Result<(), Failure> {
        let start = Instant::now();
        self.watch.next_check = start;
        self.watch_site_until(start, Watch::is_explained)
    }

    /// Also ends once every node has served a request that began after `served_after`.
    pub fn watch_site_until(
        &mut self,
        served_after: Instant,
        is_done: impl Fn(&Watch) -> bool,
    ) -> Result<(), Failure> {
        loop {
            self.watch_site();
            if let Some(failure) = self.watch.failure.take() {
                return Err(failure);
            }
            if self.visitor.served_at() > served_after || is_done(&self.watch) {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Applies the rule, and keeps a violation for `check_site`. Long waits call this, so that an outage within a step counts.
    pub fn watch_site(&mut self) {
        if self.visitor.served_at().elapsed() < STATUS_INTERVAL {
            (self.watch.verdict, self.watch.problems) = (Verdict::Brief, Vec::new());
            return;
        }
        if Instant::now() < self.watch.next_check {
            return;
        }
        let (now, is_stopped) = (Instant::now(), self.is_site_stopped());
        let status = if is_stopped {
            Ok(Vec::new())
        } else {
            self.site_problems()
        };
        let problems = status.clone().unwrap_or_default();
        // The outage may have ended while the command ran.
        let outage = now.saturating_duration_since(self.visitor.served_at().max(self.watch.excused_until));
        let verdict = judge(outage, is_stopped, !problems.is_empty());
        if (verdict, &problems) != (self.watch.verdict, &self.watch.problems) {
            println!("    outage of {outage:.0?}: {verdict:?} {problems:?}");
        }
        match verdict {
            Verdict::Stopped => self.watch.excused_until = now,
            Verdict::Unreported => {
                self.watch.failure = Some(Failure {
                    kind: "the visitor fails, and `shoal status` names no problem",
                    detail: format!("{}; status: {status:?}", self.describe_visits()),
                });
            }
            Verdict::Brief | Verdict::Reported => {}
        }
        (self.watch.verdict, self.watch.problems) = (verdict, problems);
        self.watch.next_check = Instant::now() + STATUS_INTERVAL;
    }

    /// Keeps the rule from holding by a site that never works.
    pub fn await_visits(&mut self) -> Result<(), Failure> {
        let start = Instant::now();
        poll("a healthy cluster does not serve the visitor", |_| {
            self.watch_site();
            match self.watch.failure.take() {
                Some(failure) => Ok(Err(failure)),
                None if self.visitor.served_at() > start => Ok(Ok(())),
                None => Err(self.describe_visits()),
            }
        })?
    }

    /// Keeps the rule from holding by a problem that never ends.
    pub fn await_no_problems(&self) -> Result<(), Failure> {
        poll("a working site has a problem", |_| {
            match self.site_problems()? {
                problems if problems.is_empty() => Ok(()),
                problems => Err(problems.join(", ")),
            }
        })
    }

    pub fn describe_visits(&self) -> String {
        let nodes = self
            .visitor
            .results()
            .into_iter()
            .zip(1..)
            .map(|(results, number)| {
                let age = results.served_at.elapsed();
                let error = results
                    .error
                    .map(|error| format!(", none for {age:.0?} ({error:?})"));
                format!(
                    "host{number} served {}{}",
                    results.served,
                    error.unwrap_or_default()
                )
            });
        nodes.collect::<Vec<_>>().join("; ")
    }

    /// The problems of `shoal status` that could explain an outage.
    pub fn site_problems(&self) -> Result<Vec<String>, String> {
        let output = self.laptop.status();
        if output.status.success() != output.stdout.is_empty() {
            return Err(format!("{output:?}"));
        }
        let site = format!("{}_{}", self.project.stack, SITE.name());
        Ok(String::from_utf8_lossy(&output.stdout)
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap())
            .filter(|problem| concerns_site(problem, &site))
            .map(|problem| format!("{} of {}", problem["Code"], problem["Name"]).replace('"', ""))
            .collect())
    }

    /// Only the operator removes a service or scales it to 0, perhaps by a rollback.
    pub fn is_site_stopped(&self) -> bool {
        let is_wanted = |service: &Value| {
            self.role_of(service) == Some(SITE) && service["Spec"]["Mode"]["Replicated"]["Replicas"] != 0
        };
        self.get("/services")
            .is_ok_and(|services| !items(&services).any(is_wanted))
    }
}

#[test]
fn a_long_outage_needs_a_problem_or_a_stopped_site() {
    for (seconds, is_stopped, has_problem, verdict) in [
        (29, false, false, Verdict::Brief),
        (29, false, true, Verdict::Brief),
        (30, false, false, Verdict::Unreported),
        (30, false, true, Verdict::Reported),
        (600, true, false, Verdict::Stopped),
    ] {
        assert_eq!(
            judge(Duration::from_secs(seconds), is_stopped, has_problem),
            verdict
        );
    }
}

#[test]
fn unrelated_problems_explain_no_outage() {
    let concerns = |kind: &str, name: &str, code: &str| {
        concerns_site(
            &serde_json::json!({"Kind": kind, "Name": name, "Code": code}),
            "s1_db",
        )
    };
    assert!(concerns("service", "s1_db2", "pending"));
    assert!(concerns("node", "host2", "node-down"));
    assert!(!concerns("service", "s1_api0", "pending"));
    assert!(!concerns("service", "s1_db0", "standby-stale"));
    assert!(!concerns("node", "host2", "disk-low"));
}
