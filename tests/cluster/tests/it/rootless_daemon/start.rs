use super::*;
use crate::across_nodes::has;
use shoal_tests_harness::{binary, run, run_ok};
use std::io::{Read, Write};
use std::process::Stdio;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_defaults_work_and_unmet_conditions_name_their_fix() {
    let mut world = World::new();
    let host = rootless_host(&mut world);
    let shoald = || host.user_command(binary("shoald"));
    let refusal = || String::from_utf8(run(&mut shoald()).stderr).unwrap();
    let shoal = |args: &[&str]| {
        run(host
            .user_command(binary("shoal"))
            .env_remove("DOCKER_HOST")
            .env_remove("DOCKER_CONFIG")
            .args(args))
    };
    let subuid = host.dir().join("etc/subuid");
    let range = fs::read_to_string(&subuid).unwrap();
    fs::write(&subuid, "").unwrap();
    has(&refusal(), "usermod --add-subuids 100000-165535 tester");
    fs::write(&subuid, &range).unwrap();
    let output = run(shoald().arg("--cgroup-parent=/shoal-missing"));
    has(
        &String::from_utf8_lossy(&output.stderr),
        "is not delegated to user tester",
    );

    let mut daemon = shoald().stdout(Stdio::null()).spawn().unwrap();
    let socket = host.dir().join("xdg/shoal/docker.sock");
    eventually("the daemon listens", LIMIT, || socket.exists().then_some(()));
    let info = eventually("the CLI finds the daemon", LIMIT, || {
        Some(shoal(&["info"])).filter(|info| info.status.success())
    });
    has(&String::from_utf8_lossy(&info.stdout), ".local/share/shoal");
    has(&refusal(), "is still running");
    assert!(
        shoal(&["import", busybox_tar().to_str().unwrap(), IMAGE])
            .status
            .success()
    );
    assert!(
        shoal(&["run", "-d", "--init", IMAGE, "sleep", "1000"])
            .status
            .success()
    );
    daemon.kill().unwrap();
    daemon.wait().unwrap();
    run_ok(shoald().arg("--stop-containers"));
    eventually("all processes have exited", LIMIT, || {
        host.processes().is_empty().then_some(())
    });

    fs::write(&subuid, "tester:900000:65536\n").unwrap();
    has(&refusal(), "restore the former ranges in /etc/subuid");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn containers_and_ports_outlive_the_daemon_the_holder_and_pasta() {
    let mut world = World::new();
    let (mut host, client) = (rootless_host(&mut world), world.host());
    start_with_container(&mut host, "--restart always -p 8080:80");
    ok(
        &host,
        &format!("run -d --name brief -p 8081:80 {IMAGE} sleep 1000"),
    );
    let (pid, brief, port) = (pid_of(&host, "app"), pid_of(&host, "brief"), address(&host, 8080));
    let server = in_network_of(&pid, || TcpListener::bind("0.0.0.0:80").unwrap());
    let _outside = client.within(|| TcpListener::bind("0.0.0.0:9000").unwrap());
    let works = || {
        connection(&client, port, &server);
        let outside = address(&client, 9000);
        eventually("the container connects", LIMIT, || {
            in_network_of(&pid, || connect(outside))
        });
    };
    let (mut near, mut far, _) = connection(&client, port, &server);

    host.stop();
    works();
    kill(Pid::from_raw(brief.parse().unwrap()), Signal::SIGKILL).unwrap();
    kill_named(&host, "pasta");
    works();
    host.start();
    near.write_all(b"x").unwrap();
    far.read_exact(&mut [0]).unwrap();
    eventually("the exit is logged", LIMIT, || {
        host.log().contains("pasta exited").then_some(())
    });
    eventually("the exited container's port is free", LIMIT, || {
        host.within(|| TcpListener::bind("0.0.0.0:8081").ok())
    });

    kill_named(&host, "shoal-holder");
    works();
    host.kill();
    kill_named(&host, "shoal-holder");
    host.start();
    works();
    assert_eq!(pid_of(&host, "app"), pid);
    ok(&host, "exec app true");

    host.kill();
    // As a logout does.
    fs::remove_dir_all(host.dir().join("run")).unwrap();
    host.start();
    eventually("the container restarts", LIMIT, || {
        (!["0", &pid].contains(&&*pid_of(&host, "app"))).then_some(())
    });
    assert!(!host.processes().contains(&pid.parse().unwrap()));
    ok(&host, "rm -f app");
    eventually("the shim exits", LIMIT, || {
        processes_named(&host, "shoal-shim").is_empty().then_some(())
    });
    host.stop();
    eventually("all processes have exited", LIMIT, || {
        host.processes().is_empty().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_option_has_no_effect_for_root() {
    let mut world = World::new();
    let mut host = world.host();
    host.args.push("--rootless".into());
    host.start();
    eventually("the daemon warns", LIMIT, || {
        host.log().contains("rootless has no effect").then_some(())
    });
    assert!(!ok(&host, "info -f {{.SecurityOptions}}").contains("rootless"));
}
