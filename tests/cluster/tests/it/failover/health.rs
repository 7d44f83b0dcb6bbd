//! Failover follows the data's health, not the daemon's.

use super::clients::Clients;
use super::{LEASE, LIMIT, ON_WORKERS, await_protected, create_server, index_of, status};
use crate::across_nodes::{has, ok};
use crate::replica_move::shoal;
use shoal_api_types::swarm::StandbyProblemKind;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run, run_ok};
use std::process::Command;
use std::thread::sleep;

fn await_renewers(host: &Host, count: usize) {
    let is_renewer =
        |pid: &u32| std::fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"shoal-renewer\n");
    eventually(&format!("{count} renewers run"), LIMIT, || {
        (host.processes().into_iter().filter(is_renewer).count() == count).then_some(())
    });
}

fn await_takeover(clients: &Clients, host: usize) {
    eventually("the standby takes over", LIMIT, || {
        (clients.await_ack().host == host).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stopped_daemon_leaves_the_task_running() {
    let mut c = Cluster::form(1, 2);
    create_server(&c, ON_WORKERS);
    let mut clients = Clients::start(&c);
    let owner = index_of(&c, &await_protected(&c, &clients).owner);
    let task = clients.await_ack().task;
    await_protected(&c, &clients);
    let daemon = nix::unistd::Pid::from_raw(c.hosts[owner].daemon_pid().unwrap() as i32);
    nix::sys::signal::kill(daemon, super::Signal::SIGSTOP).unwrap();
    sleep(2 * LEASE);
    assert_eq!(clients.await_ack().task, task, "while the daemon hangs");
    nix::sys::signal::kill(daemon, super::Signal::SIGCONT).unwrap();
    await_protected(&c, &clients);
    c.hosts[owner].stop();
    sleep(2 * LEASE);
    assert_eq!(clients.await_ack().task, task);
    eventually("the stopped daemon is named", LIMIT, || {
        status(&c.hosts[0])?
            .problem
            .filter(|problem| problem.kind == StandbyProblemKind::DaemonStopped)
    });
    c.hosts[owner].start();
    assert_eq!(await_protected(&c, &clients).epoch, 1);
    clients.check(&c);
    await_renewers(&c.hosts[owner], 1);
    c.hosts[owner].kill();
    sleep(LEASE);
    assert_eq!(clients.await_ack().task, task);
    super::signal_all(&c.hosts[owner], "shoal-shim", super::Signal::SIGKILL);
    await_renewers(&c.hosts[owner], 0);
}

/// Also returns the warnings of the update that makes the only manager the standby.
fn with_standby_on_the_manager() -> (Cluster, Clients, String) {
    let c = Cluster::form(1, 1);
    create_server(&c, &format!("{ON_WORKERS} --stop-signal KILL"));
    let clients = Clients::start(&c);
    clients.await_ack();
    let update = run(&mut shoal(
        &c.hosts[0],
        "service update -d --no-resolve-image --constraint-rm node.role==worker db",
    ));
    await_protected(&c, &clients);
    (c, clients, String::from_utf8_lossy(&update.stderr).into_owned())
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_standby_on_the_only_manager_is_named() {
    let (c, _clients, warnings) = with_standby_on_the_manager();
    has(&warnings, "fewer than three managers");
    let advice = run(&mut shoal(&c.hosts[0], "status"));
    has(&String::from_utf8_lossy(&advice.stderr), "db.1 freezes while");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_shutdown_fails_over_with_every_write() {
    let (mut c, mut clients, _) = with_standby_on_the_manager();
    assert_eq!(c.hosts[1].shut_down(), Some(0));
    await_takeover(&clients, 0);
    await_renewers(&c.hosts[1], 0);
    c.hosts[1].start();
    clients.check(&c);
    assert!(clients.lost.is_empty(), "{:?}", clients.lost);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_dead_disk_fails_over() {
    // The daemons inherit this thread's mount namespace.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).expect("a mount namespace of its own");
    run_ok(Command::new("mount").args(["--make-rslave", "/"]));
    let c = Cluster::form(1, 2);
    let volumes = |host: usize| c.hosts[host].data_root().join("volumes");
    // A remount fails while a file is open for writing.
    let mount = |host, options| {
        eventually(options, LIMIT, || {
            let mut mount = Command::new("mount");
            run(mount
                .args(["-t", "tmpfs", "-o", options, "tmpfs"])
                .arg(volumes(host)))
            .status
            .success()
            .then_some(())
        })
    };
    for host in [1, 2] {
        mount(host, "size=4g");
    }
    create_server(&c, ON_WORKERS);
    let mut clients = Clients::start(&c);
    let owner = index_of(&c, &await_protected(&c, &clients).owner);
    // As ext4 does after an error.
    mount(owner, "remount,ro");
    await_takeover(&clients, 3 - owner);
    mount(owner, "remount,rw");
    clients.check(&c);
    assert_eq!(ok(&c.hosts[owner], "ps -q"), "");
    for host in [1, 2] {
        run_ok(Command::new("umount").arg("--lazy").arg(volumes(host)));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn no_failover_undoes_a_volume_restore() {
    let mut c = Cluster::form(1, 2);
    create_server(&c, &format!("{ON_WORKERS} --stop-signal KILL"));
    let owner = index_of(&c, &await_protected(&c, &Clients::start(&c)).owner);
    let manager = &c.hosts[0];
    ok(
        manager,
        "service update -d --no-resolve-image --replicas 0 --label-add shoal.volumes.standby=1h \
         --label-add shoal.volumes.failover.max-loss=3h db",
    );
    eventually("the rounds pause", LIMIT, || {
        let is_old = status(manager)?.point?.age > 3_000_000_000;
        (is_old && ok(&c.hosts[owner], "ps -q").is_empty()).then_some(())
    });
    let archive = c.hosts[owner].dir().join("data.tar").display().to_string();
    run_ok(&mut shoal(
        &c.hosts[owner],
        &format!("volume backup -o {archive} data"),
    ));
    // Only the managers can learn of the restore.
    let standby = 3 - owner;
    c.hosts[standby].kill();
    run_ok(&mut shoal(
        &c.hosts[owner],
        &format!("volume restore --force -i {archive} data"),
    ));
    c.hosts[owner].crash();
    c.hosts[standby].start();
    ok(&c.hosts[0], "service scale -d db=1");
    eventually("the failover is refused", LIMIT, || {
        let status = status(&c.hosts[0])?;
        assert!(status.last_promotion.is_none(), "the restore was undone");
        status
            .message
            .contains("from before the last restore")
            .then_some(())
    });
}
