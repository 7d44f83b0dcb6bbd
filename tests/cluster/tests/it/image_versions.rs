//! One version of a service is one image: the order of resolution, rollback, cleanup, and what is shown of it.

use crate::across_nodes::{has, name, ok, words};
use crate::images::{LOCAL, await_all, global, id};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Guests, Host, Registry, binary, busybox_tar, eventually, run_ok};
use std::time::Duration;

pub const SOON: Duration = Duration::from_secs(90);
pub const INSECURE: &str = r#"{"insecure-registries": ["10.0.0.0/24"]}"#;
/// Tasks stop at once and are replaced together.
pub const QUICK: &str =
    "--no-resolve-image --stop-signal KILL --update-parallelism 0 --rollback-parallelism 0";

/// Makes a new image under `tag` and returns its id.
pub fn build(host: &Host, tag: &str, version: usize) -> String {
    let (tar, change) = (busybox_tar().display().to_string(), format!("ENV V={version}"));
    host.docker_ok(&["import", "--change", &change, &tar, tag]);
    id(host, tag)
}

pub fn publish(host: &Host, tag: &str, version: usize) -> String {
    let image = build(host, tag, version);
    ok(host, &format!("push -q {tag}"));
    image
}

/// A host outside the cluster with a daemon and a registry.
pub fn outside(c: &mut Cluster) -> (Host, Registry) {
    let mut host = c.world.host();
    std::fs::write(host.dir().join("daemon.json"), INSECURE).expect("a configuration file");
    host.start();
    let registry = Registry::start_at(&host.address, Guests::Everybody, |program| host.command(program));
    (host, registry)
}

pub fn update(c: &Cluster, options: &str) {
    ok(
        &c.hosts[0],
        &format!("service update -d --no-resolve-image {options} web"),
    );
}

pub fn shoal(host: &Host, line: &str) -> String {
    run_ok(
        host.command(binary("shoal"))
            .args(["-H", &host.url()])
            .args(words(line)),
    )
}

/// Removes the running containers of all tasks, so that every replica restarts.
fn restart_replicas(c: &Cluster) {
    for host in &c.hosts {
        ok(host, &format!("rm -f {}", ok(host, "ps -q").replace('\n', " ")));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn force_takes_the_registry_unless_a_node_has_a_build() {
    let mut c = Cluster::form_with(1, 1, INSECURE);
    let (ci, registry) = outside(&mut c);
    let tag = registry.name("app:latest");
    let first = publish(&ci, &tag, 1);
    global(&c, 0, "web", &tag, &words(QUICK));
    await_all(&c, "web", &first);

    // The tag that comes with another node's container is no build.
    ok(&c.hosts[1], &format!("rmi -f {tag}"));
    let remote = format!("create --name {}/copy {tag} true", name(&c.hosts[1]));
    ok(&c.hosts[0], &remote);
    assert_eq!(id(&c.hosts[1], &tag), first);

    let second = publish(&ci, &tag, 2);
    restart_replicas(&c);
    await_all(&c, "web", &first);
    update(&c, "--force");
    await_all(&c, "web", &second);
    has(&shoal(&c.hosts[0], "service explain web"), "from the registry");
    let spec = "service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} web";
    assert_eq!(
        ok(&c.hosts[0], spec),
        tag,
        "the spec stays as the client wrote it"
    );

    // The node that has the build is silent during the update, but not down.
    let third = build(&c.hosts[1], &tag, 3);
    ok(&c.hosts[0], "swarm update --dispatcher-heartbeat 20s");
    c.hosts[1].freeze(true);
    update(&c, "--force");
    std::thread::sleep(Duration::from_millis(2600));
    c.hosts[1].freeze(false);
    await_all(&c, "web", &third);
    let origin = format!("{} from node {}", &third[7..19], name(&c.hosts[1]));
    has(&shoal(&c.hosts[0], "service ps web"), &origin);

    // After a push the registry counts again, and while it is down the newest copy does.
    ok(&c.hosts[1], &format!("push -q {tag}"));
    let fourth = publish(&ci, &tag, 4);
    update(&c, "--force");
    await_all(&c, "web", &fourth);
    drop(registry);
    update(&c, "--force");
    eventually("a copy is deployed", SOON, || {
        let explained = shoal(&c.hosts[0], "service explain web");
        explained
            .contains(&format!("{fourth} cached on node"))
            .then_some(())
    });
    await_all(&c, "web", &fourth);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn restarts_and_rollbacks_keep_the_deployed_image() {
    let c = Cluster::form(1, 1);
    let good = build(&c.hosts[1], LOCAL, 1);
    let options = format!("{QUICK} --update-failure-action rollback");
    global(&c, 0, "web", LOCAL, &words(&options));
    await_all(&c, "web", &good);

    let tar = busybox_tar().display().to_string();
    c.hosts[1].docker_ok(&["import", "--change", "ENTRYPOINT [\"false\"]", &tar, LOCAL]);
    restart_replicas(&c);
    await_all(&c, "web", &good);
    update(&c, "--force");
    eventually("the broken build is rolled back", SOON, || {
        let state = c.hosts[0].api("GET", "/services/web", None).json();
        (state["UpdateStatus"]["State"] == "rollback_completed").then_some(())
    });
    await_all(&c, "web", &good);

    let next = build(&c.hosts[0], LOCAL, 2);
    let before = c.pids(0);
    update(&c, "--env-add A=1");
    eventually("the task is replaced", SOON, || {
        let now = ok(&c.hosts[0], "ps -q --no-trunc");
        (!now.is_empty() && !before.contains_key(&now)).then_some(())
    });
    await_all(&c, "web", &good);
    update(&c, "--force");
    await_all(&c, "web", &next);

    // No container and no service names the earlier image any more.
    for host in &c.hosts {
        ok(host, "container prune -f");
        ok(host, "image prune -af");
    }
    ok(&c.hosts[0], "service rollback -d web");
    await_all(&c, "web", &good);
    ok(&c.hosts[0], "service rm web");
    eventually("the images are pruned without the service", SOON, || {
        ok(&c.hosts[1], "image prune -af");
        ok(&c.hosts[1], "images -aq").is_empty().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn without_a_quorum_prune_removes_only_registry_images() {
    let mut c = Cluster::form_with(1, 1, INSECURE);
    let (_outside, registry) = outside(&mut c);
    let built = build(&c.hosts[1], "only-here", 1);
    let pushed = publish(&c.hosts[1], &registry.name("app"), 2);
    c.hosts[0].kill();
    ok(&c.hosts[1], "image prune -af");
    let left = ok(&c.hosts[1], "images -aq --no-trunc");
    assert!(left.contains(&built) && !left.contains(&pushed), "{left}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_image_that_appears_later_is_pinned_then() {
    let c = Cluster::form(1, 1);
    global(&c, 0, "web", LOCAL, &words(QUICK));
    eventually("tasks are rejected", SOON, || {
        let errors = ok(&c.hosts[0], "service ps --no-trunc --format {{.Error}} web");
        errors.contains("No such image: ").then_some(())
    });
    let first = build(&c.hosts[1], LOCAL, 1);
    await_all(&c, "web", &first);
    build(&c.hosts[0], LOCAL, 2);
    restart_replicas(&c);
    await_all(&c, "web", &first);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn separate_builds_of_one_tag_survive_the_newest_node() {
    let c = Cluster::form(1, 1);
    build(&c.hosts[0], LOCAL, 1);
    deploy_and_lose_the_building_node(c);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_first_build_survives_its_node() {
    deploy_and_lose_the_building_node(Cluster::form(1, 1));
}

fn deploy_and_lose_the_building_node(mut c: Cluster) {
    let newest = build(&c.hosts[1], LOCAL, 2);
    ok(
        &c.hosts[0],
        &format!("service create -d {QUICK} --replicas 0 --name web {LOCAL} sleep 1000"),
    );
    eventually("the other node has a copy", SOON, || {
        (id(&c.hosts[0], &newest) == newest).then_some(())
    });
    drop(c.hosts.pop());
    update(&c, "--replicas 1");
    await_all(&c, "web", &newest);
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_run_one_image_and_roll_back_to_it() {
    let earlier = crate::mixed_builds::earlier;
    let mut c = Cluster::form_of_builds(&[earlier(), earlier()]);
    ok(&c.hosts[0], &format!("node demote {}", name(&c.hosts[1])));
    let first = build(&c.hosts[0], LOCAL, 1);
    global(&c, 0, "web", LOCAL, &words(QUICK));
    await_all(&c, "web", &first);
    eventually("one manager is left", SOON, || {
        (ok(&c.hosts[0], "info -f {{.Swarm.Managers}}") == "1").then_some(())
    });
    let before = [c.pids(0), c.pids(1)];
    // Releases pin images from 0.3.0 on.
    let explained = c.hosts[0].api("GET", "/services/web/explain", None).text();
    let image = if explained.contains(&first) {
        first.as_str()
    } else {
        "unpinned"
    };
    c.hosts[0].kill();
    c.hosts[0].programs = None;
    c.hosts[0].start();
    c.await_ready(2);
    has(&shoal(&c.hosts[0], "service explain web"), image);
    let await_resolves_to = |image: &str| {
        eventually("a new service is pinned to the image", SOON, || {
            let create = format!("service create -d {QUICK} --replicas 0 --name probe {LOCAL}");
            ok(&c.hosts[0], &create);
            let explained = shoal(&c.hosts[0], "service explain probe");
            ok(&c.hosts[0], "service rm probe");
            explained.contains(image).then_some(())
        });
    };
    await_resolves_to(&first);
    assert_eq!([c.pids(0), c.pids(1)], before);

    let second = build(&c.hosts[1], LOCAL, 2);
    // So soon after its demotion and the manager's restart, the worker's images may not count yet.
    await_resolves_to(&second);
    update(&c, "--force");
    await_all(&c, "web", &second);
    ok(&c.hosts[0], "service rollback -d web");
    await_all(&c, "web", &first);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn spare_copies_of_both_versions_follow_the_nodes() {
    let mut c = Cluster::form(1, 1);
    let [old, new] = [1, 2].map(|version| build(&c.hosts[1], &format!("app:{version}"), version));
    // By id, as `stack deploy` names a build.
    ok(
        &c.hosts[0],
        &format!("service create -d --name web --replicas 0 {QUICK} {old} sleep 1000"),
    );
    update(&c, &format!("--image {new}"));
    let await_copies = |host: &Host| {
        eventually("it has both versions", SOON, || {
            (id(host, &old) == old && id(host, &new) == new).then_some(())
        });
    };
    await_copies(&c.hosts[0]);
    has(&c.hosts[0].docker_err(&["rmi", &old]), "kept for a service");
    assert_eq!(ok(&c.hosts[1], "rmi app:1"), "Untagged: app:1");
    assert_eq!(id(&c.hosts[1], &old), old);

    c.hosts[1].crash();
    let mut added = c.world.host();
    added.start();
    let token = ok(&c.hosts[0], "swarm join-token -q worker");
    ok(
        &added,
        &format!("swarm join --token {token} {}:2377", c.hosts[0].address),
    );
    await_copies(&added);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_survives_its_node_and_its_registry() {
    let mut c = Cluster::form_with(1, 2, INSECURE);
    let (ci, registry) = outside(&mut c);
    let tag = registry.name("app:latest");
    let image = publish(&ci, &tag, 1);
    ok(
        &c.hosts[0],
        &format!("service create -d --name web --constraint node.role==worker {QUICK} {tag} sleep 1000"),
    );
    c.await_running(0, "web", 1, SOON);
    let (lost, other) = if c.pids(1).is_empty() { (2, 1) } else { (1, 2) };
    eventually("a second node has it", SOON, || {
        (id(&c.hosts[other], &image) == image).then_some(())
    });
    drop(registry);
    c.world.set_link(&c.hosts[lost], false);
    c.hosts[lost].crash();
    eventually("it runs there", SOON, || c.pids(other).pop_first());
    assert_eq!(id(&c.hosts[0], &image), "");
}
