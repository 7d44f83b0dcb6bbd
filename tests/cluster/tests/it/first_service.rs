//! Runs the commands of `first_service.txt` with the docker CLI and with its stand-in, and compares their output.

use crate::provision::servers::Servers;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, binary, busybox_tar, docker, run};

const SESSION: &str = include_str!("first_service.txt");

struct Step {
    node: usize,
    command: String,
    output: Option<String>,
}

fn steps() -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let session = SESSION.replace("\\\n", " ");
    for line in session.lines() {
        match line.strip_prefix("node").and_then(|rest| rest.split_once("$ ")) {
            Some((node, command)) => steps.push(Step {
                node: node.parse::<usize>().unwrap() - 1,
                command: command.to_owned(),
                output: None,
            }),
            None if line.is_empty() || line.starts_with('#') => {}
            None => steps.last_mut().unwrap().output = Some(line.to_owned()),
        }
    }
    steps
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_docker_cli_runs_a_service_after_swarm_up() {
    let servers = Servers::new(3);
    servers.release("target/package", env!("CARGO_PKG_VERSION"), "");
    servers.shoal("swarm up root@host1 root@host2 root@host3");
    servers.shoal("--context swarm node ls");
    follow(&servers.hosts, &format!("'{}'", docker()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_package_alone_runs_a_service() {
    let cluster = Cluster::form(3, 0);
    let bin = cluster.world.dir().join("bin");
    std::fs::create_dir(&bin).unwrap();
    std::fs::write(
        bin.join("docker"),
        include_str!("../../../../deploy/packaging/docker"),
    )
    .unwrap();
    // The stand-in needs `dirname`, and would prefer a docker CLI in its PATH.
    for program in [binary("shoal"), "/usr/bin/dirname".into()] {
        std::os::unix::fs::symlink(&program, bin.join(program.file_name().unwrap())).unwrap();
    }
    follow(
        &cluster.hosts,
        &format!("env PATH='{0}' /bin/sh '{0}/docker'", bin.display()),
    );
}

/// Runs the nodes' steps. `docker` is the shell command that the session's `docker` runs.
fn follow(hosts: &[Host], docker: &str) {
    // Stands in for the pull of the base image.
    hosts[0].docker_ok(&["import", &busybox_tar().display().to_string(), "busybox"]);

    let steps = steps();
    assert!(steps.iter().filter(|step| step.output.is_some()).count() >= 5);
    for step in steps {
        let command = step.command;
        let host = &hosts[step.node];
        let script =
            format!("docker() {{ timeout 120 {docker} \"$@\"; }}; [ ! -d web ] || cd web; {command}");
        let ended = run(host
            .command("bash")
            .args(["-c", &script])
            .current_dir(host.dir())
            .env("DOCKER_HOST", host.url())
            .env("DOCKER_CONFIG", host.dir().join("docker-config")));
        let [output, errors] = [&ended.stdout, &ended.stderr].map(|text| String::from_utf8_lossy(text));
        // The next commands check whether the right update was rolled back.
        assert!(
            ended.status.success() || errors.contains("service rolled back"),
            "{command}: {errors}"
        );
        if let Some(expected) = step.output {
            assert_eq!(output.trim(), expected, "{command}");
        }
    }
}
