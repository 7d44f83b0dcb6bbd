//! What `docker swarm update` sets is part of the cluster's state.

use shoal_tests_cluster::Cluster;

#[test]
fn cluster_settings_survive_a_killed_daemon() {
    let mut c = Cluster::form(1, 0);
    let settings = |c: &Cluster| c.hosts[0].api("GET", "/swarm", None).json()["Spec"].clone();
    let mut set = settings(&c);
    for flag in [
        "--task-history-limit=2",
        "--dispatcher-heartbeat=7s",
        "--cert-expiry=100h",
        "--snapshot-interval=1234",
        "--max-snapshots=2",
    ] {
        c.hosts[0].docker_ok(&["swarm", "update", flag]);
        let before = std::mem::replace(&mut set, settings(&c));
        assert_ne!(set, before, "{flag}");
    }
    c.hosts[0].kill();
    c.hosts[0].start();
    c.await_ready(1);
    assert_eq!(settings(&c), set);
}
