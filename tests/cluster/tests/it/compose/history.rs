//! The history shows what each revision changed and which one serves, to every role and without a secret.

use super::deployer::Client;
use super::{DEPLOY, Project};
use serde_json::json;
use shoal_tests_cluster::Cluster;
use std::fs;

const APP: &str = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 2s}, rollback_config: {monitor: 300ms}}
services:
  web:
    <<: *quick
    command: sh -c "echo hush-argument1; exec sleep 999"
    hostname: one
    environment: {PLAIN: hush-value1}
    secrets: [token]
    networks: [front]
  idle: {<<: *quick, command: sleep 999, networks: [back]}
networks: {front: , back: }
secrets:
  token: {environment: APP_TOKEN}
"#;

/// `user:hush` in base64.
const LOGIN: &str = "dXNlcjpodXNo";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_history_has_each_revisions_differences_and_no_secret() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let p = Project::new(host, "shop", APP);
    let history = || host.api("GET", "/shoal/stacks/shop/revisions", None);
    let state = || json!([history().json()["Serving"], history().json()["Drift"]]);
    let config = json!({"auths": {"https://index.docker.io/v1/": {"auth": LOGIN}}});
    fs::write(
        p.dir.with_extension("docker").join("config.json"),
        config.to_string(),
    )
    .unwrap();
    p.edit(".env", "token1", "hush-secret1");
    p.expect(DEPLOY, 0, &[]);

    p.edit(".env", "1", "2");
    for (old, new) in [
        ("argument1", "argument2"),
        ("value1", "value2"),
        ("hostname: one", "hostname: two"),
        ("[front]", "[front, back]"),
        ("  idle:", "  #idle:"),
    ] {
        p.edit("compose.yaml", old, new);
    }
    p.expect(&format!("{DEPLOY} --prune --with-registry-auth"), 0, &[]);
    p.edit("compose.yaml", "exec sleep 999", "exit 3");
    p.edit("compose.yaml", "hostname: two", "hostname: broken");
    p.expect(DEPLOY, 1, &["has returned to revision 2"]);
    assert_eq!(state(), json!([2, []]));

    p.docker("service update -q --no-resolve-image --hostname other shop_web");
    assert_eq!(state(), json!([null, ["shop_web"]]));
    p.expect("rollback --timeout 3m --to 1", 0, &[]);
    assert_eq!(state(), json!([5, []]));

    let user = host.add_user("eve", &["--role", "viewer", "--stack", "shop"]);
    let admins = shoal_tests_harness::run_ok(&mut p.command("history --diff"));
    let viewer = Client {
        project: p,
        user: &user,
    };
    assert_eq!(viewer.ok("stack history --diff shop").trim(), admins);
    let expected: [&[&str]; 5] = [
        &[
            "Revision 1 (succeeded): deploy",
            "shop_idle\n    Service: (none) -> ",
        ],
        &[
            "Hostname: one -> two",
            "Env.PLAIN: (hidden) -> (hidden)",
            "Args: (hidden) -> (hidden)",
            "Secrets./run/secrets/token: shop_token (version ",
            "Networks.shop_back: (none) -> ",
            "shop_idle\n    Service: ",
        ],
        &["Revision 3 (returned)", "Hostname: two -> broken"],
        &["changes by other commands", "Hostname: two -> other"],
        &[
            "rollback to 1",
            "Hostname: other -> one",
            "Networks.shop_back: aliases [web] -> (none)",
            "shop_idle\n    Service: (none) -> ",
        ],
    ];
    let blocks: Vec<&str> = admins.split("\n\n").collect();
    assert_eq!(blocks.len(), expected.len(), "{admins}");
    for (block, phrases) in blocks.iter().zip(expected) {
        for phrase in phrases {
            assert!(block.contains(phrase), "no {phrase:?} in {block}");
        }
    }
    let text = history().text();
    // The daemon keeps a login as JSON in base64.
    for secret in ["hush", LOGIN, "eyJ"] {
        assert!(!text.contains(secret), "{secret} in {text}");
    }
}
