use super::copies::patched;
use crate::{advice, unleased};
use serde_json::json;
use shoal_raft_objects::{ServiceSpec, Time, User};
use shoal_raft_store::State;

#[test]
fn backups_need_a_webhook() {
    assert!(advice::of_webhooks(0, 1).is_some());
    assert!(advice::of_webhooks(1, 1).is_none());
    assert!(advice::of_webhooks(0, 0).is_none());
}

#[test]
fn a_long_lived_users_last_days_are_announced() {
    let day = |count: i64| Time(count * 24 * 3600 * 1_000_000_000);
    for (expiry, now, warns) in [(90, 70, false), (90, 80, true), (90, 90, false), (7, 5, false)] {
        let user = User {
            expires_at: Some(day(expiry)),
            ..User::default()
        };
        assert_eq!(
            advice::of_users(&[user], day(now)).is_some(),
            warns,
            "{expiry} {now}"
        );
    }
}

#[test]
fn a_single_writer_on_shared_storage_needs_a_lease() {
    let task = |kind: &str, read_only: bool, constraint: &str| {
        let volume = json!({"DriverConfig": {"Options": {"type": kind, "device": ":/db"}}});
        let mount = json!({"Type": "volume", "Source": "db", "ReadOnly": read_only, "VolumeOptions": volume});
        json!({"ContainerSpec": {"Mounts": [mount]}, "Placement": {"Constraints": [constraint]}})
    };
    let anywhere = "node.role==worker";
    for (patch, warns) in [
        (json!({}), true),
        (json!({"Labels": {"shoal.node-loss": "at-most-once"}}), false),
        (json!({"Labels": {"shoal.node-loss": "replace"}}), false),
        (json!({"Mode": {"Replicated": {"Replicas": 2}}}), false),
        (json!({"TaskTemplate": task("nfs", true, anywhere)}), false),
        (json!({"TaskTemplate": task("none", false, anywhere)}), false),
        (
            json!({"TaskTemplate": task("nfs", false, "node.hostname == a")}),
            false,
        ),
    ] {
        let base =
            json!({"Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": task("nfs", false, anywhere)});
        let spec: ServiceSpec = patched(base, patch.clone());
        assert_eq!(
            unleased::mount_at_risk(&State::default(), &spec).is_some(),
            warns,
            "{patch}"
        );
    }
}
