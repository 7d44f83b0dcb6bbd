//! Streams between nodes continue when a connection on their way ends. `cut_streams` has those that cannot.

use crate::across_nodes::{LIMIT, has, name, ok, sh, words};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, binary, eventually};
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// A client that runs in the background.
struct Client {
    child: Child,
    output: PathBuf,
    description: String,
}

impl Client {
    /// Returns once it has printed `ready`.
    fn start(host: &Host, mut command: Command) -> Client {
        let output = host.dir().join(format!("{}.out", rand::random::<u64>()));
        let file = File::create(&output).unwrap();
        command
            .stdin(Stdio::null())
            .stderr(file.try_clone().unwrap())
            .stdout(file);
        let client = Client {
            child: command.spawn().unwrap(),
            output,
            description: format!("{command:?}"),
        };
        eventually(&client.description, LIMIT, || {
            client.output().contains("ready").then_some(())
        });
        client
    }

    fn output(&self) -> String {
        std::fs::read_to_string(&self.output).unwrap()
    }

    fn status(&mut self) -> Option<i32> {
        eventually(&self.description, LIMIT, || self.child.try_wait().unwrap()).code()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The same command by the stock CLI and by `shoal`.
fn both(host: &Host, args: &[&str]) -> [Client; 2] {
    let mut shoal = host.command(binary("shoal"));
    shoal.args(["-H", &host.url()]).args(args);
    [host.docker_command(args), shoal].map(|command| Client::start(host, command))
}

fn script<'a>(line: &'a str, script: &'a str) -> Vec<&'a str> {
    [words(line), vec!["sh", "-c", script]].concat()
}

/// Sends numbered lines through `cat` on another node for as long as `disturb` takes.
fn survives(c: &mut Cluster, near: usize, far: usize, disturb: impl FnOnce(&mut Cluster)) {
    let target = format!("{}/box", name(&c.hosts[far]));
    let until_done = "echo ready; until [ -e /done ]; do sleep 0.2; done; echo last; exit 7";
    sh(
        &c.hosts[far],
        &format!("run -d --name box {IMAGE}"),
        "echo ready; exec sleep 1000",
    );
    let host = &c.hosts[near];
    let mut execs = both(host, &script(&format!("exec {target}"), until_done));
    let mut logs = both(host, &["logs", "-f", &target]);
    let copied = host.dir().join("copied");
    let mut cat = host.docker_command(&["exec", "-i", &target, "cat"]);
    let mut cat = cat
        .stdin(Stdio::piped())
        .stdout(File::create(&copied).unwrap())
        .spawn()
        .unwrap();
    let mut input = cat.stdin.take().unwrap();
    let (running, stopped) = std::sync::mpsc::channel::<()>();
    let writer = std::thread::spawn(move || {
        let mut sent = Vec::new();
        while stopped.recv_timeout(Duration::from_millis(10))
            == Err(std::sync::mpsc::RecvTimeoutError::Timeout)
        {
            let line = format!("{:>1000}\n", sent.len());
            input.write_all(line.as_bytes()).unwrap();
            sent.extend_from_slice(line.as_bytes());
        }
        sent
    });
    eventually("bytes come back", LIMIT, || {
        (copied.metadata().unwrap().len() > 0).then_some(())
    });

    disturb(c);
    drop(running);
    let sent = writer.join().unwrap();
    assert!(cat.wait().unwrap().success());
    assert!(
        std::fs::read(copied).unwrap() == sent,
        "bytes were lost or repeated"
    );
    ok(&c.hosts[far], "exec box touch /done");
    for exec in &mut execs {
        assert_eq!(
            (exec.status(), exec.output().as_str()),
            (Some(7), "ready\nlast\n")
        );
    }
    ok(&c.hosts[far], "kill box");
    for log in &mut logs {
        assert_eq!((log.status(), log.output().as_str()), (Some(0), "ready\n"));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn streams_survive_the_restart_of_each_manager() {
    survives(&mut Cluster::form(3, 2), 3, 4, |c| {
        for manager in 0..3 {
            c.hosts[manager].stop();
            c.hosts[manager].start();
            c.await_ready(5);
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn streams_survive_a_rotation_of_the_root() {
    survives(&mut Cluster::form(1, 1), 1, 0, |c| {
        let create = format!("service create -d --no-resolve-image --name web {IMAGE}");
        sh(
            &c.hosts[0],
            &create,
            "echo ready; until [ -e /done ]; do sleep 0.2; done; echo last; sleep 1000",
        );
        let followers = both(&c.hosts[1], &words("service logs -f web"));
        ok(&c.hosts[0], "swarm ca --rotate -q");
        // Connections that were made with the old root are closed after 10 s.
        std::thread::sleep(Duration::from_secs(12));
        ok(&c.hosts[0], "exec web.1 touch /done");
        for follower in followers {
            eventually(&follower.description, LIMIT, || {
                follower.output().contains("last\n").then_some(())
            });
        }
    });
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_carry_streams_both_ways() {
    // The earlier build must be one that reaches other nodes' containers.
    let earlier = crate::mixed_builds::earlier();
    let mut c = Cluster::form_of_builds(&[earlier, None]);
    if c.hosts[0].docker(&words("ps --filter node=all")).status.success() {
        survives(&mut c, 0, 1, |_| {});
        survives(&mut c, 1, 0, |_| {});
    } else {
        has(&c.hosts[1].docker_err(&["top", "host1/box"]), "older version");
    }
}
