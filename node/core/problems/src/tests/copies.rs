use crate::{Backups, standbys};
use serde_json::{Value, json};
use shoal_api_types::backup::{PauseReason, Source};
use shoal_api_types::problems::Problem;
use shoal_raft_objects::{BackupTarget, Time};
use std::sync::Arc;

const SECOND: i64 = 1_000_000_000;
/// Noon of 3 January 1970.
const NOW: Time = Time(60 * 3600 * SECOND);

pub(super) fn patched<T: serde::de::DeserializeOwned>(mut base: Value, patch: Value) -> T {
    base.as_object_mut()
        .unwrap()
        .extend(patch.as_object().unwrap().clone());
    serde_json::from_value(base).unwrap()
}

pub(super) fn summary(found: Vec<Problem>) -> String {
    assert!(
        found
            .iter()
            .all(|found| !found.reason.contains("hunter2") && !found.hint.contains("hunter2"))
    );
    Vec::from_iter(
        found
            .iter()
            .map(|found| format!("{} {}", found.severity.as_str(), found.code)),
    )
    .join(", ")
}

#[test]
fn a_sources_record_decides_its_problem() {
    let failure = |kind| json!({"Kind": kind, "Message": "hunter2"});
    let old = json!({"Last": {"Time": "1970-01-01T03:00:00Z"}});
    for (patch, paused, expected) in [
        (json!({}), false, ""),
        (
            json!({"Subject": {"Skipped": ["/a"]}}),
            false,
            "warning backup-partial",
        ),
        (
            json!({"Subject": {"Skipped": ["/a"], "AllowsPartial": true}}),
            false,
            "",
        ),
        (json!({}), true, "warning backup-paused"),
        (old.clone(), false, "error backup-overdue"),
        (old, true, "error backup-paused"),
        (json!({"Failure": failure("dump")}), false, "error backup-failed"),
        (json!({"Failure": failure("dump"), "Active": false}), false, ""),
        (
            json!({"Failure": failure("restic")}),
            false,
            "error restic-missing",
        ),
        (
            json!({"CheckFailure": failure("damaged")}),
            false,
            "error backup-damaged",
        ),
        (
            json!({"CheckFailure": failure("target")}),
            false,
            "warning backup-check-failed",
        ),
        (
            json!({"RetentionFailure": failure("locked")}),
            false,
            "warning backup-retention-failed",
        ),
        (
            json!({"AwaitsRestore": true}),
            false,
            "warning backup-not-restored",
        ),
        (
            json!({"AwaitsRestore": true, "Active": false, "Subject": {"Kind": "container"}}),
            false,
            "warning backup-not-restored",
        ),
    ] {
        let good = json!({
            "Active": true, "Last": {"Time": "1970-01-03T03:00:00Z"},
            "Subject": {"Schedule": "0 3 * * *", "Timezone": "UTC"},
        });
        let target = BackupTarget {
            paused: paused.then_some(PauseReason::User),
            ..BackupTarget::default()
        };
        let backups = Backups {
            targets: vec![Arc::new(target)],
            sources: vec![Arc::new(patched::<Source>(good, patch).into())],
            ..Backups::default()
        };
        assert_eq!(summary(backups.problems(None, NOW)), expected);
    }
}

#[test]
fn a_locked_repository_is_waited_for() {
    for field in ["Failure", "CheckFailure", "RetentionFailure"] {
        let good = json!({
            "Active": true, "Last": {"Time": "1970-01-03T03:00:00Z"},
            "Subject": {"Schedule": "0 3 * * *", "Timezone": "UTC"},
        });
        let source: Source = patched(good, json!({field: {"Kind": "locked", "Message": ""}}));
        let backups = Backups {
            targets: vec![Arc::new(BackupTarget::default())],
            sources: vec![Arc::new(source.into())],
            ..Backups::default()
        };
        let found = backups.problems(None, NOW);
        assert!(found[0].hint.contains("30 minutes"), "{field}");
    }
}

#[test]
fn a_standbys_hint_leads_to_a_remedy() {
    for (kind, message, expected) in [
        (
            "promotion-refused",
            "`shoal service promote db.1` switches",
            "shoal service promote db.1",
        ),
        (
            "promotion-refused",
            "no promotion is possible",
            "shoal service explain db",
        ),
        (
            "source-full",
            "",
            "free some space on n1, or move the replica: shoal service promote db.1",
        ),
        ("standby-full", "", "shoal service standby db.1"),
    ] {
        let status = json!({"ServiceID": "s", "Service": "db", "Replica": "db.1", "Owner": "n1"});
        let status = patched(status, json!({"Problem": {"Kind": kind, "Message": message}}));
        let found = standbys::problems(&Default::default(), &status, NOW);
        assert_eq!(found[0].hint, expected);
    }
}

#[test]
fn a_standbys_status_decides_its_problem() {
    let problem = |kind| json!({"Kind": kind, "Message": "hunter2"});
    let old = json!({"Age": 300 * SECOND});
    for (patch, expected) in [
        (json!({}), ""),
        (json!({"Point": null, "State": "copying"}), ""),
        (json!({"Point": old}), "error standby-stale"),
        (json!({"Point": old, "ServiceID": ""}), ""),
        (json!({"Problem": problem("no-node")}), "warning no-standby"),
        (
            json!({"Problem": problem("standby-full")}),
            "warning standby-failed",
        ),
        (
            json!({"Problem": problem("standby-full"), "Point": old}),
            "error standby-failed",
        ),
        (
            json!({"Problem": problem("promotion-refused")}),
            "error failover-needed",
        ),
        (
            json!({"Problem": problem("promotion-refused"), "Automatic": true}),
            "error failover-refused",
        ),
        (
            json!({"LastPromotion": {"At": "1970-01-03T11:30:00Z"}}),
            "warning failed-over",
        ),
        (
            json!({"LastPromotion": {"At": "1970-01-03T10:00:00Z"}, "Kept": [{}]}),
            "warning old-data-kept",
        ),
    ] {
        let good = json!({"ServiceID": "s", "State": "ready", "Interval": 60 * SECOND, "Point": {"Age": 70 * SECOND}});
        assert_eq!(
            summary(standbys::problems(
                &Default::default(),
                &patched(good, patch),
                NOW
            )),
            expected
        );
    }
}
