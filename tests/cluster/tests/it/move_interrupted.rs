//! A move whose source, target or coordinator is killed ends by itself, with one running container that has all data.

use crate::across_nodes::{LIMIT, name, ok, sh};
use serde_json::Value;
use shoal_tests_cluster::{Cluster, IMAGE, rounds};
use shoal_tests_harness::{Host, binary, eventually};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

const STEPS: [&str; 6] = [
    "Stopping",
    "Copying volume",
    "Starting",
    "Removing",
    "Pre-copying",
    "Preparing",
];

fn containers(host: &Host) -> Vec<Value> {
    let list = host.api("GET", "/containers/json?all=1", None).json();
    list.as_array().unwrap().clone()
}

fn is_conducting(host: &Host) -> bool {
    std::fs::read_dir(host.data_root().join("moves")).is_ok_and(|mut moves| moves.next().is_some())
}

/// Eighteen rounds kill each of the three daemons at each step.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_interrupted_move_cleans_up_by_itself() {
    // The manager only relays, so that the others reach each other whichever of them is killed.
    let mut c = Cluster::form(1, 3);
    let (mut source, mut target, coordinator) = (1, 2, 3);
    let script = "trap 'sleep 0.2; exit' TERM; sleep 1000 & wait";
    sh(
        &c.hosts[source],
        &format!("run -d --name db --restart always -v data:/data {IMAGE}"),
        script,
    );
    for round in 0..rounds(5) {
        let (victim, step) = (
            [source, target, coordinator][(round + round / 6) % 3],
            STEPS[round % 6],
        );
        println!("round {round}: from host {source}, host {victim} is killed at {step}");
        sh(
            &c.hosts[source],
            "exec db",
            &format!("echo {round} > /data/file; echo {round} > /own"),
        );
        let mut client = eventually("the move begins", LIMIT, || {
            let (from, to) = (name(&c.hosts[source]), name(&c.hosts[target]));
            let mut client = c.hosts[coordinator]
                .command(binary("shoal"))
                .args([
                    "-H",
                    &c.hosts[coordinator].url(),
                    "container",
                    "move",
                    &format!("{from}/db"),
                    &to,
                ])
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let mut lines = BufReader::new(client.stdout.as_mut().unwrap()).lines();
            if lines.any(|line| line.unwrap().starts_with(step)) {
                return Some(client);
            }
            // The node that was killed last has no session yet.
            client.wait().unwrap();
            None
        });
        c.hosts[victim].kill();
        client.wait().unwrap();
        if victim != coordinator {
            c.hosts[victim].start();
        }
        let home = eventually("the move is finished or undone", LIMIT, || {
            let conducting = is_conducting(&c.hosts[source]);
            let runs = |host: usize| containers(&c.hosts[host]).iter().any(|c| c["State"] == "running");
            // Twice: either may have started since it was looked at.
            assert!(
                !(runs(source) && runs(target) && runs(source) && runs(target)),
                "two copies run"
            );
            [source, target]
                .into_iter()
                .find(|host| runs(*host))
                .filter(|_| !conducting)
        });
        if victim == coordinator {
            assert_eq!(home, target, "the move goes on without the coordinator");
            c.hosts[victim].start();
        }
        (source, target) = (home, source + target - home);
        let (with, without) = (&c.hosts[source], &c.hosts[target]);
        assert_eq!(ok(without, "ps -aq") + &ok(without, "volume ls -q"), "");
        assert_eq!(ok(with, "ps -a --format {{.Names}}"), "db");
        assert_eq!(
            ok(with, "inspect -f {{.HostConfig.RestartPolicy.Name}} db"),
            "always"
        );
        assert_eq!(
            ok(with, "exec db cat /data/file /own"),
            format!("{round}\n{round}")
        );
    }
}
