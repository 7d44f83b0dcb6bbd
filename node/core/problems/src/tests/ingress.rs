use super::cluster::Scene;
use super::copies::{patched, summary};
use crate::ingress::problems;
use serde_json::json;
use shoal_api_types::labels::{COMPOSE, HTTP_HOST};
use shoal_api_types::problems::ProxyFindings;
use shoal_node_core_cluster::http;
use shoal_node_core_host::task::http_probe::Probe;
use shoal_raft_objects::{FeatureLevel, Ingress, Membership, Proposal, TaskState, Time, Write};
use std::time::Duration;

#[test]
fn the_ingress_has_one_problem_for_each_fault_of_a_node_or_service() {
    let proxy = |state, error| json!({"Nodes": [{"State": state, "Error": error}]});
    let certificates = |state| {
        let failure = json!({"Reason": "port-closed", "Message": "hunter2"});
        let certificate = json!({"State": state, "NotAfter": "1970-01-09T00:00:00Z", "Failure": failure});
        let routes = ["a", "b"].map(|host| json!({"Host": host, "Certificate": certificate}));
        json!({"Routes": routes})
    };
    let of = |patch| problems(&patched(proxy("serving", ""), patch), Time(0));
    for (patch, expected) in [
        (proxy("starting", ""), ""),
        (proxy("failed", "hunter2"), "error proxy-failed"),
        (proxy("serving", "hunter2"), "warning proxy-failed"),
        (proxy("unknown", ""), "error no-proxy"),
        (json!({"Paused": true}), "warning ingress-paused"),
        (json!({"Routes": [{"Error": "hunter2"}]}), "error route-refused"),
        (certificates("valid"), ""),
        (certificates("failed"), "error no-certificate"),
        (certificates("expiring"), "warning certificate-expiring"),
        (certificates("expired"), "error certificate-expired"),
    ] {
        assert_eq!(summary(of(patch)), expected);
    }
    assert_eq!(
        of(certificates("expiring"))[0].reason,
        "the certificate of a expires in 8 days: the CA cannot connect to port 80 (one of 2 host names)"
    );
}

#[test]
fn a_route_is_listed_until_a_task_serves_its_probe_or_a_visitor() {
    let mut scene = Scene::new(&[(TaskState::Running, ""); 2]);
    scene.node.membership = Membership::Accepted;
    scene.node.description.set_feature_level(FeatureLevel::V8);
    let labels =
        [(COMPOSE, "true"), (HTTP_HOST, "shop.example")].map(|(key, value)| (key.into(), value.into()));
    scene.service.spec.labels.extend(labels.clone());
    scene.service.http = http::requested(&scene.service.spec).unwrap().map(Into::into);
    scene.tasks[0].service.labels.extend(labels);
    let probe = Probe::of(&scene.tasks[0]).unwrap();
    let doubt = probe
        .doubt(&scene.tasks[0], 80, Some(500), Duration::MAX)
        .unwrap();
    let listed = |scene: &Scene, proven: &[&str]| {
        let mut state = scene.state();
        let ingress = Ingress {
            id: "i".into(),
            name: "default".into(),
            enabled: true,
            ..Ingress::default()
        };
        let proposal = Proposal {
            writes: vec![Write::Create(ingress.into())],
            ..Proposal::default()
        };
        state.apply(state.applied() + 1, &proposal);
        let visited = ProxyFindings {
            proven: proven.iter().map(|task| task.to_string()).collect(),
            ..ProxyFindings::default()
        };
        let proxies = [("idle", &ProxyFindings::default()), ("entry", &visited)];
        summary(crate::routes::problems(&state, &proxies, state.clock().into()))
    };
    scene.tasks[0].status.err = doubt.clone();
    assert_eq!(listed(&scene, &[]), "", "the other task serves");
    scene.tasks[1].status.err = doubt;
    assert_eq!(listed(&scene, &["earlier"]), "warning probe-failing");
    assert_eq!(listed(&scene, &["t1"]), "");
    scene.node.description.set_feature_level(FeatureLevel::V7);
    assert_eq!(listed(&scene, &[]), "", "an older proxy may have served it");
}
