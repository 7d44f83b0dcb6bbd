//! Extreme counts, depths and sizes, sent to a daemon under a memory cap: it answers each request soon, and lives.
//!
//! `SHOAL_EXTREMES=COUNT` sends that many requests from the clock's seed, and makes the builds and trees as large as the
//! limits allow.

mod cluster;
mod depths;
mod routes;

use shoal_tests_conformance::Engine;
use shoal_tests_harness::run_ok;
use std::process::Command;

/// Heap and thread stacks together. An allocation beyond it aborts the daemon.
const DATA_BYTES_MAX: u64 = 1 << 30;

fn long_run() -> Option<usize> {
    std::env::var("SHOAL_EXTREMES").ok()?.parse().ok()
}

/// Our own daemon under the cap; `None` on the reference engine.
fn capped() -> Option<Engine> {
    let mut engine = Engine::start();
    let pid = engine.host()?.daemon_pid().expect("a daemon");
    run_ok(Command::new("prlimit").args([format!("--pid={pid}"), format!("--data={DATA_BYTES_MAX}")]));
    Some(engine)
}

/// Makes the engine a swarm whose only node takes no task.
fn drained_swarm(engine: &Engine) {
    engine.ok(&["swarm", "init", "--advertise-addr", "127.0.0.1"]);
    engine.ok(&[
        "node",
        "update",
        "--availability",
        "drain",
        &engine.ok(&["node", "ls", "-q"]),
    ]);
}

fn assert_healthy(engine: &mut Engine) {
    let log = engine.host().expect("our daemon").log();
    assert!(!log.contains("panicked") && !log.contains("overflowed"), "{log}");
    assert_eq!(engine.api("GET", "/_ping", None).status, 200);
}
