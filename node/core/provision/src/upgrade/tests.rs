use super::claim::{self, Claim};
use super::health::{self, Workload};
use super::order::{self, Pending};
use super::version;
use crate::Facts;
use shoal_api_types::monitor::{NOT_CONNECTED, NodeStatus, RaftStatus};
use shoal_api_types::swarm::{ManagerStatus, Node, Service, Spec, Task};

/// The first is the leader.
fn cluster(managers: usize, workers: usize) -> Vec<Node> {
    let nodes = (0..managers + workers).map(|index| {
        let manager_status = (index < managers).then(|| ManagerStatus {
            leader: index == 0,
            ..Default::default()
        });
        let mut node = Node {
            id: index.to_string(),
            manager_status,
            ..Default::default()
        };
        set_up(&mut node, true);
        set_release(&mut node, "0.3.0");
        node
    });
    nodes.collect()
}

/// A dead manager stays ready during a long grace period.
fn set_up(node: &mut Node, is_up: bool) {
    node.status.state = if is_up || node.manager_status.is_some() {
        "ready"
    } else {
        "down"
    }
    .into();
    if let Some(manager) = &mut node.manager_status {
        manager.reachability = if is_up { "reachable" } else { "unreachable" }.into();
    }
}

fn set_release(node: &mut Node, release: &str) {
    node.description.engine.engine_version = format!("28.5.2+shoal.{release}.35de5459");
}

#[test]
fn only_an_earlier_release_freezes_tasks_during_its_restart() {
    let (mut nodes, mut service) = (cluster(3, 0), shoal_api_types::swarm::Service::default());
    service
        .spec
        .labels
        .insert(shoal_api_types::labels::FAILOVER.into(), "auto".into());
    let services = [service];
    nodes.iter_mut().for_each(|node| set_release(node, "0.5.0"));
    assert_eq!(super::health::risks(&nodes, &services, false).concat(), "");
    set_release(&mut nodes[0], "0.4.0");
    assert!(
        super::health::risks(&nodes, &services, false)
            .concat()
            .contains("is frozen")
    );
}

/// `next` has no memory, so a property of all states holds for any sequence of failures and elections.
#[test]
fn in_every_state_the_next_node_spares_the_quorum_and_a_healthy_cluster_proceeds() {
    for managers in 1..=5 {
        let named = cluster(managers, 1);
        let mut nodes = named.clone();
        for state in 0..6_usize.pow(named.len() as u32) {
            let mut pending = Vec::new();
            for (index, node) in nodes.iter_mut().enumerate() {
                let digit = state / 6_usize.pow(index as u32) % 6;
                set_up(node, digit < 3);
                if !digit.is_multiple_of(3) {
                    pending.push(Pending {
                        id: &named[index].id,
                        is_unfinished: digit % 3 == 2,
                    });
                }
            }
            let Ok(index) = order::next(&nodes, &pending, false) else {
                assert!(
                    pending.is_empty() || !nodes.iter().all(order::is_up),
                    "{managers} {state}"
                );
                continue;
            };
            let chosen = pending[index];
            let up = || order::managers(&nodes).filter(|node| order::is_up(node));
            let (before, during) = (up().count(), up().filter(|node| node.id != chosen.id).count());
            let is_unavoidable = managers < 3 && before == managers;
            assert!(
                during == before || during * 2 > managers || is_unavoidable,
                "{managers} {state}"
            );
            assert_eq!(chosen.is_unfinished, pending.iter().any(|one| one.is_unfinished));
        }
    }
}

#[test]
fn the_leader_is_the_last_manager_and_a_worker_goes_first_if_no_manager_can_fail() {
    for (managers, expected) in [(1, "102"), (2, "2103"), (3, "12034")] {
        let nodes = cluster(managers, 2);
        let pending: Vec<_> = nodes
            .iter()
            .map(|node| Pending {
                id: &node.id,
                is_unfinished: false,
            })
            .collect();
        let order: String = order::plan(&nodes, &pending)
            .unwrap()
            .iter()
            .map(|one| one.id)
            .collect();
        assert_eq!(order, expected);
    }
}

#[test]
fn putting_an_unfinished_node_back_is_no_downgrade() {
    let mut nodes = cluster(3, 0);
    set_release(&mut nodes[1], "0.4.0");
    let mut host = Facts {
        package_version: Some("0.4.0+200.35de545".into()),
        installed: version::build_of(&nodes[1]),
        ..Default::default()
    };
    for (wanted, is_unfinished, expected) in [
        ("0.3.0", false, true),
        ("0.4.0+100.abc", false, true),
        ("0.4.0+300.abc", false, false),
        ("0.4.0", false, false),
        ("0.10.0", false, false),
        ("0.4.0+100.abc", true, false),
        ("0.3.0", true, false),
        ("0.2.0", true, true),
    ] {
        assert_eq!(
            version::is_downgrade(&nodes, &nodes[1], &host, is_unfinished, wanted),
            expected,
            "{wanted}"
        );
    }
    for _ in ["deb", "archive"] {
        assert!(version::is_current(&nodes[1], &host, "0.4.0+200.35de545"));
        assert!(!version::is_current(&nodes[1], &host, "0.4.0+300.abcdef0"));
        assert!(!version::is_current(&nodes[0], &host, "0.4.0+200.35de545"));
        host.package_version = None;
    }
}

#[test]
fn the_original_heartbeat_survives_a_takeover_and_the_former_holder_changes_nothing() {
    let mut spec = Spec::default();
    spec.dispatcher.heartbeat_period = 7;
    claim::take(&mut spec, "a", None, true).unwrap();
    let seen = Claim::of(&spec);
    claim::renew(&mut spec, "a").unwrap();
    claim::take(&mut spec, "b", seen.as_ref(), true).unwrap_err();
    let seen = Claim::of(&spec);
    claim::take(&mut spec, "b", seen.as_ref(), true).unwrap();
    claim::renew(&mut spec, "a").unwrap_err();
    claim::release(&mut spec, "a");
    assert!(spec.dispatcher.heartbeat_period > 7);

    let mut edited = spec.clone();
    edited.dispatcher.heartbeat_period = 9;
    for (mut spec, period) in [(spec, 7), (edited, 9)] {
        claim::release(&mut spec, "b");
        assert_eq!(
            (spec.dispatcher.heartbeat_period, Claim::of(&spec)),
            (period, None)
        );
    }
}

#[test]
fn a_manager_has_rejoined_once_it_is_connected_caught_up_and_new() {
    let mut node = cluster(1, 0).remove(0);
    let old = version::build_of(&node);
    set_release(&mut node, "0.4.0");
    let status = |lag_entries, warning: &str| NodeStatus {
        node_id: node.id.clone(),
        manager: Some(RaftStatus {
            has_quorum: true,
            lag_entries,
            ..Default::default()
        }),
        warnings: vec![warning.into()],
        ..Default::default()
    };
    health::rejoined(&node, &status(0, ""), version::build_of(&node).as_ref()).unwrap();
    health::rejoined(&node, &status(0, ""), old.as_ref()).unwrap_err();
    health::rejoined(&node, &status(1, ""), None).unwrap_err();
    health::rejoined(&node, &status(0, NOT_CONNECTED), None).unwrap_err();
}

#[test]
fn an_evicted_task_is_lost_unless_its_service_has_changed() {
    let workload = |desired: &str| {
        let mut task = Task {
            desired_state: desired.into(),
            ..Default::default()
        };
        task.status.state = "running".into();
        Workload {
            services: vec![Service::default()],
            tasks: vec![task],
        }
    };
    let (before, mut after) = (workload("running"), workload("shutdown"));
    assert!(before.lost_in(&before).is_empty());
    assert_eq!(before.lost_in(&after).len(), 1);
    after.services[0].meta.version.index = 1;
    after.services[0].stopped = true;
    assert!(before.lost_in(&after).is_empty());
}

#[test]
fn malformed_versions_and_claims_are_harmless() {
    let seeds: [&[u8]; 2] = [
        b"0.4.0+202612311200.35de545",
        b"renewals=1 heartbeat=1000000000 holder=a",
    ];
    shoal_tests_mutate::mutations(&seeds, 2000, |input| {
        let (text, mut nodes) = (String::from_utf8_lossy(input), cluster(1, 0));
        set_release(&mut nodes[0], &text);
        let host = Facts {
            installed: version::build_of(&nodes[0]),
            ..Default::default()
        };
        version::is_current(&nodes[0], &host, &text);
        version::is_downgrade(&nodes, &nodes[0], &host, false, &text);
        let mut spec = Spec::default();
        spec.annotations.labels.insert("shoal-upgrade", text.to_string());
        assert!(Claim::of(&spec).is_none_or(|claim| claim.original_heartbeat_ns > 0));
    });
}

#[test]
fn going_back_needs_a_named_release_that_knows_all_features() {
    use super::downgrade::{check_features, check_host, check_networks};
    let mut host = Facts::parse("data-format shoal-1", 0);
    check_host(&host, "0.4.0+100.abc", true).unwrap();
    check_host(&host, "0.4.0", false).unwrap_err();
    check_host(&host, "0.3.0", true).unwrap_err();
    host.data_format = Some("shoal-2".into());
    assert!(
        check_host(&host, "0.4.0", true)
            .unwrap_err()
            .contains("format shoal-2")
    );

    let lines = [
        "shoald 0.3.0, commit a",
        "shoald 0.4.0, commit b",
        "shoald 0.5.0, commit c, feature level 8",
    ];
    assert_eq!(lines.map(crate::Build::feature_level), [0, 7, 8]);
    check_networks("0.4.0", &[]).unwrap();
    check_networks("0.5.0", &["ingress"]).unwrap();
    assert!(
        check_networks("0.4.0", &["ingress"])
            .unwrap_err()
            .contains(": ingress\n")
    );
    check_features("0.4.0", 7, 7, &[]).unwrap();
    let error = check_features("0.5.0", 8, 9, &[(8, "this"), (9, "a new label")]).unwrap_err();
    assert!(error.contains("has used: a new label\n"), "{error}");
}
