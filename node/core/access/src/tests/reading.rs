use super::{grant, typed};
use crate::{STACK_LABEL, Sight, Subject, View, admit, classify};
use serde_json::{Value, json};
use shoal_api_types::access::{Grant, Identity, Role};
use shoal_api_types::event::EventMessage;

pub(super) fn shown(grant: &Grant, path: &str, body: &Value) -> Value {
    let rule = classify("GET", path).unwrap().rule;
    let shown = View(grant).response(rule, body.to_string().as_bytes());
    serde_json::from_slice(&shown.unwrap()).unwrap()
}

#[test]
fn a_refusal_names_the_user_the_action_and_what_is_needed() {
    let identity = Identity {
        user: "ann".into(),
        grant: grant(Role::Operator, &["a"]),
        ..Identity::default()
    };
    for (method, path, end) in [
        (
            "DELETE",
            "/services/a_web",
            "service remove on \"a_web\": it needs the deployer role",
        ),
        ("POST", "/grpc", "build connect: it needs the admin role"),
        ("GET", "/unlisted", "GET /unlisted: it needs the admin role"),
        (
            "POST",
            "/containers/c/exec",
            "container exec on \"c\": it needs a user who was added with --exec",
        ),
    ] {
        let denied = admit(&identity.grant, method, path).unwrap_err();
        let expected = format!("user ann (role operator) is not allowed to run {end}");
        assert_eq!(denied.message(&identity, method, path), expected);
    }
}

#[test]
fn lists_hold_only_the_users_stacks() {
    let viewer = grant(Role::Viewer, &["a", "team-*"]);
    let own = [
        json!({"Labels": {STACK_LABEL: "team-1"}}),
        json!({"Labels": {"com.docker.compose.project": "a"}}),
    ];
    let others = [
        json!({"Labels": {STACK_LABEL: "a_b", "com.docker.compose.project": "a"}}),
        json!({"Labels": {"shoal.shared-with": "*"}}),
        json!({"Labels": null}),
    ];
    let all = json!([&own[..], &others[..]].concat());
    assert_eq!(shown(&viewer, "/containers/json", &all), json!(own));
    assert_eq!(
        shown(&viewer, "/volumes", &json!({"Volumes": all})),
        json!({"Volumes": own})
    );
    assert_eq!(
        shown(&grant(Role::Deployer, &[]), "/containers/json", &all),
        json!([])
    );

    let history = json!({"Containers": [{"Stack": "a"}, {"Stack": "b"}, {"Stack": ""}]});
    assert_eq!(
        shown(&viewer, "/shoal/history", &history),
        json!({"Containers": [{"Stack": "a"}]})
    );
    let problems = ["cluster", "node", "service", "webhook"].map(|kind| json!({"Kind": kind}));
    assert_eq!(
        shown(&viewer, "/shoal/problems", &json!({"Problems": problems})),
        json!({"Problems": &problems[..2]})
    );
    let shared = json!([{"Labels": {"shoal.shared-with": "a"}, "Containers": {"c": {"Name": "b_db"}}}]);
    let expected = json!([{"Labels": {"shoal.shared-with": "a"}, "Containers": null}]);
    assert_eq!(shown(&viewer, "/networks", &shared), expected);
}

#[test]
fn an_event_filter_cannot_test_a_hidden_command() {
    for (action, expected) in [
        ("exec_start", ""),
        ("health_status: healthy", ""),
        ("exec_start: sh -c C", "command"),
    ] {
        let asked = json!({"event": ["health_status", action]});
        let mut filters = shoal_api_types::Filters::parse(&asked.to_string()).unwrap();
        let verdict = View(&grant(Role::Discovery, &[])).event_filters(&mut filters);
        super::assert_verdict(verdict, expected, &asked);
    }
}

#[test]
fn events_are_filtered_and_show_no_command() {
    let viewer = grant(Role::Viewer, &["a"]);
    let network = |if_gone| Sight::LookUp {
        subject: Subject::Network,
        if_gone,
    };
    for (kind, attributes, expected) in [
        ("container", json!({STACK_LABEL: "a"}), Sight::Shown),
        ("container", json!({"name": "a_web"}), Sight::Hidden),
        ("task", json!({STACK_LABEL: "b"}), Sight::Hidden),
        ("service", json!({"name": "a_web"}), Sight::Hidden),
        ("network", json!({"name": "a_net"}), network(true)),
        ("network", json!({"name": "a_b_net"}), network(false)),
        ("network", json!({"name": "b_net"}), Sight::Hidden),
        ("node", json!({}), Sight::Shown),
        ("plugin", json!({}), Sight::Hidden),
    ] {
        let action = "exec_start: sh -c CANARY";
        let mut event: EventMessage = typed(
            json!({"Type": kind, "Action": action, "status": action, "Actor": {"Attributes": attributes}}),
        );
        assert_eq!(View(&viewer).event(&mut event), expected, "{event:?}");
        assert_eq!([event.action, event.status], ["exec_start"; 2]);
    }
}
