//! A stack's services find their volumes, and write to them one at a time.

use super::{DEPLOY, Project};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, run};

/// It takes a second to stop, so a successor that does not wait writes `start` twice in a row.
pub(super) const DB: &str = r#"
services:
  db:
    image: IMAGE
    restart: always
    command: sh -c "trap 'sleep 1; echo stop >> /d/log; exit' TERM; echo start >> /d/log; sleep 999 & wait"
    volumes: ["data:/d"]
    deploy: {update_config: {monitor: 300ms}}
volumes: {data: }
"#;

const SHARED: &str = r#"
x-user: &user
  image: IMAGE
  command: sleep 999
  stop_signal: SIGKILL
  volumes: ["common:/d"]
  deploy: {update_config: {monitor: 300ms}}
services: {a: *user, b: *user, c: *user}
volumes: {common: {external: true}}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_finds_its_volumes_and_has_one_writer() {
    let c = Cluster::form(1, 2);
    std::thread::scope(|scope| {
        scope.spawn(|| the_copy_last_used_is_found(&c));
        scope.spawn(|| users_go_to_an_external_volume(&c));
        scope.spawn(|| a_successor_waits_for_the_writer(&c));
    });
    let p = Project::new(&c.hosts[1], "paused", DB);
    p.expect(
        &format!("{DEPLOY} --data-node host3"),
        0,
        &["volume paused_data: new and empty"],
    );
    p.expect("rm paused", 0, &[]);
    p.docker("node update --availability pause host3");
    p.expect(
        "deploy --timeout 2s",
        1,
        &["volume paused_data is on host3", "timed out"],
    );
    assert_eq!(holders(&c, "paused_data"), [2]);
}

fn the_copy_last_used_is_found(c: &Cluster) {
    let local = Project::new(&c.hosts[2], "shop", DB);
    local.docker("compose up -d");
    let p = Project::new(&c.hosts[0], "shop", DB);
    p.expect(DEPLOY, 1, &["services.db.volumes", "docker compose down"]);
    local.docker("compose down");
    p.expect("diff", 0, &["volume shop_data: on host3"]);
    p.expect(DEPLOY, 0, &["volume shop_data: on host3"]);
    assert_eq!(log(&c.hosts[2], "shop_data"), "start stop start");
    p.expect(DEPLOY, 0, &["is up to date"]);

    p.shoal(
        "volume backup -o d.tar shop_data",
        1,
        &["is on host3", "use --stop"],
    );
    p.shoal(
        "volume backup --stop -o missing/d.tar shop_data",
        1,
        &["starting shop_db again"],
    );
    p.expect(DEPLOY, 0, &["is up to date"]);
    p.shoal(
        "volume backup --stop -o d.tar shop_data",
        0,
        &["starting shop_db again"],
    );
    p.expect(DEPLOY, 0, &["is up to date"]);
    p.shoal(
        "volume restore -i d.tar host2/shop_data",
        0,
        &["services keep using another copy"],
    );
    p.shoal(
        "volume restore --use --force -i d.tar host2/shop_data",
        1,
        &["NOT in use", "shoal volume use host2/shop_data"],
    );

    p.expect("rm shop", 0, &[]);
    let elsewhere = ["services.db.volumes", "is on host3", "nothing was changed"];
    p.expect(&format!("{DEPLOY} --data-node host2"), 1, &elsewhere);
    p.expect(
        "diff",
        0,
        &[
            "volume shop_data: on host3",
            "another copy that is not used: host2",
        ],
    );
    p.shoal(
        "volume restore --force -i d.tar shop_data",
        1,
        &["host3/shop_data"],
    );
    p.shoal("volume restore --use --force -i d.tar host2/shop_data", 0, &[]);
    let copies = ["host2=current", "host3=outdated"];
    p.shoal("volume where --format {{.Node}}={{.State}} shop_data", 0, &copies);
    p.expect(DEPLOY, 0, &["volume shop_data: on host2"]);
    assert_eq!(
        log(&c.hosts[1], "shop_data"),
        "start stop start stop start stop start"
    );
    assert_eq!(holders(c, "shop_data"), [1, 2]);

    p.shoal("volume use host3/shop_data", 1, &["scale its service to 0"]);
    p.expect("rm shop", 0, &[]);
    p.shoal("volume use host3/shop_data", 0, &[]);
    p.expect("diff", 0, &["volume shop_data: on host3"]);
    p.shoal("volume release shop_data", 0, &[]);
    p.shoal(
        "volume where --format {{.Node}}={{.State}} shop_data",
        0,
        &["host3=released"],
    );
}

fn users_go_to_an_external_volume(c: &Cluster) {
    let p = Project::new(&c.hosts[0], "shared", SHARED);
    p.expect(DEPLOY, 1, &["the external volume common exists on no node"]);
    c.hosts[2].docker_ok(&["volume", "create", "common"]);
    p.expect(DEPLOY, 0, &["volume common: on host3"]);
    assert_eq!(holders(c, "common"), [2]);

    // The new member stays, so the others must remain in its group.
    p.edit("compose.yaml", "c: *user", "c: *user, d: *user");
    p.edit("compose.yaml", "999", "998");
    p.expect(DEPLOY, 0, &[]);
    let back = p.restarted_by(|| p.expect("rollback --timeout 1m", 0, &["shared_d: stays"]));
    assert_eq!(back, ["shared_a", "shared_b", "shared_c"]);
    assert_eq!(holders(c, "common"), [2]);
}

fn a_successor_waits_for_the_writer(c: &Cluster) {
    let p = Project::new(&c.hosts[1], "renamed", DB);
    p.expect(&format!("{DEPLOY} --data-node host2"), 0, &[]);
    p.edit("compose.yaml", "  db:", "  postgres:");
    p.expect(
        DEPLOY,
        1,
        &[
            "services.postgres.volumes",
            "service renamed_db writes",
            "--prune",
        ],
    );
    p.expect(
        &format!("{DEPLOY} --prune"),
        0,
        &["volume renamed_data: on host2"],
    );
    // It does not wait for the task.
    p.docker("service rm renamed_postgres");
    p.expect(DEPLOY, 0, &[]);
    assert_eq!(log(&c.hosts[1], "renamed_data"), "start stop start stop start");

    // An operator releases the replica, which then writes to a new volume elsewhere.
    let release = "--label-add shoal.volumes.affinity=none --constraint-add node.hostname==host1";
    p.docker(&format!("service update -q {release} renamed_postgres"));
    p.expect(DEPLOY, 0, &["becomes strict", "volume renamed_data: on host1"]);
    p.edit("compose.yaml", "999", "998");
    p.expect(DEPLOY, 0, &[]);
    assert_eq!(log(&c.hosts[0], "renamed_data"), "start stop start");
}

impl Project<'_> {
    /// Runs `shoal LINE`, and checks its exit status and output.
    #[track_caller]
    pub(super) fn shoal(&self, line: &str, status: i32, phrases: &[&str]) {
        let output = run(&mut self.inside(self.host.shoal_command(&[]), line));
        super::check_output(line, output, status, phrases);
    }
}

/// The indexes of the hosts that have the volume.
pub(super) fn holders(c: &Cluster, volume: &str) -> Vec<usize> {
    let has = |host: &Host| {
        host.docker_ok(&["volume", "ls", "-q"])
            .lines()
            .any(|name| name == volume)
    };
    (0..c.hosts.len()).filter(|index| has(&c.hosts[*index])).collect()
}

pub(super) fn log(host: &Host, volume: &str) -> String {
    let mount = format!("{volume}:/d:ro");
    let text = host.docker_ok(&[
        "run",
        "--rm",
        "--network",
        "none",
        "-v",
        &mount,
        IMAGE,
        "cat",
        "/d/log",
    ]);
    text.replace('\n', " ")
}
