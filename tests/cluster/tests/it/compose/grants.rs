//! A deployer with granted ports and host folders.

use super::Project;
use super::deployer::{Client, DEPLOY};
use crate::mixed_builds::earlier;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, User, eventually, run, run_ok};
use std::fs;
use std::time::Duration;

const SHOP: &str = r#"
x-quick: &quick
  image: IMAGE
  command: sleep 999
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}
services:
  db:
    <<: *quick
    command: sh -c "echo one >> /data/rows; exec sleep 999"
    shm_size: 70m
    ports: ["127.0.0.1:5432:5432"]
    volumes: ["TOP/shop/db:/data"]
  web: {<<: *quick, ports: ["80:80"], volumes: ["TOP/shop/db:/data:ro"]}
"#;

const ONE_BIND: &str = r#"
services:
  app:
    image: IMAGE
    command: sh -c "ln -sfn ../private /data/link; exec sleep 999"
    stop_signal: SIGKILL
    volumes: ["SOURCE:/data"]
    deploy: {update_config: {monitor: 300ms}, restart_policy: {max_attempts: 1, delay: 100ms}}
"#;

fn client<'a>(host: &'a Host, user: &'a User, stack: &str, file: &str) -> Client<'a> {
    let project = Project::new(host, stack, file);
    Client { project, user }
}

fn update(host: &Host, flags: &str) -> Result<(), String> {
    let output = run(host
        .shoal_command(&["user", "update", "ci"])
        .args(flags.split(' ')));
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    output.status.success().then_some(()).ok_or(error)
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_deployer_deploys_with_granted_ports_and_folders() {
    let c = Cluster::form(1, 1);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let top = c.world.dir().display().to_string();
    let user = manager.add_user("ci", &["--role", "deployer", "--stack", "shop", "--exec"]);
    let ci = client(worker, &user, "shop", &SHOP.replace("TOP", &top));
    let p = &ci.project;
    let missing = format!("--folder-add {top}/shop/db --port-add 80");
    ci.refused(DEPLOY, &format!("`shoal user update {missing} ci`"));
    assert_eq!(p.docker("service ls -q"), "");
    update(worker, &missing).unwrap();

    assert!(ci.ok(DEPLOY).contains("2 of 2 services changed"));
    assert_eq!(ci.ok("exec shop_web.1 cat /data/rows"), "one\n");
    assert!(ci.ok("stack run shop db df -m /dev/shm").contains(" 70 "));
    assert!(ci.ok(DEPLOY).contains("is up to date"));
    p.expect("diff", 0, &["No changes"]);
    let restarted = p.restarted_by(|| drop(ci.ok("service scale -d shop_db=1")));
    assert!(restarted.is_empty());

    p.edit("compose.yaml", "echo one", "echo two");
    ci.ok(DEPLOY);
    ci.ok("stack rollback shop");
    let rows = fs::read_to_string(format!("{top}/shop/db/rows"));
    assert_eq!(rows.unwrap(), "one\ntwo\none\n");
    let listed = run_ok(&mut manager.shoal_command(&["user", "ls", "--format", "{{.Ports}} {{.Folders}}"]));
    assert_eq!(listed, format!("80 {top}/shop/db"));
    let audit = run_ok(&mut worker.shoal_command(&["audit", "--format", "json"]));
    assert!(audit.contains("port-add=80 folder-add="), "{audit}");

    update(manager, &format!("--folder-rm {top}/shop/db")).unwrap();
    ci.refused(DEPLOY, "--folder-add");
    ci.refused(
        "service update -d --env-add A=1 shop_db",
        &format!("--folder-add {top}/shop/db ci`"),
    );
    ci.refused("exec shop_web.1 true", "needs the admin role");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_granted_folder_leads_to_no_other_files() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let top = c.world.dir().display().to_string();
    let (folder, private) = (format!("{top}/shop"), format!("{top}/private"));
    fs::create_dir(&private).unwrap();
    let user = host.add_user(
        "ci",
        &["--role", "deployer", "--stack", "s*", "--folder", &folder],
    );
    let with = |stack: &str, source: &str| client(host, &user, stack, &ONE_BIND.replace("SOURCE", source));
    let planter = with("s1", &folder);
    planter.ok(DEPLOY);
    let link = format!("{folder}/link");
    assert!(fs::symlink_metadata(&link).unwrap().is_symlink());

    let follower = with("s2", &link);
    follower.refused(DEPLOY, "an admin must grant");
    let nested = update(host, &format!("--folder-add {link}")).unwrap_err();
    assert!(nested.contains("symbolic link"), "{nested}");

    // The link outlives the grant under which it was made.
    planter.ok("stack rm s1");
    let data = host.data_root().join("volumes").display().to_string();
    update(
        host,
        &format!("--folder-rm {folder} --folder-add {folder}/* --folder-add {data}"),
    )
    .unwrap();
    follower.refused(DEPLOY, "its path has a symbolic link");
    with("s3", &data).refused(DEPLOY, "overlaps the daemon's");
    assert_eq!(fs::read_dir(&private).unwrap().count(), 0);
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_bind_no_granted_folder() {
    let c = Cluster::form_of_builds(&[None, earlier()]);
    let manager = &c.hosts[0];
    let folder = c.world.dir().join("shop").display().to_string();
    let user = manager.add_user("ci", &["--role", "deployer", "--stack", "shop"]);
    let grant = || update(manager, &format!("--folder-add {folder}"));
    assert!(grant().unwrap_err().contains("on every manager"));
    manager.docker_ok(&["node", "demote", "host2"]);
    eventually("the grant", Duration::from_secs(60), || grant().ok());
    let ci = client(manager, &user, "shop", &ONE_BIND.replace("SOURCE", &folder));
    ci.refused(DEPLOY, "needs a newer version of Shoal on every node");
    assert_eq!(ci.project.docker("service ls -q"), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_deployers_failed_deploy_gets_back_what_an_admin_gave() {
    let file = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 300ms}, restart_policy: {max_attempts: 1, delay: 100ms}}
services:
  web: {<<: *quick, command: httpd -f, ports: ["81:80"]}
  worker: {<<: *quick, command: sleep 999}
"#;
    let c = Cluster::form(1, 0);
    let user = c.hosts[0].add_user("ci", &["--role", "deployer", "--stack", "shop"]);
    let ci = client(&c.hosts[0], &user, "shop", file);
    let p = &ci.project;
    p.expect(super::DEPLOY, 0, &[]);
    let port = || p.docker("service inspect -f {{.Endpoint.Ports}} shop_web");
    let given = port();
    p.edit("compose.yaml", "81:80", "8081:80");
    p.edit("compose.yaml", "sleep 999", "/bin/false");
    ci.refused(DEPLOY, "has returned to revision 1");
    assert_eq!(port(), given);

    // Once it is given up, only an admin can restore it.
    p.edit("compose.yaml", "/bin/false", "sleep 999");
    ci.ok(DEPLOY);
    ci.refused("stack rollback --to 1 shop", "needs the admin role");
    assert_ne!(port(), given);
}
