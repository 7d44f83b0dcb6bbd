use super::*;
use serde_json::json;

fn labels(pair: &str) -> Labels {
    let (key, value) = pair.split_once('=').expect("a pair");
    [(key.to_owned(), value.to_owned())].into()
}

#[test]
fn wrong_labels_are_refused_unless_already_stored() {
    use Place::*;
    for (place, pair, reason) in [
        (Swarm, "io.shoal.worker-forwarding=flase", "should be true, false"),
        (Swarm, "io.shoal.worker-forwarding=False", "should be true, false"),
        (Swarm, "io.shoal.worker-forwarding=", "should be true, false"),
        (Swarm, "io.shoal.managers=4", "3, 5 or 7"),
        (Swarm, "io.shoal.full-mesh-nodes=-1", "a whole number"),
        (
            Swarm,
            "shoal.worker-forwarding=false",
            "mean io.shoal.worker-forwarding?",
        ),
        (
            Swarm,
            "IO.Shoal.worker_forwardng=false",
            "mean io.shoal.worker-forwarding?",
        ),
        (Node, "io.shoal.promote=no", "true or false"),
        (Node, "io.shoal.worker-forwarding=false", "a label of the swarm"),
        (Service, "shoal.run.pid=host", "is a container label"),
        (Service, "shoal.update.progress-deadline=5", "a duration"),
        (Service, "shoal.volumes.shared-paths=/mnt,nfs", "absolute paths"),
        (Service, "shoal.volumes.group=", "a name"),
        (ContainerSpec, "shoal.volumes.affinity=strict", "a service label"),
        (ContainerSpec, "shoal.run.pids=host", "mean shoal.run.pid?"),
        (
            ContainerSpec,
            "shoal.privileged=true",
            "mean shoal.run.privileged?",
        ),
        (ContainerSpec, "shoal.node-networks=a", "only Shoal sets it"),
        (Container, "shoal.restart-unhealthy=yes", "should be true, false"),
        (Volume, "shoal.volumes.affinity=strict", "a service label"),
        (Secret, "shoal.x=y", "not one of Shoal's labels"),
    ] {
        let given = labels(pair);
        let refusal = check(place, &given, &Labels::new()).expect_err(pair);
        assert!(refusal.contains(reason), "{refusal}");
        assert_eq!(check(place, &given, &given), Ok(()));
    }
    for (place, pair) in [
        (Swarm, "io.shoal.worker-forwarding=off"),
        (Service, "shoal.update.progress-deadline=0"),
        (ContainerSpec, "shoal.run.gpus=1"),
        (Network, "shoaler.x=y"),
        (Network, "éééééé=y"),
    ] {
        assert_eq!(check(place, &labels(pair), &Labels::new()), Ok(()));
    }
}

#[test]
fn a_wrong_stored_value_turns_forwarding_off() {
    let forwards = |value: &str| worker_forwarding(&labels(&format!("{WORKER_FORWARDING}={value}")));
    assert!(worker_forwarding(&Labels::new()) && forwards("true"));
    assert!(!["false", "flase", "False", "no", ""].into_iter().any(forwards));
}

#[test]
fn services_refuse_typos_and_warn_of_unrelated_keys() {
    let spec =
        |pair: &str| serde_json::from_value::<ServiceSpec>(json!({"Labels": labels(pair)})).expect("a spec");
    let (typo, unrelated) = (spec("shoal.volumes.afinity=strict"), spec("shoal.team=a"));
    assert!(check_service(&typo, None).is_err());
    assert_eq!(check_service(&typo, Some(&typo)), Ok(()));
    assert_eq!(check_service(&unrelated, None), Ok(()));
    assert_eq!(
        (service_warnings(&typo).len(), service_warnings(&unrelated).len()),
        (1, 1)
    );
}

#[test]
fn only_new_labels_need_their_feature_level() {
    let spec = |own: &str, of_containers: &str| {
        let spec = json!({"Labels": labels(own), "TaskTemplate": {"ContainerSpec": {"Labels": labels(of_containers)}}});
        serde_json::from_value::<ServiceSpec>(spec).expect("a spec")
    };
    for (own, of_containers, expected) in [
        ("shoal.volumes.affinity=strict", "a=b", None),
        ("shoal.node-loss=replace", "a=b", None),
        ("shoal.node-loss=at-most-once", "a=b", Some(Level::Nodes(4))),
        ("shoal.rebalance=off", "a=b", Some(Level::Managers(3))),
        ("shoal.rebalance=auto", "a=b", Some(Level::Nodes(3))),
        ("shoal.volumes.group=g", "a=b", Some(Level::Managers(5))),
        ("a=b", "shoal.network-of=db", Some(Level::Nodes(5))),
    ] {
        let spec = spec(own, of_containers);
        let level = required_levels(&spec, None).pop().map(|(_, level)| level);
        assert_eq!(level, expected, "{own} {of_containers}");
        assert_eq!(required_levels(&spec, Some(&spec)), []);
    }
}
