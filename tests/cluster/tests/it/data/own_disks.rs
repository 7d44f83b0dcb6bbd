//! Moves and promotions of data that is tied to a disk or a host.

use super::gaps::unshare_mounts;
use super::mishaps::script;
use super::{DEPLOY, LIMIT, Project, shoal};
use crate::across_nodes::{name, ok, sh, words};
use crate::conditions::Mounted;
use crate::released::commands::await_exec;
use crate::standby::{await_point, lose_host, promote_to};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually};

/// Prepares the place of the volume `data`. Its files are then in `disk/_data`.
fn attach_disk(host: &Host, point: Option<&str>) -> Vec<Mounted> {
    script(
        host,
        "mkdir -p disk data/volumes/data; mount -t tmpfs disk disk; mkdir -p disk/_data; touch disk/other",
    );
    let attach = match point {
        Some(point) => format!(
            "mkdir -p disk/{point}/lost+found data/volumes/data/{point}; mount --bind disk/{point} data/volumes/data/{point}"
        ),
        None => "ln -s $PWD/disk/_data data/volumes/data/".to_owned(),
    };
    script(host, &attach);
    let points = point.map(|point| format!("data/volumes/data/{point}"));
    let points = points.into_iter().chain(["disk".to_owned()]);
    points.map(|point| Mounted(host.dir().join(point))).collect()
}

/// Checks that the service has `old` on the host's disk, and writes `new`.
#[track_caller]
fn continue_on(c: &Cluster, host: usize, old: &str, new: &str) {
    await_exec(&c.hosts[0], "db.1", "cat /d/f", old);
    sh(&c.hosts[0], "exec db.1", &format!("echo {new} >/d/f"));
    script(
        &c.hosts[host],
        &format!("grep {new} disk/_data/f; test -e disk/other"),
    );
}

#[track_caller]
fn await_kept(host: &Host, text: &str) {
    let search = format!("grep -rl {text} disk | grep -q .shoal-kept/");
    eventually("the files are kept on their disk", LIMIT, || {
        let mut command = std::process::Command::new("sh");
        let status = command.args(["-c", &search]).current_dir(host.dir()).status();
        status.unwrap().success().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_volume_moves_between_its_own_disks() {
    unshare_mounts();
    for points in [[Some("_data"), None], [Some(""), Some("_data")]] {
        let mut c = Cluster::form(1, 1);
        let _disks = [0, 1].map(|host| attach_disk(&c.hosts[host], points[host]));
        c.hosts[0].stop();
        c.hosts[0].start();
        c.await_ready(2);
        let (host, [first, second]) = (&c.hosts[0], [0, 1].map(|host| name(&c.hosts[host])));
        let options = "--constraint node.role==manager --update-monitor 100ms --mount src=data,dst=/d";
        c.sleepers(0, "db", 1, &words(options));
        await_exec(host, "db.1", "echo one | tee /d/f", "one");
        ok(host, "service update --constraint-rm node.role==manager db");

        script(&c.hosts[1], "echo foreign >disk/_data/g");
        shoal(
            host,
            &format!("service move db.1 {second}"),
            1,
            &["overwrites none"],
        );
        script(&c.hosts[1], "grep foreign disk/_data/g; rm disk/_data/g");
        shoal(host, &format!("service move db.1 {second}"), 0, &[]);
        continue_on(&c, 1, "one", "two");
        await_kept(host, "one");
        ok(host, "volume prune -af");

        shoal(host, &format!("node drain --move-volumes {second}"), 0, &[&first]);
        continue_on(&c, 0, "two", "three");
        await_kept(host, "one");
        await_kept(&c.hosts[1], "two");
        shoal(host, "data ls db", 0, &["kept"]);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_standby_is_promoted_onto_the_disk_of_its_volume() {
    unshare_mounts();
    let mut c = Cluster::form(1, 2);
    let _first = attach_disk(&c.hosts[1], Some("_data"));
    c.hosts[1].stop();
    c.hosts[1].start();
    c.await_ready(3);
    let pin = format!("node.hostname=={}", name(&c.hosts[1]));
    let options = format!(
        "--constraint node.role==worker --constraint {pin} --update-monitor 100ms -l shoal.volumes.standby=1s \
         -l shoal.volumes.max-freeze=20s --mount src=data,dst=/d"
    );
    c.sleepers(0, "db", 1, &words(&options));
    await_exec(&c.hosts[0], "db.1", "echo one | tee /d/f", "one");
    ok(&c.hosts[0], &format!("service update --constraint-rm {pin} db"));
    let _second = attach_disk(&c.hosts[2], Some(""));
    script(&c.hosts[2], "echo foreign >disk/_data/g");

    for (owner, standby, old, new) in [(1, 2, "one", "two"), (2, 1, "two", "three")] {
        assert_eq!(await_point(&c), (owner, standby));
        lose_host(&mut c, owner);
        script(&c.hosts[owner], &format!("echo late{owner} >disk/_data/late"));
        promote_to(&c, standby);
        continue_on(&c, standby, old, new);
        c.hosts[owner].start();
        await_kept(&c.hosts[owner], &format!("late{owner}"));
    }
    await_kept(&c.hosts[2], "foreign");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_folder_that_is_used_in_place_moves_as_advised() {
    let mut c = Cluster::form(1, 1);
    let folder = c.hosts[0].dir().join("projects/blog/data");
    script(
        &c.hosts[0],
        "mkdir -p projects/blog/data; echo rows >projects/blog/data/f",
    );
    // Test hosts share one file system.
    let second = &mut c.hosts[1];
    let wrapper = format!(
        "#!/bin/sh\nexec unshare -m sh -ec 'mount --bind {}/own {}; exec \"$@\"' - \"$@\"",
        second.dir().display(),
        folder.parent().unwrap().display()
    );
    std::fs::write(second.dir().join("wrapper"), wrapper).unwrap();
    script(second, "mkdir own; chmod +x wrapper");
    second.stop();
    second.wrapper = Some(second.dir().join("wrapper"));
    second.start();
    c.await_ready(2);

    let host = &c.hosts[0];
    let file =
        r#"services: {db: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ["./data:/d"]}}"#;
    let project = Project::new(host, "blog", file);
    project.expect(&format!("{DEPLOY} --in-place ./data"), 0, &["is used in place"]);
    let go = format!("service move blog_db.1 {}", name(&c.hosts[1]));
    let id = ok(host, "info --format {{.Swarm.NodeID}}");
    let advice = format!("service update --constraint-rm node.id=={id} blog_db");
    shoal(host, &go, 1, &[&advice]);
    shoal(host, &advice, 0, &[]);
    shoal(host, &go, 0, &[]);
    project.expect(DEPLOY, 0, &[]);
    await_exec(host, "blog_db.1", "cat /d/f", "rows");
    sh(host, "exec blog_db.1", "echo moved >/d/f");
    script(&c.hosts[1], "grep moved own/data/f");
}
