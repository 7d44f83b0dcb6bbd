use serde_json::json;

use super::*;

fn document(any: Option<&str>, local_builds: &str) -> String {
    let mut rules = vec![
        json!({"scope": "r.io", "action": "accept"}),
        json!({"scope": "r.io/prod", "action": "require", "keys": ["ci"]}),
        json!({"scope": "r.io/prod/old", "action": "reject"}),
    ];
    let keys = |action| if action == "require" { vec!["ci"] } else { vec![] };
    rules.extend(any.map(|action| json!({"scope": "*", "action": action, "keys": keys(action)})));
    json!({"local-builds": local_builds, "keys": {"ci": ""}, "rules": rules}).to_string()
}

fn decide(policy: &str, name: &str, origins: &str, built: bool) -> String {
    let origins: Vec<String> = origins.split_whitespace().map(str::to_owned).collect();
    let facts = Facts {
        name: Some(name).filter(|name| !name.is_empty()),
        origins: &origins,
        built,
    };
    match Policy::parse(policy).unwrap().decide(facts) {
        Decision::Accept(_) => "accept".into(),
        Decision::Reject(_) => "reject".into(),
        Decision::Require(rules) => rules.iter().map(|rule| rule.scope.as_str()).collect(),
    }
}

#[test]
fn the_most_specific_scope_wins_at_path_boundaries() {
    let policy = Policy::parse(&document(Some("reject"), "reject")).unwrap();
    for (repository, scope) in [
        ("r.io/prod/old/x", "r.io/prod/old"),
        ("r.io/prod/older", "r.io/prod"),
        ("R.io/prod", "r.io/prod"),
        ("r.io/production", "r.io"),
        ("r.io.evil/prod", "*"),
        ("r.io:5000/prod", "*"),
        ("r.io:443/prod/a", "r.io/prod"),
        ("r.io:0443/prod/old", "r.io/prod/old"),
        ("r.io:443/a", "r.io"),
        ("r.io:80/prod/a", "r.io/prod"),
        ("r.io:80/a", "*"),
    ] {
        assert_eq!(policy.rule(repository).unwrap().scope, scope, "{repository}");
    }
}

#[test]
fn each_spelling_of_a_scope_covers_the_others() {
    let scopes = ["r.io:443", "r.io/a", "r.io", "docker.io/library", "s.io:443"];
    let rules = scopes.map(|scope| json!({"scope": scope, "action": "reject"}));
    let policy = Policy::parse(&json!({"rules": rules}).to_string()).unwrap();
    let names = [
        "r.io:443/b",
        "r.io:443/a",
        "r.io/b",
        "registry-1.docker.io/library/a",
        "s.io/a",
    ];
    assert_eq!(
        names.map(|name| policy.rule(name).unwrap().scope.as_str()),
        scopes
    );
}

#[test]
fn a_name_alone_admits_nothing() {
    for (any, name, origins, expected) in [
        (None, "r.io/a", "r.io/a", "accept"),
        (None, "r.io/a", "", "reject"),
        (None, "r.io/a", "evil.io/a", "reject"),
        (None, "r.io/a", "r.io/prod/a", "r.io/prod"),
        (None, "r.io/prod/a", "r.io/a", "r.io/prod"),
        (None, "r.io/prod/old", "r.io/a", "reject"),
        (None, "x.io/alias", "r.io/a", "accept"),
        (None, "", "evil.io/a r.io/prod/a", "r.io/prod"),
        (None, "", "", "reject"),
        (Some("accept"), "x.io/loaded", "", "accept"),
        (Some("accept"), "x.io/alias", "r.io/prod/old", "reject"),
        (Some("accept"), "", "r.io/prod/a", "r.io/prod"),
        (Some("accept"), "r.io/prod/a", "", "r.io/prod"),
        (Some("require"), "", "", "*"),
    ] {
        let decided = decide(&document(any, "reject"), name, origins, false);
        assert_eq!(decided, expected, "{any:?} {name} {origins}");
    }
}

#[test]
fn local_builds_run_only_if_the_policy_says_so() {
    assert_eq!(
        decide(&document(None, "accept"), "r.io/prod/a", "", true),
        "accept"
    );
    let strict = document(Some("accept"), "reject");
    assert_eq!(decide(&strict, "x.io/a", "", true), "reject");
    assert_eq!(
        decide(&strict, "r.io/a", "r.io/a", true),
        "accept",
        "it was pushed"
    );
}

#[test]
fn mistakes_are_refused_with_a_reason() {
    let rule = |rule: Value| json!({"keys": {"ci": ""}, "rules": [rule]});
    let scope = |scope: &str| rule(json!({"scope": scope, "action": "reject"}));
    let any = json!({"scope": "*", "action": "reject"});
    for (policy, expected) in [
        (scope("alpine"), "a scope is"),
        (scope("r.io/a:1"), "a scope is"),
        (scope("r.io/"), "a scope is"),
        (scope("*.io"), "a scope is"),
        (scope("R.io"), "a scope is"),
        (scope("index.docker.io"), "a scope is"),
        (rule(json!({"scope": "*", "action": "require"})), "needs \"keys\""),
        (
            rule(json!({"scope": "*", "action": "require", "keys": ["x"]})),
            "no key named",
        ),
        (
            rule(json!({"scope": "*", "action": "accept", "keys": ["ci"]})),
            "need the action",
        ),
        (
            rule(json!({"scope": "*", "action": "require", "issuer": "x"})),
            "keyless signing",
        ),
        (json!({"rules": [any, any]}), "two rules"),
        (json!({"rules": [], "mod": "warn"}), "unknown field"),
        (json!({}), "missing field"),
        (json!([]), "JSON object"),
    ] {
        let error = Policy::parse(&policy.to_string()).unwrap_err().to_string();
        assert!(error.contains(expected), "{policy}: {error}");
    }
}

#[test]
fn malformed_policies_do_not_panic() {
    shoal_tests_mutate::mutations(&[document(Some("require"), "accept")], 4000, |input| {
        if let Ok(policy) = Policy::parse(&String::from_utf8_lossy(input)) {
            policy.rule("r.io/pröd");
        }
    });
}
