//! Faults of real nodes, and the time until the webhook has them.

use super::*;
use serde_json::Value;
use shoal_api_types::Timestamp;
use shoal_tests_harness::{Guests, Registry, eventually};
use std::time::{Duration, Instant};

fn cluster(managers: usize, workers: usize) -> (Cluster, Receiver) {
    let mut c = Cluster::form(managers, workers);
    let receiver = Receiver::start(&mut c.world);
    shoal(
        c.hosts.last().unwrap(),
        &format!("notify add team {}", receiver.url(200)),
    );
    (c, receiver)
}

/// Waits until the problems are listed, or no longer are, and then at most 30 s for each one's message.
fn expect(host: &Host, receiver: &Receiver, field: &str, codes: &[&str]) {
    std::thread::scope(|scope| {
        for code in codes {
            scope.spawn(move || {
                await_problem(host, &format!("={code}"), field == "New");
                let listed = Instant::now();
                receiver.expect(field, code, Duration::from_secs(30));
                println!("{field} {code}: {:.1?}", listed.elapsed());
            });
        }
    });
}

/// A message is sent before it is recorded. A crash in between repeats it, or leaves its problems without a resolution.
fn await_recorded(host: &Host, receiver: &Receiver) {
    let time = |value: &Value| serde_json::from_value::<Timestamp>(value.clone()).ok();
    eventually("the last message is recorded", LIMIT, || {
        let recorded = time(&host.api("GET", "/shoal/webhooks", None).json()[0]["LastSentAt"])?;
        (recorded >= time(&receiver.messages().last()?["Time"])?).then_some(())
    });
}

/// Without a quorum, the sender has its record in a file.
fn await_recorded_locally(host: &Host, code: &str) {
    eventually("the message is recorded on its sender", LIMIT, || {
        let files = std::fs::read_dir(host.data_root().join("swarm")).ok()?.flatten();
        files
            .map(|file| file.path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "json"))
            .find(|path| std::fs::read_to_string(path).is_ok_and(|text| text.contains(code)))
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn faults_are_sent_when_they_begin_and_end() {
    let (mut c, receiver) = cluster(1, 2);
    let (manager, service) = (&c.hosts[0], format!("{SERVICE} --constraint node.role==manager"));
    with_script(manager, &format!("{service} --name web"), "[ $OK ] && sleep 1000");
    let job = format!("{service} --name report --mode replicated-job");
    let rest = [
        "--label",
        "shoal.cron=*/10 * * * * *",
        IMAGE,
        "sh",
        "-c",
        "[ $OK ]",
    ];
    manager.docker_ok(&[&words(&job)[..], &rest].concat());
    let disk = small_disk(c.hosts[1].data_root().join("volumes"), 1);
    let filler = fill(&disk);
    c.hosts[2].crash();
    let codes = ["crash-loop", "job-failed", "node-down", "disk-full"];
    expect(&c.hosts[1], &receiver, "New", &codes);

    c.hosts[2].start();
    std::fs::remove_file(filler).unwrap();
    for name in ["web", "report"] {
        ok(&c.hosts[0], &format!("service update -d --env-add OK=1 {name}"));
    }
    expect(&c.hosts[1], &receiver, "Resolved", &codes);
    assert_eq!(codes.map(|code| receiver.counts("New", code)), [[1]; 4]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn losing_the_leader_or_the_quorum_loses_no_message() {
    let (mut c, receiver) = cluster(3, 0);
    let leader = eventually("a leader", LIMIT, || c.leader(0));
    let (second, last) = ((leader + 1) % 3, (leader + 2) % 3);
    let nowhere = format!("{SERVICE} --constraint node.labels.a==b");
    ok(&c.hosts[last], &format!("{nowhere} --name old {IMAGE}"));
    with_script(&c.hosts[last], "run -d --name plain", "exit 3");
    expect(&c.hosts[last], &receiver, "New", &["pending", "failed"]);
    await_recorded(&c.hosts[last], &receiver);
    ok(&c.hosts[last], "service rm old");
    ok(
        &c.hosts[last],
        &format!("{nowhere} --name new --mode global {IMAGE}"),
    );
    c.hosts[leader].crash();
    expect(&c.hosts[last], &receiver, "New", &["quorum-at-risk"]);
    receiver.expect("New", "no-eligible-node", LIMIT);
    receiver.expect("Resolved", "pending", LIMIT);

    await_recorded(&c.hosts[last], &receiver);
    c.hosts[second].crash();
    expect(&c.hosts[last], &receiver, "New", &["no-quorum"]);
    await_problem(&c.hosts[last], "plain=failed", true);
    // Only this manager knows that the message was sent.
    await_recorded_locally(&c.hosts[last], "no-quorum");
    c.hosts[last].kill();
    c.hosts.iter_mut().for_each(Host::start);
    expect(&c.hosts[last], &receiver, "Resolved", &["no-quorum"]);
    receiver.expect("Resolved", "quorum-at-risk", LIMIT);
    for code in ["failed", "no-eligible-node"] {
        assert_eq!(receiver.counts("New", code), [1]);
        assert!(receiver.counts("Resolved", code).is_empty());
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_hundred_services_that_fail_together_send_one_message() {
    let (c, receiver) = cluster(1, 0);
    let host = &c.hosts[0];
    let mount = format!(
        "--network host --mount type=bind,src={},dst=/shared",
        host.dir().join("shared").display()
    );
    std::fs::create_dir(host.dir().join("shared")).unwrap();
    for n in 0..100 {
        let line = format!("{SERVICE} --name s{n} {mount},ro");
        with_script(
            host,
            &line,
            "until [ -e /shared/broken ]; do sleep 2; done; exit 1",
        );
    }
    eventually("all run", LIMIT, || {
        (ok(host, "ps -q").lines().count() == 100).then_some(())
    });
    std::fs::write(host.dir().join("shared/broken"), "").unwrap();
    expect(host, &receiver, "New", &["crash-loop"]);
    assert_eq!(receiver.counts("New", "crash-loop"), [100]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_only_manager_reports_its_own_full_disk() {
    let mut world = shoal_tests_harness::World::new();
    let mut host = world.host();
    std::fs::create_dir_all(host.data_root()).unwrap();
    let (receiver, disk) = (Receiver::start(&mut world), small_disk(host.data_root(), 256));
    host.start();
    ok(&host, &format!("swarm init --advertise-addr {}", host.address));
    shoal(&host, &format!("notify add team {}", receiver.url(200)));
    let filler = fill(&disk);
    expect(&host, &receiver, "New", &["disk-full"]);
    std::fs::remove_file(filler).unwrap();
    expect(&host, &receiver, "Resolved", &["disk-full"]);
    assert_eq!(receiver.counts("New", "disk-full"), [1]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_worker_lists_oom_kills_rollbacks_and_a_lost_quorum() {
    let mut c = Cluster::form(1, 1);
    let worker = &c.hosts[1];
    with_script(worker, "run -d --name plain -m 16m", "tail /dev/zero");
    with_script(
        worker,
        &format!("{SERVICE} --name task --limit-memory 16m"),
        "tail /dev/zero",
    );
    c.sleepers(0, "web", 1, &words("--update-failure-action rollback"));
    ok(worker, "service update -d --args false web");
    for part in ["plain=out-of-memory", "task=out-of-memory", "web=rolled-back"] {
        await_problem(worker, part, true);
    }
    c.hosts[0].crash();
    for part in ["=no-quorum", "plain=out-of-memory"] {
        await_problem(&c.hosts[1], part, true);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_https_webhook_needs_a_trusted_certificate() {
    let mut world = shoal_tests_harness::World::new();
    let mut host = world.host();
    let server = Registry::start_tls(Guests::Everybody, &host.address, |program| host.command(program));
    let test = |host: &Host| output(host.shoal_command(&words("notify test team")));
    host.start();
    shoal(&host, &format!("notify add team https://{}", server.name(TOKEN)));
    has(&test(&host), "the TLS handshake failed");
    host.kill();
    host.vars
        .push(("SSL_CERT_FILE".into(), server.authority().display().to_string()));
    host.start();
    has(&test(&host), "the server responded with 404");
}
