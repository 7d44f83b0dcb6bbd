use crate::codes::CRASH_LOOP;
use crate::message::Message;
use crate::tracker::{Changes, Tracker};
use crate::unsaved::Unsaved;
use serde_json::Value;
use shoal_api_types::Timestamp;
use shoal_api_types::problems::{Problem, ProblemKind, ProblemList, Severity, Unchecked, WebhookFormat};
use shoal_raft_objects::{Time, Webhook};
use std::time::Duration;

#[derive(Default)]
struct Channel {
    tracker: Tracker,
    webhook: Webhook,
    now: Duration,
    /// The server fails, and requests this pause.
    refusal: Option<Duration>,
    /// The numbers of new and resolved problems in each attempt.
    attempts: Vec<(usize, usize)>,
}

impl Channel {
    fn watch(&mut self, list: &ProblemList, seconds: u64) -> &[(usize, usize)] {
        self.webhook.id = "w".into();
        for _ in 0..seconds / 3 {
            self.now += Duration::from_secs(3);
            let Some(changes) = self.tracker.observe(list, "node/own", &self.webhook, self.now) else {
                continue;
            };
            assert!(changes.new.iter().all(|problem| problem.detail.is_empty()));
            self.attempts.push((changes.new.len(), changes.resolved.len()));
            let mut unsaved = Unsaved::default();
            if let Some(pause) = self.refusal {
                self.tracker.record_failure(pause, self.now);
                unsaved.record_failure(&self.webhook.delivery, "refused".into());
            } else {
                self.tracker.record_success(&changes, self.now);
                unsaved.record_success(changes, Time::ZERO);
            }
            unsaved.apply(&mut self.webhook);
        }
        &self.attempts
    }
}

fn failing(count: usize) -> ProblemList {
    let problem = |id: usize| Problem {
        id: id.to_string(),
        kind: ProblemKind::Service,
        name: "```\r\n@everyone <!channel> \u{202e}é&".into(),
        detail: "hunter2".into(),
        source: "node/n".into(),
        ..CRASH_LOOP.because("exited")
    };
    ProblemList {
        problems: (0..count).map(problem).collect(),
        ..ProblemList::default()
    }
}

#[test]
fn services_that_fail_together_share_a_message() {
    let mut channel = Channel::default();
    for count in [1, 20, 45, 70, 90, 100] {
        channel.watch(&failing(count), 3);
    }
    assert_eq!(channel.watch(&failing(100), 9), [(100, 0)]);
    assert_eq!(channel.watch(&failing(0), 12), [(100, 0), (0, 100)]);
}

#[test]
fn a_steady_trickle_delays_nothing_beyond_24_seconds() {
    let mut channel = Channel::default();
    for count in 1..=8 {
        channel.watch(&failing(count), 3);
    }
    assert_eq!(channel.attempts, [(8, 0)]);
}

#[test]
fn blips_are_dropped_and_flapping_is_damped() {
    let mut channel = Channel::default();
    channel.watch(&failing(1), 3);
    assert!(channel.watch(&failing(0), 60).is_empty());
    for _ in 0..200 {
        channel.watch(&failing(1), 30);
        channel.watch(&failing(0), 30);
    }
    assert_eq!(channel.attempts.len(), 5);
    assert_eq!(channel.watch(&failing(0), 60).last(), Some(&(0, 1)));
}

#[test]
fn a_new_leader_neither_loses_nor_repeats() {
    let mut channel = Channel::default();
    channel.watch(&failing(1), 30);
    channel.watch(&failing(3), 3);
    channel.tracker = Tracker::default();
    assert_eq!(channel.watch(&failing(3), 30), [(1, 0), (2, 0)]);
}

#[test]
fn what_cannot_be_checked_is_not_resolved() {
    for source in ["node/n", "cluster"] {
        let (mut channel, mut list) = (Channel::default(), failing(0));
        channel.watch(&failing(1), 30);
        list.unchecked.push(Unchecked {
            source: source.into(),
            reason: String::new(),
        });
        assert_eq!(channel.watch(&list, 600), [(1, 0)]);
    }
}

#[test]
fn an_outage_of_the_webhook_loses_nothing() {
    let mut channel = Channel {
        refusal: Some(Duration::from_secs(120)),
        ..Channel::default()
    };
    assert_eq!(channel.watch(&failing(1), 120).len(), 1);
    channel.refusal = Some(Duration::ZERO);
    assert!(channel.watch(&failing(0), 3600).len() < 22);
    (channel.refusal, channel.attempts) = (None, Vec::new());
    assert_eq!(channel.watch(&failing(0), 330), [(1, 0), (0, 1)]);
}

#[test]
fn warnings_are_bounded_and_sent_again_as_errors() {
    let (mut channel, mut warnings) = (Channel::default(), failing(2000));
    warnings
        .problems
        .iter_mut()
        .for_each(|problem| problem.severity = Severity::Warning);
    channel.watch(&warnings, 30);
    assert_eq!(channel.watch(&failing(500), 30), [(500, 0), (500, 0)]);
    assert_eq!(channel.watch(&failing(2000), 30)[2..], [(500, 0)]);
}

#[test]
fn names_stay_text_within_each_size_limit() {
    let changes = Changes {
        new: failing(100).problems,
        resolved: Vec::new(),
    };
    let message = Message {
        changes: &changes,
        sender: &"&".repeat(300),
        time: Timestamp::ZERO,
    };
    for (format, field, limit) in [
        (WebhookFormat::Slack, "text", 4000),
        (WebhookFormat::Discord, "content", 2000),
    ] {
        let body: Value = serde_json::from_str(&message.render(format).body).unwrap();
        let text = body[field].as_str().unwrap();
        assert!(
            text.len() <= limit && text.contains("more; run shoal status"),
            "{text}"
        );
        assert_eq!(text.matches('`').count(), 6);
        assert!(!text.contains("@everyone") && !text.contains(['\r', '\u{202e}']));
        assert!(!text.contains('<') || body["allowed_mentions"]["parse"].is_array());
    }
    let ntfy = message.render(WebhookFormat::Ntfy);
    assert!(ntfy.body.len() < 4096);
    assert!(
        ntfy.headers
            .contains(&("x-title", "Shoal: 100 new problems".into()))
    );
}

#[test]
fn removing_a_lost_manager_does_not_resolve_the_quorums_risk() {
    let with_managers = |count| ProblemList {
        advice: Vec::from_iter(crate::advice::of_managers(&Default::default(), count)),
        ..ProblemList::default()
    };
    let (mut channel, mut at_risk) = (Channel::default(), failing(1));
    assert!(channel.watch(&with_managers(2), 600).is_empty());
    at_risk.problems[0].code = "quorum-at-risk".into();
    channel.watch(&at_risk, 30);
    assert_eq!(channel.watch(&with_managers(2), 600), [(1, 0)]);
    assert_eq!(channel.watch(&with_managers(4), 30), [(1, 0), (0, 1)]);
}
