//! Runs the commands of `docs/tutorial.md` and compares the output that the page shows.

use shoal_tests_harness::{Host, World, busybox_tar, docker, run_ok};

const PAGE: &str = include_str!("../../../../docs/tutorial.md");

struct Step {
    node: usize,
    command: String,
    output: Option<String>,
}

fn steps() -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let page = PAGE.replace("\\\n", " ");
    for line in page.lines().filter_map(|line| line.strip_prefix("    ")) {
        match line.strip_prefix("node").and_then(|rest| rest.split_once("$ ")) {
            Some((node, command)) => steps.push(Step {
                node: node.parse::<usize>().unwrap() - 1,
                command: command.to_owned(),
                output: None,
            }),
            None => steps.last_mut().unwrap().output = Some(line.to_owned()),
        }
    }
    steps
}

#[test]
fn the_tutorial_works_as_written() {
    let mut world = World::new();
    let mut hosts: Vec<Host> = (0..3).map(|_| world.host()).collect();
    hosts.iter_mut().for_each(Host::start);
    // Stands in for the pull of the base image.
    hosts[0].docker_ok(&["import", &busybox_tar().display().to_string(), "busybox"]);

    let steps = steps();
    assert!(steps.iter().filter(|step| step.output.is_some()).count() >= 5);
    let mut token = String::new();
    for step in steps {
        let mut command = step.command.replace("TOKEN", &token);
        for (index, host) in hosts.iter().enumerate() {
            command = command.replace(&format!("10.0.0.{}", index + 1), &host.address);
        }
        let host = &hosts[step.node];
        let script = format!(
            "docker() {{ timeout 120 '{}' \"$@\"; }}; [ ! -d web ] || cd web; {command}",
            docker()
        );
        let output = run_ok(
            host.command("bash")
                .args(["-c", &script])
                .current_dir(host.dir())
                .env("DOCKER_HOST", host.url())
                .env("DOCKER_CONFIG", host.dir().join("docker-config")),
        );
        if let Some(expected) = step.output {
            assert_eq!(output.trim(), expected, "{command}");
        }
        if command.contains("join-token") {
            token = output.trim().to_owned();
        }
    }
}
