//! A deploy writes only what differs, however the daemon spells it.

use super::deployer::{Client, DEPLOY};
use super::{Project, check_output};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Guests, Registry, run, run_ok};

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
        project: Project::new(host, "shop", &APP.replace("PUSHED", &image)),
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

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_deploy_names_the_flag_for_a_pulled_image() {
    let c = Cluster::form_with(1, 0, r#"{"insecure-registries": ["10.0.0.0/24"]}"#);
    let host = &c.hosts[0];
    let registry = Registry::start_at(&host.address, Guests::Everybody, |program| host.command(program));
    let image = registry.name("app:1");
    let p = Project::new(host, "shop", &APP.replace("PUSHED", &image));
    p.docker("network create -d overlay proxy");
    p.docker(&format!("create --name next {IMAGE} true"));
    let publish = |version: &str| {
        p.docker(&format!("commit -m {version} next {image}"));
        p.docker(&format!("push {image}"));
        p.docker(&format!("rmi {image}"));
    };
    let names_flag = || {
        let output = run(&mut p.command(super::DEPLOY));
        let notes = String::from_utf8_lossy(&output.stderr).into_owned();
        check_output(super::DEPLOY, output, 0, &["is up to date"]);
        notes.contains("--resolve-image=always")
    };
    publish("one");
    p.expect(super::DEPLOY, 0, &["is deployed"]);
    p.docker("compose pull");
    p.docker(&format!("tag {image} first"));
    assert!(!names_flag());

    publish("two");
    p.docker("compose pull");
    assert!(names_flag());
    let always = format!("{} --resolve-image=always", super::DEPLOY);
    p.expect(&always, 0, &["2 of 2 services changed"]);
    assert!(!names_flag());
    p.docker(&format!("tag first {image}"));
    assert!(!names_flag(), "the node's outdated copy is no news");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_slow_leader_shortens_no_list_of_networks_silently() {
    let c = Cluster::form(1, 1);
    let (leader, worker) = (&c.hosts[0], &c.hosts[1]);
    let p = Project::new(worker, "shop", &APP.replace("PUSHED", IMAGE));
    p.docker("network create -d overlay proxy");
    p.expect(super::DEPLOY, 0, &["is deployed"]);
    p.docker("network create -d overlay unused");
    let (diff, swarm, all) = std::thread::scope(|scope| {
        leader.freeze(true);
        let diff = scope.spawn(|| run(&mut p.command("diff --exit-code")));
        let swarm = scope.spawn(|| worker.docker(&["network", "ls", "-f", "scope=swarm"]));
        let all = run(&mut worker.shoal_command(&["network", "ls"]));
        std::thread::sleep(std::time::Duration::from_secs(1));
        leader.freeze(false);
        (diff.join().unwrap(), swarm.join().unwrap(), all)
    });
    let is_complete = String::from_utf8_lossy(&swarm.stdout).contains("unused");
    assert_eq!(swarm.status.success(), is_complete, "{swarm:?}");
    check_output("stack diff", diff, 0, &["No changes"]);
    check_output("network ls", all, 0, &["bridge", "only this node's networks"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_prune_keeps_the_network_of_a_good_revision() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "shop", &APP.replace("PUSHED", "IMAGE"));
    for name in ["proxy", "edge", "spare"] {
        p.docker(&format!("network create -d overlay {name}"));
    }
    p.expect(super::DEPLOY, 0, &[]);
    p.edit("compose.yaml", "proxy", "edge");
    p.expect(super::DEPLOY, 0, &[]);
    assert_eq!(p.docker("network prune -f"), "Deleted Networks:\nspare");
    p.expect("rollback shop", 0, &[]);
}
