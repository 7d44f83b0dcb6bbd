//! What one node has built, no other builds again. Steps write random words, so equal words prove that a step did not run.

use crate::images::{LOCAL, await_all, global, id};
use crate::mixed_builds::earlier;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, eventually, require, run, run_ok};
use std::fs;
use std::process::Command;
use std::time::Duration;

const RANDOM: &str = "cat /proc/sys/kernel/random/uuid";

#[derive(Clone, Copy, PartialEq)]
pub enum Door {
    Classic,
    Buildx,
}

/// Builds [`LOCAL`] of these instructions after a FROM, and returns all that the client said.
pub fn build(host: &Host, door: Door, options: &[&str], steps: &str) -> String {
    let (context, plugins) = (
        host.dir().join("context"),
        host.dir().join("docker-config/cli-plugins"),
    );
    fs::create_dir_all(&context).expect("a folder");
    fs::create_dir_all(&plugins).expect("a folder");
    fs::write(context.join("Dockerfile"), format!("FROM {IMAGE}\n{steps}\n")).expect("a file");
    let mut command =
        host.docker_command(&[&["build", "-t", LOCAL, &context.display().to_string()], options].concat());
    command.env("DOCKER_BUILDKIT", "0");
    if door != Door::Classic {
        let _ = std::os::unix::fs::symlink(require(Tool::Buildx), plugins.join("docker-buildx"));
        command.env("DOCKER_BUILDKIT", "1");
    }
    let out = run(&mut command);
    let said = String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned();
    assert!(out.status.success(), "{said}");
    said
}

fn word(host: &Host) -> String {
    host.docker_ok(&["run", "--rm", LOCAL, "cat", "/word"])
}

/// A node hears of its peers before it hears of its tasks.
fn await_peers(c: &Cluster, service: &str) {
    global(c, 0, service, IMAGE, &["--no-resolve-image"]);
    eventually("each node runs a task", Duration::from_secs(60), || {
        let filter = format!("name=^{service}");
        c.hosts
            .iter()
            .all(|host| !host.docker_ok(&["ps", "-q", "-f", &filter]).is_empty())
            .then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn one_node_builds_and_four_run_and_reuse_it() {
    let c = Cluster::form(1, 3);
    let steps = format!(
        "WORKDIR /src\nCOPY Dockerfile .\nRUN {RANDOM} > word\nFROM {IMAGE}\nCOPY --from=0 /src/word /\nRUN {RANDOM} >> /word"
    );
    build(&c.hosts[1], Door::Buildx, &[], &steps);
    let first = word(&c.hosts[1]);
    global(&c, 0, "built", LOCAL, &["--no-resolve-image"]);
    await_all(&c, "built", &id(&c.hosts[1], LOCAL));
    for host in [&c.hosts[0], &c.hosts[2]] {
        let said = build(host, Door::Buildx, &[], &steps);
        assert_eq!(said.matches("taken from node").count(), 5, "{said}");
        assert!(!said.contains("Running in"), "{said}");
        assert_eq!(word(host), first);
        let again = build(host, Door::Buildx, &[], &steps);
        assert!(!again.contains("from node"), "{again}");
    }
    build(&c.hosts[3], Door::Buildx, &["--no-cache"], &steps);
    assert_ne!(word(&c.hosts[3]), first);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_damaged_or_silent_holder_means_running_the_step() {
    let c = Cluster::form(1, 1);
    await_peers(&c, "ready");
    let (asking, holder) = (&c.hosts[0], &c.hosts[1]);
    let steps = format!("RUN {RANDOM} > /word");
    build(holder, Door::Classic, &[], &steps);
    let layer = holder.docker_ok(&["inspect", "-f", "{{index .RootFS.Layers 1}}", LOCAL]);
    let name = layer.trim_start_matches("sha256:");
    let blob = run_ok(
        Command::new("find")
            .arg(holder.data_root().join("images"))
            .args(["-type", "f", "-name", name]),
    );
    let tar = fs::read_to_string(&blob).expect("the layer's blob");
    let genuine = word(holder);
    let forged = "x".repeat(genuine.len());
    fs::write(&blob, tar.replace(&genuine, &forged)).expect("a file");
    let said = build(asking, Door::Classic, &[], &steps);
    assert!(said.contains("could not fetch the layer from node"), "{said}");
    assert!(![genuine, forged].contains(&word(asking)));

    build(holder, Door::Classic, &[], "RUN touch /other");
    holder.freeze(true);
    let said = build(asking, Door::Classic, &[], "RUN touch /other");
    holder.freeze(false);
    assert!(said.contains("Running in"), "{said}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_takes_steps_only_from_whom_it_trusts() {
    let mut c = Cluster::form_with(1, 1, r#"{"builder": {"clusterCache": "managers"}}"#);
    let is_shared = |c: &Cluster, from: usize, to: usize, file: &str| {
        let steps = format!("RUN touch /{file}");
        build(&c.hosts[from], Door::Classic, &[], &steps);
        !build(&c.hosts[to], Door::Classic, &[], &steps).contains("Running in")
    };
    await_peers(&c, "before");
    assert!(is_shared(&c, 0, 1, "of-manager") && !is_shared(&c, 1, 0, "of-worker"));

    for (host, trust) in c.hosts.iter_mut().zip(["all", "off"]) {
        let config = format!(r#"{{"builder": {{"clusterCache": "{trust}"}}}}"#);
        fs::write(host.dir().join("daemon.json"), config).expect("a file");
        host.kill();
        host.start();
    }
    c.await_ready(2);
    await_peers(&c, "after");
    assert!(!is_shared(&c, 0, 1, "not-taken") && !is_shared(&c, 1, 0, "not-offered"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_new_cache_mount_starts_from_a_peers_copy() {
    let c = Cluster::form(1, 1);
    await_peers(&c, "ready");
    let run = |command: &str| format!("RUN --mount=type=cache,target=/c cd /c && {command}");
    let fill = "mkdir d && seq 200000 > d/f && chown 1000 d/f && chmod 640 d/f && ln -s d/f link";
    build(&c.hosts[1], Door::Classic, &[], &run(fill));
    let look = "(tail -n1 link; stat -c '%u %a' d/f) > /word";
    let said = build(&c.hosts[0], Door::Buildx, &[], &run(look));
    assert!(said.contains("copying the cache mount"), "{said}");
    assert_eq!(word(&c.hosts[0]), "200000\n1000 640");

    c.hosts[0].api("POST", "/v1.51/build/prune?all=1", None);
    build(&c.hosts[0], Door::Classic, &["--no-cache"], &run("ls > /word"));
    assert_eq!(word(&c.hosts[0]), "");
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_share_steps_under_an_earlier_leader() {
    let c = Cluster::form_of_builds(&[earlier(), None, None]);
    await_peers(&c, "ready");
    let steps = format!("RUN --mount=type=cache,target=/c {RANDOM} > /word");
    build(&c.hosts[1], Door::Classic, &[], &steps);
    build(&c.hosts[2], Door::Classic, &[], &steps);
    assert_eq!(word(&c.hosts[2]), word(&c.hosts[1]));
}
