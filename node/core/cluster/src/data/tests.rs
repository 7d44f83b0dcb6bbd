//! The labels that a change leaves a service with.

use super::protection::{self, DECLARED, INHERITED};
use shoal_api_types::event::STACK;
use shoal_raft_objects::ServiceSpec;
use shoal_raft_store::State;

const AUTO: &str = "volumes.standby=1m volumes.failover=auto node-loss.lease=9s";

/// `labels` lack the prefix `shoal.`.
fn spec(labels: &str) -> ServiceSpec {
    let pairs = labels.split_whitespace().filter_map(|pair| pair.split_once('='));
    let labels = pairs.map(|(key, value)| (format!("shoal.{key}"), value.to_owned()));
    ServiceSpec {
        labels: labels.chain([(STACK.into(), "app".into())]).collect(),
        ..ServiceSpec::default()
    }
}

fn update(old: &ServiceSpec, mut new: ServiceSpec) -> Result<ServiceSpec, String> {
    protection::apply(&State::default(), Some(old), &mut new, false).map(|_| new)
}

#[test]
fn a_stack_keeps_each_label_that_is_not_turned_off() {
    for (old, given, stored) in [
        ("backup=a backup.keep=all", "backup=b", "backup=b backup.keep=all"),
        (
            "backup=a backup.keep=all volumes.max-freeze=9s",
            "backup=off backup.dump=x",
            "",
        ),
        (AUTO, "", AUTO),
        (AUTO, "volumes.standby=off", ""),
        (
            AUTO,
            "volumes.failover=manual",
            "volumes.standby=1m volumes.failover=manual",
        ),
        ("node-loss=at-most-once node-loss.lease=9s", "", ""),
    ] {
        assert_eq!(
            update(&spec(old), spec(given)),
            Ok(spec(stored)),
            "{old}, then {given}"
        );
    }
    let refusal = update(&spec("backup=a"), spec("volumes.affinity=none")).expect_err("a conflict");
    assert!(refusal.contains("shoal.backup=off"), "{refusal}");
    let mut single = spec("backup=a");
    single.labels.remove(STACK);
    assert_eq!(update(&single, spec("")), Ok(spec("")));
}

#[test]
fn dockers_deploys_keep_the_affinity_and_the_group_of_a_stack() {
    const TIES: &str = "volumes.affinity=strict volumes.group=app-1";
    let deployed = spec(&format!("compose=true {TIES}"));
    let mut kept = spec(TIES);
    kept.labels.insert(INHERITED.into(), "true".into());
    for old in [&deployed, &kept] {
        assert_eq!(update(old, spec("")), Ok(kept.clone()));
        let chosen = spec("volumes.affinity=sticky");
        assert_eq!(update(old, chosen.clone()), Ok(chosen));
        let mut edited = old.clone();
        edited.labels.remove("shoal.volumes.affinity");
        assert_eq!(update(old, edited.clone()), Ok(edited));
    }
    // Labels from Docker's own file, and a service without data.
    for old in [TIES, "compose=true volumes.affinity=strict"] {
        assert_eq!(update(&spec(old), spec("")), Ok(spec("")), "{old}");
    }
}

#[test]
fn a_file_ends_only_what_it_had() {
    let deploy = |old: &ServiceSpec, labels: &str| {
        let mut new = spec(&format!("compose=true {labels}"));
        protection::deploy(Some(old), &mut new)
            .and_then(|_| update(old, new))
            .expect("no conflict")
    };
    let both = deploy(&spec("volumes.standby=1m"), "backup=a");
    assert_eq!(both.labels[DECLARED], "shoal.backup");
    let mut rest = deploy(&both, "");
    assert_eq!(rest.labels.remove(DECLARED).as_deref(), Some("none"));
    assert_eq!(rest, spec("compose=true volumes.standby=1m"));
    assert_eq!(update(&both, spec("")), Ok(spec("backup=a volumes.standby=1m")));
    let mut by_docker = both.clone();
    by_docker.labels.remove("shoal.backup");
    assert_eq!(update(&both, by_docker), Ok(both));
}

#[test]
fn a_rollback_restores_nothing_that_contradicts_the_policy() {
    let mut previous = spec("volumes.affinity=none node-loss=wait");
    assert!(protection::roll_back(&spec(AUTO), &mut previous).is_some());
    assert_eq!(previous, spec(AUTO));
}

#[test]
fn a_rollback_resumes_scheduled_backups() {
    let mut previous = spec("");
    protection::roll_back(&spec("backup=a backup.schedule=off"), &mut previous);
    assert_eq!(previous, spec("backup=a"));
}

#[test]
fn data_is_left_out_only_with_a_warning_and_not_by_a_rollback() {
    for (old, new, default, phrase) in [
        ("backup=a", "backup=a backup.exclude=/db", None, "of /db end"),
        (
            "backup.exclude=/a",
            "backup.exclude=/a/b,/c",
            Some("d"),
            "of /c end",
        ),
        ("", "backup.exclude=/db", None, ""),
        (
            "backup=a",
            "backup=a backup.schedule=off",
            None,
            "scheduled backups end",
        ),
        ("", "data=disposable", Some("d"), "target d end"),
        ("backup=a", "backup=a data=disposable", None, "continue"),
    ] {
        let (old, mut new) = (spec(old), spec(new));
        let said = super::exclusions::warnings(&old.labels, &new.labels, default).concat();
        assert!(
            said.contains(phrase) && said.is_empty() == phrase.is_empty(),
            "{said}"
        );
        assert!(protection::roll_back(&old, &mut new).is_some());
        assert_eq!(new, old);
    }
}
