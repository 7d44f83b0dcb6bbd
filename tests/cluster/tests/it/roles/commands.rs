//! The stock CLI, one family of commands after another.

use super::{CANARY, SOON, Users, container, deploy, stack_file};
use crate::across_nodes::words;
use serde_json::Value;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, User, eventually, run_ok};

#[track_caller]
pub fn refused(user: &User, host: &Host, line: &str, reason: &str) {
    let error = user.docker_err(host, &words(line));
    assert!(error.contains(reason), "{line}: {error}");
}

fn spec(manager: &Host, service: &str) -> Value {
    manager.api("GET", &format!("/services/{service}"), None).json()["Spec"].take()
}

pub fn check(c: &Cluster, users: &Users) {
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    for host in &c.hosts {
        read_and_exec(host, &container(manager, "shop"), users);
    }
    for host in &c.hosts {
        operate(host, manager, &users.operator);
    }
    only_own_events_arrive(manager, &users.deployer);
    deploy_within_limits(worker, manager, &users.deployer);
    an_admins_privileges_stay_the_admins(worker, manager, users);

    users.deployer.docker_ok(manager, &["stack", "rm", "shop"]);
    assert_eq!(manager.docker_ok(&words("stack ls --format {{.Name}}")), "blog");
    assert_eq!(
        manager.docker_ok(&words("secret ls --format {{.Name}}")),
        "blog_key"
    );
}

fn read_and_exec(host: &Host, container: &str, users: &Users) {
    let viewer = &users.viewer;
    for line in [
        "info",
        "node ls",
        "service inspect --pretty shop_web",
        "config inspect shop_page",
    ] {
        assert!(!viewer.docker_ok(host, &words(line)).contains(CANARY), "{line}");
    }
    assert_eq!(
        users
            .deployer
            .docker_ok(host, &words("stack ls --format {{.Name}}")),
        "shop"
    );
    assert!(
        users
            .deployer
            .docker_ok(host, &words("stack ps shop"))
            .contains("shop_web.1")
    );
    refused(
        &users.discovery,
        host,
        "service logs shop_web",
        "needs the viewer role",
    );
    refused(
        viewer,
        host,
        "service scale -d shop_web=2",
        "needs the operator role",
    );
    refused(viewer, host, "swarm join-token worker", "needs the admin role");
    refused(
        &users.operator,
        host,
        "service rm shop_web",
        "needs the deployer role",
    );
    refused(
        &users.deployer,
        host,
        &format!("run {IMAGE} true"),
        "needs the admin role",
    );

    let secret = format!("exec {container} cat /run/secrets/key");
    assert_eq!(users.deployer.docker_ok(host, &words(&secret)), CANARY);
    refused(viewer, host, &secret, "needs the operator role");
    refused(
        &users.operator,
        host,
        &format!("exec --privileged {container} true"),
        "privileged exec",
    );
}

fn operate(host: &Host, manager: &Host, operator: &User) {
    let before = spec(manager, "blog_web");
    operator.docker_ok(host, &words("service scale -d blog_web=0"));
    assert_eq!(spec(manager, "blog_web")["Mode"]["Replicated"]["Replicas"], 0);
    operator.docker_ok(host, &words("service rollback -d blog_web"));
    assert_eq!(spec(manager, "blog_web"), before);

    operator.docker_ok(host, &words("service update -d --force blog_web"));
    run_ok(&mut operator.shoal_command(host, &words("service update -d --force blog_web")));
    let (before, after) = (
        &before["TaskTemplate"],
        &spec(manager, "blog_web")["TaskTemplate"],
    );
    assert_ne!(after["ForceUpdate"], before["ForceUpdate"]);
    assert_eq!(after["ContainerSpec"], before["ContainerSpec"]);
    refused(
        operator,
        host,
        "service update -d --env-add TOKEN=x blog_web",
        "ContainerSpec.Env",
    );
    refused(
        operator,
        host,
        "service update -d --image other blog_web",
        "ContainerSpec.Image",
    );
}

fn only_own_events_arrive(manager: &Host, deployer: &User) {
    // Health checks soon push earlier events out of the daemon's buffer.
    for service in ["blog_web", "shop_web"] {
        manager.docker_ok(&["service", "update", "-d", "--label-add", "a=b", service]);
    }
    let line = "events --since 1m --until=-1s --filter type=service --format {{.Actor.Attributes.name}}";
    let events = deployer.docker_ok(manager, &words(line));
    assert!(
        events.contains("shop_web") && !events.contains("blog"),
        "{events}"
    );
}

fn deploy_within_limits(host: &Host, manager: &Host, deployer: &User) {
    manager.docker_ok(&words(
        "network create -d overlay --label shoal.shared-with=shop proxy",
    ));
    manager.docker_ok(&words("volume create shop_admins"));
    let label = "--label com.docker.stack.namespace=shop";
    let create = |options: &str| {
        format!("service create -d --no-resolve-image --replicas 0 --name shop_new {label} {options} {IMAGE}")
    };
    for (options, reason) in [
        ("--network blog_default", "not found"),
        ("--network shop_default --secret blog_key", "not found"),
        (
            "--network shop_default --mount type=bind,src=/,dst=/host",
            "needs the admin role",
        ),
        (
            "--network shop_default --mount src=blog_db_data,dst=/data",
            "must begin with",
        ),
        (
            "--network shop_default --mount src=shop_admins,dst=/data",
            "another owner",
        ),
        ("--network shop_default -p 2376:80", "port 2376"),
    ] {
        refused(deployer, host, &create(options), reason);
    }
    refused(
        deployer,
        host,
        &format!("network create -d macvlan {label} shop_lan"),
        "not an overlay",
    );
    refused(deployer, host, "network rm proxy", "only shared");
    let moved = "service update -d --label-add com.docker.stack.namespace=blog shop_web";
    refused(deployer, host, moved, "one of the user's stacks");

    deployer.docker_ok(
        host,
        &words(&create("--network proxy --secret shop_key -p 8080:80")),
    );
    deployer.docker_ok(host, &words("service update -d --env-add A=1 shop_new"));
    deployer.docker_ok(host, &words("service rollback -d shop_new"));
    let file = stack_file(manager, "user: app");
    deployer.docker_ok(host, &deploy(&file, "shop"));
    run_ok(&mut deployer.shoal_command(host, &words("service update -d --label-add b=c shop_web")));
    assert_eq!(
        spec(manager, "shop_web")["TaskTemplate"]["ContainerSpec"]["User"],
        "app"
    );
    refused(
        deployer,
        host,
        &deploy(&file, "other").join(" "),
        "one of the user's stacks",
    );
}

fn an_admins_privileges_stay_the_admins(host: &Host, manager: &Host, users: &Users) {
    let deployer = &users.deployer;
    users
        .admin
        .docker_ok(host, &words("service update -d --cap-add NET_ADMIN shop_web"));
    let privileged = eventually("the task has the capability", SOON, || {
        let id = container(manager, "shop").lines().next()?.to_owned();
        let shown = manager.api("GET", &format!("/containers/{id}/json"), None);
        shown.text().contains("NET_ADMIN").then_some(id)
    });
    refused(
        deployer,
        host,
        &format!("exec {privileged} true"),
        "a container with the capability",
    );
    refused(
        deployer,
        host,
        "service update -d --args sh shop_web",
        "CAP_NET_ADMIN",
    );
    deployer.docker_ok(host, &words("service scale -d shop_web=0"));
    users
        .admin
        .docker_ok(host, &words("service update -d --cap-drop NET_ADMIN shop_web"));
    refused(
        deployer,
        host,
        "service rollback -d shop_web",
        "restoring the capability",
    );
}
