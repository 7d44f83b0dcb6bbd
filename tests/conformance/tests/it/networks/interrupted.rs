//! A daemon that is killed while it creates or removes networks leaves no bridge without a network.

use super::shell::*;
use shoal_tests_harness::{Host, World, eventually, request, run_ok};
use std::collections::BTreeSet;

fn bridges(host: &Host) -> BTreeSet<String> {
    let links = run_ok(host.engine_command("ip").args(words("-br link show type bridge")));
    let names = links
        .lines()
        .filter_map(|line| line.split(' ').next()?.strip_prefix("br-"));
    names.map(str::to_owned).collect()
}

fn stored(host: &Host) -> usize {
    std::fs::read_dir(host.data_root().join("networks"))
        .expect("a directory")
        .count()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_killed_create_or_prune_leaves_no_bridge() {
    let mut world = World::new();
    let mut host = world.host();
    host.start();
    for round in 0..6 {
        let socket = host.socket();
        let create = move || {
            for n in 0..8 {
                let body = serde_json::json!({"Name": format!("n{round}-{n}")});
                let _ = request(&socket, "POST", "/networks/create", Some(&body));
            }
        };
        let pruning = round % 2 == 0;
        if pruning {
            create.clone()();
        }
        let (before, socket) = (stored(&host), host.socket());
        let client = std::thread::spawn(move || match pruning {
            true => drop(request(&socket, "POST", "/networks/prune", None)),
            false => create(),
        });
        while stored(&host) == before && !client.is_finished() {
            std::thread::yield_now();
        }
        host.kill();
        client.join().expect("the client");
        host.start();
        let networks = docker(&host, "network ls -q --filter type=custom");
        let networks: BTreeSet<String> = networks.lines().map(str::to_owned).collect();
        assert_eq!(bridges(&host), networks, "round {round}");
        docker(&host, "network prune -f");
        eventually("no bridge is left", TIMEOUT, || {
            bridges(&host).is_empty().then_some(())
        });
    }
}
