//! Automatic failover to a standby copy.

mod clients;
mod faults;
mod health;
mod random;
mod take_over;

use crate::across_nodes::ok;
use crate::mixed_builds::{earlier, earlier_is_before_0_4};
use clients::Clients;
use faults::{Fault, heal, signal_all};
use nix::sys::signal::Signal;
use shoal_api_types::swarm::{StandbyProblemKind, StandbyState, StandbyStatus};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, run_ok};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(90);
const LEASE: Duration = Duration::from_secs(5);
const MAX_LOSS: Duration = Duration::from_secs(20);
const PORT: u16 = 7000;
const ON_WORKERS: &str = "--constraint node.role==worker";

/// Stores each line and responds with the task's id. The response to 0 waits for the file `go`.
const SERVER: &str = "while read n; do echo $n >> /data/log || exit
while [ $n = 0 ] && ! rm /data/go; do usleep 100000; done; echo $ME; done 2> /dev/null";

fn create_server(c: &Cluster, options: &str) {
    let create = format!(
        "service create --detach --no-resolve-image --name db --restart-delay 200ms --stop-grace-period 1h \
         --mount src=data,dst=/data --publish mode=host,published={PORT},target={PORT} --env ME={{{{.Task.ID}}}} \
         --label shoal.volumes.standby=1s --label shoal.volumes.failover=auto --label shoal.node-loss.lease={LEASE:?} \
         --label shoal.volumes.failover.max-loss={MAX_LOSS:?} {options} {IMAGE} nc -ll -p {PORT} -e"
    );
    let args: Vec<&str> = create.split_whitespace().chain(["sh", "-c", SERVER]).collect();
    c.hosts[0].docker_ok(&args);
}

fn file(host: &Host, volume: &str, name: &str) -> PathBuf {
    host.data_root().join(format!("volumes/{volume}/_data/{name}"))
}

fn read_volume(host: &Host, volume: &str) -> BTreeSet<u64> {
    let text = std::fs::read_to_string(file(host, volume, "log")).unwrap_or_default();
    text.lines().map(|line| line.parse().expect("a number")).collect()
}

fn index_of(c: &Cluster, node: &str) -> usize {
    let index = c
        .hosts
        .iter()
        .position(|host| format!("host{}", host.number) == node);
    index.expect("a host's name")
}

fn status(host: &Host) -> Option<StandbyStatus> {
    serde_json::from_value(host.api("GET", "/shoal/standbys", None).json().get(0)?.clone()).ok()
}

fn is_refused(host: &Host) -> bool {
    let problem = status(host).and_then(|status| status.problem);
    problem.is_some_and(|problem| problem.kind == StandbyProblemKind::PromotionRefused)
}

/// Waits until the owner acknowledges writes and its standby has a new point.
fn await_protected(c: &Cluster, clients: &Clients) -> StandbyStatus {
    let began = Instant::now();
    loop {
        let waited = began.elapsed();
        let (status, ack) = (status(&c.hosts[0]), clients.ack_since(began));
        if let (Some(status), Some(ack)) = (&status, &ack)
            && status.state == StandbyState::Ready
            && status.problem.is_none()
            && index_of(c, &status.owner) == ack.host
            && status
                .point
                .as_ref()
                .is_some_and(|point| point.age < waited.as_nanos() as i64)
        {
            return status.clone();
        }
        assert!(
            waited < LIMIT,
            "not protected: {status:#?}\n{ack:?}\n{}",
            ok(&c.hosts[0], "service ps --no-trunc db")
        );
        sleep(Duration::from_millis(200));
    }
}

fn await_frozen(host: &Host) {
    eventually("the lease freezes the container", LIMIT, || {
        ok(host, "ps").contains("frozen: lease expired").then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_lost_quorum_freezes_nothing_and_an_isolated_owner_is_replaced() {
    lose_quorum_then_owner(Cluster::form(1, 2), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn freezes_work_with_an_external_runtime() {
    let config = r#"{"runtimes": {"other": {"path": "runc"}}, "service-allow": ["runtime"]}"#;
    lose_quorum_then_owner(
        Cluster::form_with(1, 2, config),
        "--container-label shoal.run.runtime=other",
    );
}

fn lose_quorum_then_owner(mut c: Cluster, options: &str) {
    create_server(
        &c,
        &format!("{ON_WORKERS} {options} --health-cmd true --health-interval 500ms --health-retries 2"),
    );
    let mut clients = Clients::start(&c);
    let standby = index_of(&c, &await_protected(&c, &clients).standby);
    let first = clients.await_ack();
    let (owner, container) = (first.host, format!("db.1.{}", first.task));

    // Only the standby can renew the lease, and only by the order that the owner has stored.
    c.hosts[0].kill();
    c.hosts[owner].kill();
    c.hosts[owner].start();
    sleep(LEASE);
    assert_eq!(clients.await_ack().task, first.task);

    Fault::Isolate.inject(&mut c, owner);
    await_frozen(&c.hosts[owner]);
    let frozen = Instant::now();
    let error = c.hosts[owner].docker_err(&["exec", &container, "true"]);
    assert!(error.contains("lease"), "{error}");
    for verb in ["pause", "unpause"] {
        c.hosts[owner].docker_ok(&[verb, &container]);
    }
    c.hosts[owner].kill();
    c.hosts[owner].start();
    await_frozen(&c.hosts[owner]);
    sleep(Duration::from_millis(1500));
    assert!(clients.ack_since(frozen).is_none());
    faults::reconnect(&c.hosts[owner]);
    assert_eq!(clients.await_ack().task, first.task);
    heal(&mut c);
    // A restarted manager waits two minutes for a node that it has not heard from. This job shows that it has.
    let on_owner = format!("--constraint=node.hostname=={}", c.hosts[owner].name);
    ok(
        &c.hosts[0],
        &format!("service create -q --no-resolve-image --mode=replicated-job {on_owner} {IMAGE} true"),
    );

    await_protected(&c, &clients);
    Fault::Isolate.inject(&mut c, owner);
    eventually("the standby takes over", LIMIT, || {
        (clients.await_ack().host == standby).then_some(())
    });
    heal(&mut c);
    clients.check(&c);
    assert_eq!(ok(&c.hosts[owner], "ps -q"), "");
    clients.check(&c);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn other_nodes_drop_the_traffic_of_a_task_that_outslept_its_lease() {
    let mut c = Cluster::form(1, 2);
    create_server(&c, &format!("{ON_WORKERS} --publish 7001:{PORT}"));
    let owner = index_of(&c, &await_protected(&c, &Clients::start(&c)).owner);
    let send = |host: &Host, line: &str| {
        let address = format!("{}:7001", host.address).parse().unwrap();
        let mut stream = host.within(|| TcpStream::connect_timeout(&address, LEASE)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(2))).ok()?;
        stream.write_all(line.as_bytes()).ok().map(|()| stream)
    };
    let responds = |mut stream: &TcpStream| stream.read(&mut [0; 64]).is_ok_and(|length| length > 0);
    let (pending, mut idle) = (send(&c.hosts[0], "0\n").unwrap(), send(&c.hosts[0], "").unwrap());
    eventually("the write arrives", LIMIT, || {
        read_volume(&c.hosts[owner], "data").contains(&0).then_some(())
    });

    // The task keeps running, with its network.
    c.hosts[owner].kill();
    assert!(responds(&send(&c.hosts[0], "1\n").unwrap()));
    signal_all(&c.hosts[owner], "shoal-lease", Signal::SIGSTOP);
    // The cluster would wait for a host that still responds.
    eventually("the node is down", LIMIT, || {
        ok(&c.hosts[0], "node ls").contains("Down").then_some(())
    });
    ok(
        &c.hosts[0],
        &format!("node update --availability drain host{}", c.hosts[owner].number),
    );
    eventually("the standby takes over", LIMIT, || {
        sleep(Duration::from_millis(300));
        responds(&send(&c.hosts[0], "1000000\n")?);
        read_volume(&c.hosts[3 - owner], "data")
            .contains(&1_000_000)
            .then_some(())
    });
    let go = file(&c.hosts[owner], "data", "go");
    std::fs::write(&go, "").unwrap();
    eventually("the old task responds", LIMIT, || (!go.exists()).then_some(()));
    let _ = idle.write_all(b"2000000\n");
    assert!(!responds(&pending));
    assert!(!read_volume(&c.hosts[owner], "data").contains(&2_000_000));

    let is_fenced = |host: &Host| run_ok(host.command("nft").arg("list chains")).contains("chain fenced");
    assert!(is_fenced(&c.hosts[0]));
    signal_all(&c.hosts[owner], "shoal-lease", Signal::SIGCONT);
    heal(&mut c);
    eventually("the rule is removed", LIMIT, || {
        (!is_fenced(&c.hosts[0])).then_some(())
    });
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_need_a_restart_only_if_the_shim_cannot_freeze() {
    let mut c = Cluster::form_of_builds(&vec![earlier(); 2]);
    c.sleepers(0, "db", 1, &["--mount=src=data,dst=/data"]);
    let before = [c.pids(0), c.pids(1)];
    for host in &mut c.hosts {
        host.stop();
        host.programs = None;
        host.start();
    }
    let update = |option| {
        let args = ["service", "update", "-d", "--no-resolve-image", option, "db"];
        eventually(option, LIMIT, || {
            c.hosts[0].docker(&args).status.success().then_some(())
        });
    };
    update("--label-add=shoal.volumes.standby=1s");
    if !earlier_is_before_0_4() {
        eventually("a point", LIMIT, || status(&c.hosts[0])?.point);
        assert_eq!([c.pids(0), c.pids(1)], before);
        return;
    }
    let problem = eventually("a restart is requested", LIMIT, || {
        status(&c.hosts[0])?
            .problem
            .filter(|problem| problem.kind == StandbyProblemKind::RestartNeeded)
    });
    assert!(
        problem.message.contains("service update --force db"),
        "{problem:?}"
    );
    update("--force");
    eventually("a point", LIMIT, || status(&c.hosts[0])?.point);
}
