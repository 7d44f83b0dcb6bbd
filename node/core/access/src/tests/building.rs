use super::{assert_verdict, grant, typed};
use crate::{admit, admit_stack, build};
use serde_json::json;
use shoal_api_types::access::{Grant, Role};
use shoal_api_types::container::Ulimit;

#[test]
fn a_build_needs_the_grant_and_an_own_stack() {
    let plain = grant(Role::Deployer, &["a", "team-*"]);
    let builder = Grant {
        build: true,
        ..plain.clone()
    };
    let operator = Grant {
        role: Role::Operator,
        ..builder.clone()
    };
    for (grant, path, expected) in [
        (&builder, "/build", ""),
        (&plain, "/build", "--allow-build"),
        (&plain, "/build", "--no-build"),
        (&operator, "/build", "deployer role"),
        (&builder, "/grpc", "shoal stack deploy"),
        (&builder, "/session", "shoal stack deploy"),
        (&builder, "/build/cancel", "admin role"),
        (&builder, "/build/prune", "admin role"),
        (&builder, "/images/x/tag", "admin role"),
        (&builder, "/shoal/users/ci/update", "admin role"),
    ] {
        assert_verdict(admit(grant, "POST", path), expected, &json!(path));
    }
    for (stack, is_own) in [
        ("a", true),
        ("team-1", true),
        ("", false),
        ("a_b", false),
        ("team-1:x", false),
    ] {
        assert_eq!(admit_stack(&builder, stack).is_ok(), is_own, "{stack}");
    }
}

#[test]
fn a_build_asks_for_nothing_of_the_host() {
    for (key, value, expected) in [
        ("t", "nginx", ""),
        ("networkmode", "none", ""),
        ("networkmode", "host", "network"),
        ("networkmode", "b_default", "network"),
        ("networkmode", "container:x", "network"),
        ("remote", "", ""),
        ("remote", "https://git.example/a.git", ""),
        ("remote", "git@git.example:a.git", "HTTPS"),
        ("remote", "client-session", "HTTPS"),
        ("session", "x", "option"),
        ("buildid", "x", "option"),
        ("outputs", "[]", "option"),
        ("cgroupparent", "/", "option"),
        ("future", "1", "option"),
    ] {
        // After a harmless value, in case a handler reads another than the first.
        let query = [(key.into(), String::new()), (key.into(), value.into())];
        assert_verdict(build::check(&query, &[]), expected, &json!([key, value]));
    }
    for (name, expected) in [("nofile", ""), ("rtprio", "ulimit")] {
        let ulimits: Vec<Ulimit> = typed(json!([{"Name": name}]));
        assert_verdict(build::check(&[], &ulimits), expected, &json!(name));
    }
}
