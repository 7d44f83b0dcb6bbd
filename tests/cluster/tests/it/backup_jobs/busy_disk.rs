//! A job that waits for the disk must not hold up the rest of the daemon, or a leader would miss its heartbeats.

use crate::scheduled_backups::add_target;
use crate::slow::preload;
use shoal_tests_harness::{Tool, World, eventually, run};
use std::collections::BTreeSet;
use std::time::Duration;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_daemon_responds_while_a_job_waits_for_the_disk() {
    let mut world = World::new();
    let mut host = world.host();
    host.install(Tool::Restic);
    let held = host.dir().to_owned();
    preload(&mut host, "backup_jobs/hold_scratch.c");
    host.vars.extend([
        ("HOLD_DIRECTORY".into(), held.display().to_string()),
        // With more, it depends on chance whether another one takes over.
        ("TOKIO_WORKER_THREADS".into(), "1".into()),
    ]);
    host.start();

    let (mut seen, mut blocking) = (BTreeSet::new(), BTreeSet::new());
    std::thread::scope(|scope| {
        let job = scope.spawn(|| add_target(&host, world.dir()));
        eventually("the job has ended", Duration::from_secs(180), || {
            for call in ["create", "remove"] {
                if held.join(call).exists() {
                    let mut ping = host.command("curl");
                    ping.args(["-fm", "20", "http://shoal/_ping", "--unix-socket"]);
                    if !run(ping.arg(host.socket())).status.success() {
                        blocking.insert(call);
                    }
                    seen.insert(call);
                    std::fs::remove_file(held.join(call)).unwrap();
                }
            }
            (job.is_finished() && seen.len() == 2).then_some(())
        });
    });
    assert!(blocking.is_empty(), "the daemon waited for: {blocking:?}");
}
