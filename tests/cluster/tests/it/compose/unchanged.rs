//! A deploy writes only what differs, however the daemon spells it.

use super::deployer::{Client, DEPLOY};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Guests, Registry, run_ok};

const APP: &str = r#"
x-quick: &quick
  image: PUSHED
  command: sleep 999
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}
services:
  app: {<<: *quick, environment: {RELEASE: one}, networks: [proxy]}
  db: {<<: *quick, shm_size: 5g}
networks: {proxy: {external: true}}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_repeated_deploy_changes_nothing_and_keeps_the_rollback() {
    let c = Cluster::form_with(1, 0, r#"{"insecure-registries": ["10.0.0.0/24"]}"#);
    let host = &c.hosts[0];
    let registry = Registry::start_at(&host.address, Guests::Everybody, |program| host.command(program));
    let image = registry.name("app:1");
    let user = host.add_user("ci", &["--role", "deployer", "--stack", "shop"]);
    let ci = Client {
        project: super::Project::new(host, "shop", &APP.replace("PUSHED", &image)),
        user: &user,
    };
    let p = &ci.project;
    p.docker(&format!("tag {IMAGE} {image}"));
    p.docker(&format!("push {image}"));
    p.docker("network create -d overlay --label shoal.shared-with=shop proxy");
    let release = || p.docker("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Env}} shop_app");
    let always = format!("{DEPLOY} --resolve-image always");

    p.expect(super::DEPLOY, 0, &["is deployed"]);
    p.edit("compose.yaml", "RELEASE: one", "RELEASE: two");
    assert!(ci.ok(DEPLOY).contains("1 of 2 services changed"));
    for line in [DEPLOY, &always] {
        let text = ci.ok(line);
        assert!(text.contains("is up to date"), "{line}: {text}");
    }
    p.expect("diff --resolve-image always", 0, &["No changes"]);
    ci.ok("stack rollback shop");
    assert_eq!(release(), "[RELEASE=one]");
    let refused = run_ok(&mut host.shoal_command(&["audit", "--outcome", "refused", "--format", "json"]));
    assert_eq!(refused, "");

    // The tag now names another image, which only an admin may give to the database.
    p.docker(&format!("create --name next {IMAGE} true"));
    p.docker(&format!("commit next {image}"));
    p.docker(&format!("push {image}"));
    ci.refused(&always, "nothing was changed");
    assert_eq!(release(), "[RELEASE=one]");
    p.expect("diff --resolve-image always", 0, &["shop_db: restarts"]);
}
