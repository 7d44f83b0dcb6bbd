//! The audit log of real nodes, through `shoal audit`.

use crate::across_nodes::{LIMIT, has, name, ok};
use crate::shoal_cli::{err, out};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, World, eventually};

/// One line for each record.
fn audit(host: &Host, options: &str) -> Vec<String> {
    let format = "{{.Node}},{{.Kind}},{{.Action}},{{.Object}},{{.Stack}},{{.Outcome}}";
    let text = out(host, &format!("audit {options} --format {format}"));
    text.lines().map(str::to_owned).collect()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_logs_of_all_nodes_are_merged() {
    let mut c = Cluster::form(1, 1);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let (first, second) = (name(manager), name(worker));
    let stack = "--label=com.docker.stack.namespace=shop";
    c.sleepers(1, "web", 1, &[stack, "--env=PASSWORD=hunter2"]);
    ok(
        manager,
        "service update -d --no-resolve-image --env-add TOKEN=hunter3 --replicas 0 web",
    );
    let id = ok(worker, "service inspect -f {{.ID}} web");
    ok(worker, &format!("service rm {id}"));
    let expected = [
        format!("{second},service,create,web,shop,ok"),
        format!("{first},service,update,web,shop,ok"),
        format!("{second},service,remove,web,shop,ok"),
    ];
    for host in [manager, worker] {
        assert_eq!(audit(host, "--stack shop"), expected);
    }
    assert_eq!(audit(worker, &format!("--object {id} -n 2")), expected[1..]);
    assert_eq!(
        audit(worker, &format!("--object web --node {first}")),
        expected[1..2]
    );
    let table = out(worker, "audit");
    assert!(table.contains("   Replicas, Env\n"), "{table}");
    assert!(!out(worker, "audit --format json").contains("hunter"));

    // The client names the container by its id, on another node.
    ok(
        manager,
        &format!("run -d --name box --stop-signal KILL {IMAGE} sleep 1000"),
    );
    let id = ok(manager, "inspect -f {{.Id}} box");
    ok(worker, &format!("stop {id}"));
    let actions = [(&first, "create"), (&first, "start"), (&second, "stop")];
    let expected = actions.map(|(node, action)| format!("{node},container,{action},box,,ok"));
    assert_eq!(audit(manager, "--object box"), expected);

    ok(
        manager,
        &format!("run -d --name db {stack} --stop-signal KILL {IMAGE} sleep 1000"),
    );
    ok(worker, &format!("exec {first}/db true"));
    assert_eq!(
        audit(worker, "--stack shop -n 1"),
        [format!("{second},exec,start,db,shop,ok")]
    );

    has(&err(manager, "audit --node nowhere"), "node nowhere not found");
    out(manager, "swarm update --worker-forwarding=false");
    eventually("the worker reads its own log only", LIMIT, || {
        (audit(worker, "--object box") == expected[2..]).then_some(())
    });
    has(&err(worker, "audit"), "all other nodes");
    c.hosts[1].crash();
    has(&err(&c.hosts[0], "audit"), &second);
    assert_eq!(audit(&c.hosts[0], "--object box"), expected[..2]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_manager_without_a_quorum_reads_its_own_log() {
    let mut c = Cluster::form(2, 0);
    c.hosts[1].crash();
    let (own, lost) = (name(&c.hosts[0]), name(&c.hosts[1]));
    ok(&c.hosts[0], "volume create data");
    c.hosts[0].kill();
    c.hosts[0].start();
    assert_eq!(
        audit(&c.hosts[0], "--object data"),
        [format!("{own},volume,create,data,,ok")]
    );
    has(&err(&c.hosts[0], "audit"), &lost);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_single_host_records_hostile_names_as_text() {
    let mut world = World::new();
    let mut host = world.host();
    host.start();
    host.docker_err(&["volume", "create", "a\u{1b}[2J\u{202e}"]);
    let expected = format!("{},volume,create,a\\u001b[2J\\u202e,,failed", name(&host));
    assert_eq!(audit(&host, "--outcome failed"), [expected]);
    assert_eq!(err(&host, "audit"), "");
    assert!(out(&host, "audit").is_ascii());
    has(&err(&host, "audit --node other"), "not part of a swarm");
}
