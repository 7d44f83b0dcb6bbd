//! No task starts on other data than its own, and no change takes it off its data unnoticed.

mod renames;

use super::{DEPLOY, LIMIT, Project, shoal};
use crate::across_nodes::{has, name, ok, sh, words};
use crate::conditions::Mounted;
use crate::problems::await_problem;
use crate::scheduled_backups::add_target;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Guests, Host, Registry, Tool, eventually, run_ok};
use std::fs;
use std::path::Path;
use std::process::Command;

const HEAD: &str = r#"
version: "3.8"
x-quick: &quick
  image: IMAGE
  command: sh -c "echo start >> /d/log; exec sleep 999"
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, restart_policy: {delay: 200ms}}
"#;

fn file(volumes: &str, services: &[(&str, &str)]) -> String {
    let mut file = format!("{HEAD}volumes: {{{volumes}}}\nservices:\n");
    for (service, mount) in services {
        file += &format!("  {service}: {{<<: *quick, volumes: ['{mount}']}}\n");
    }
    file
}

fn starts(folder: &Path) -> usize {
    fs::read_to_string(folder.join("log")).map_or(0, |log| log.lines().count())
}

#[track_caller]
fn await_starts(folder: &Path, count: usize) {
    let what = format!("{} shows {count} starts", folder.display());
    eventually(&what, LIMIT, || (starts(folder) == count).then_some(()));
}

fn create_bound(host: &Host, volume: &str, device: &Path) {
    ok(
        host,
        &format!(
            "volume create -o type=none -o o=bind -o device={} {volume}",
            device.display()
        ),
    );
}

pub(super) fn mount(point: &Path) -> Mounted {
    let disk = point.with_extension("disk");
    fs::create_dir_all(&disk).unwrap();
    run_ok(Command::new("mount").arg("--bind").arg(disk).arg(point));
    Mounted(point.into())
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn no_task_starts_on_what_an_unmounted_disk_has_covered() {
    // The daemon inherits this thread's mount namespace.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).expect("a mount namespace of its own");
    run_ok(Command::new("mount").args(["--make-rslave", "/"]));
    let mut c = Cluster::form(1, 0);
    let host = &mut c.hosts[0];
    let (srv, volumes) = (host.dir().join("srv"), host.data_root().join("volumes"));
    let [files, device, single, gone, made] =
        ["files", "device", "single", "gone", "made"].map(|name| srv.join(name));
    let (data, reset) = (volumes.join("app_data/_data"), host.dir().join("reset"));
    for folder in [&files, &device, &single, &made] {
        fs::create_dir_all(folder.join("stale")).unwrap();
    }
    let disks = [mount(&srv), mount(&volumes)];
    fs::create_dir(&device).unwrap();
    fs::create_dir(&single).unwrap();
    fs::create_dir(&made).unwrap();
    create_bound(host, "made", &made);
    let bind = |path: &Path| format!("{}:/d", path.display());
    let declared = format!(
        "data: , made: {{external: true}}, bound: {{driver_opts: {{type: none, o: bind, device: '{}'}}}}",
        device.display()
    );
    let app = file(
        &declared,
        &[
            ("db", "data:/d"),
            ("device", "bound:/d"),
            ("made", "made:/d"),
            ("files", &bind(&files)),
        ],
    );
    Project::new(host, "app", &app).expect(DEPLOY, 0, &[]);
    let create = format!(
        "service create -d --no-resolve-image --name single -l shoal.volumes.affinity=strict --restart-delay 200ms \
         --mount type=bind,src={},dst=/d {IMAGE}",
        single.display()
    );
    sh(host, &create, "echo start >> /d/log; exec sleep 999");
    let old = Project::new(
        host,
        "old",
        &file("", &[("gone", &bind(&gone)), ("reset", &bind(&reset))]),
    );
    old.expect(DEPLOY, 0, &[]);
    for folder in [&data, &files, &device, &single, &gone, &made, &reset] {
        await_starts(folder, 1);
    }
    old.expect("rm old", 0, &[]);
    let dir = old.dir;
    fs::remove_dir_all(&reset).unwrap();
    shoal(host, "service scale app_db=0", 0, &[]);

    host.crash();
    drop(disks);
    host.start();
    ok(host, &format!("run --rm -v app_data:/d {IMAGE} true"));
    shoal(host, "service scale -d app_db=1", 0, &[]);
    let release = format!("volume release {}/{}", name(host), reset.display());
    Project { host, dir }.expect(&format!("{DEPLOY} --detach"), 0, &[&release]);
    for service in [
        "app_db",
        "app_files",
        "app_device",
        "app_made",
        "single",
        "old_gone",
        "old_reset",
    ] {
        await_problem(host, &format!("{service}=data-missing"), true);
    }
    assert_eq!(
        [&data, &files, &device, &single, &gone, &made, &reset].map(|folder| starts(folder)),
        [0; 7]
    );
    shoal(host, &release, 0, &[]);
    await_starts(&reset, 1);
    assert_eq!(
        shoal(host, "volume where --format {{.State}} app_data", 0, &[]),
        "missing"
    );
    shoal(
        host,
        &format!("volume use {}/{}", name(host), files.display()),
        0,
        &[],
    );
    await_starts(&files, 1);

    host.crash();
    let _disks = [mount(&srv), mount(&volumes)];
    host.start();
    for folder in [&data, &device, &single, &gone, &made] {
        await_starts(folder, 2);
    }
    // The disk now covers the files that were accepted in its absence.
    await_problem(host, "app_files=data-missing", true);
    assert_eq!(starts(&files), 1);
    shoal(
        host,
        &format!("volume use {}/{}", name(host), files.display()),
        0,
        &[],
    );
    await_starts(&files, 2);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn links_renames_and_new_images_are_refused_before_a_write() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let registry = Registry::start(Guests::Everybody, |program| host.command(program));
    let newer = format!("{}/pg:18", registry.host);
    ok(host, &format!("create --name base {IMAGE} true"));
    host.docker_ok(&["commit", "--change", "VOLUME /d", "base", "pg:17"]);
    host.docker_ok(&["commit", "--change", "VOLUME /e", "base", &newer]);
    ok(host, &format!("push {newer}"));
    ok(host, &format!("rmi {newer}"));
    let (srv, link) = (host.dir().join("srv"), host.dir().join("link"));
    std::os::unix::fs::symlink(&srv, &link).unwrap();
    let services = file("", &[("db", "/d"), ("files", &format!("{}:/d", srv.display()))]);
    let app = Project::new(host, "app", &services.replace("IMAGE", "pg:17"));
    app.expect(DEPLOY, 0, &[]);
    await_starts(&srv, 1);

    let refusal = |line: String| host.docker_err(&words(&line));
    let second = format!(
        "service create -d --no-resolve-image --mount type=bind,src={},dst=/d {IMAGE}",
        link.display()
    );
    has(&refusal(second), "service app_files writes to");
    create_bound(host, "made", &srv);
    let second = format!("service create -d --no-resolve-image --mount src=made,dst=/d {IMAGE}");
    has(&refusal(second), "service app_files writes to");
    ok(host, "tag pg:17 pg:kept");
    host.docker_ok(&["commit", "--change", "VOLUME /f", "base", "pg:17"]);
    has(
        &refusal("service update -d --force app_db".into()),
        "moved its VOLUME from /d to /f",
    );
    ok(host, "tag pg:kept pg:17");
    for flag in ["--no-resolve-image", "--quiet"] {
        has(
            &refusal(format!("service update -d {flag} --image {newer} app_db")),
            "moved its VOLUME from /d to /e",
        );
    }
    assert!(!ok(host, "service inspect app_db").contains(&newer));

    let left = Project::new(host, "left", &file("old: , new: ", &[("db", "old:/d")]));
    left.expect(DEPLOY, 0, &[]);
    left.edit("compose.yaml", "old:/d", "new:/d");
    left.expect(&format!("{DEPLOY} --leave-data left_old:/d"), 0, &[]);
    shoal(
        host,
        "data ls --format {{.Name}}={{.Protection}}",
        0,
        &["left_old=unused"],
    );

    app.edit("compose.yaml", "  db:", "  pg:");
    let by_docker = format!(
        "stack deploy --detach --prune --resolve-image never -c {}/compose.yaml app",
        app.dir.display()
    );
    has(&refusal(by_docker), "shoal.volumes.leave=app_db.1.d-");
    app.expect("rm app", 0, &[]);
    app.expect(DEPLOY, 1, &["--leave-data app_db.1.d-"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn backups_continue_without_the_member_that_had_the_label() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    Project::new(
        host,
        "app",
        &file("data: ", &[("db", "data:/d"), ("web", "data:/d")]),
    )
    .expect(DEPLOY, 0, &[]);
    add_target(host, c.world.dir());
    shoal(
        host,
        "service update -d --label-add shoal.backup=store --label-add shoal.volumes.max-freeze=20s app_db",
        0,
        &[],
    );
    ok(host, "service rm app_db");
    shoal(host, "backup run app_web", 0, &[]);
    shoal(
        host,
        "service update -d --label-add shoal.backup=off app_web",
        0,
        &["from a removed service end"],
    );
    shoal(host, "backup run app_web", 1, &[]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn no_prune_removes_a_copy_that_other_data_has_displaced() {
    let mut c = Cluster::form(1, 1);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let create = format!(
        "service create -d --no-resolve-image --name db --constraint node.role==worker --stop-signal KILL \
         --mount src=data,dst=/d --mount src=given,dst=/e --mount src=live,dst=/f {IMAGE}"
    );
    sh(manager, &create, "echo start >> /d/log; exec sleep 999");
    let data = worker.data_root().join("volumes/data/_data");
    await_starts(&data, 1);
    eventually("the copy is recorded", LIMIT, || {
        (shoal(manager, "volume where --format {{.State}} data", 0, &[]) == "current").then_some(())
    });
    ok(manager, "service rm db");
    eventually("the task is removed", LIMIT, || {
        let tasks = ok(manager, &format!("node ps -q {}", name(worker)));
        (ok(worker, "ps -aq").is_empty() && tasks.is_empty()).then_some(())
    });
    ok(manager, "volume create data");
    shoal(manager, &format!("volume use {}/data", name(manager)), 0, &[]);
    shoal(manager, "volume release given", 0, &[]);
    let prune = |worker: &Host| {
        ok(worker, "volume prune -af");
        assert_eq!(ok(worker, "volume ls -q"), "data\ngiven");
    };
    prune(worker);

    // A lost node is often removed before it returns.
    c.hosts[1].kill();
    ok(&c.hosts[0], &format!("node rm --force host{}", c.hosts[1].number));
    for _ in 0..2 {
        c.hosts[1].start();
        eventually("the node has learned of its removal", LIMIT, || {
            (ok(&c.hosts[1], "info --format {{.Swarm.LocalNodeState}}") == "error").then_some(())
        });
        prune(&c.hosts[1]);
        c.hosts[1].stop();
    }
    c.hosts[1].start();
    ok(&c.hosts[1], "swarm leave --force");
    has(&ok(&c.hosts[1], "volume prune -af"), "given");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_of_dockers_stack_waits_for_its_host_folder() {
    let mut c = Cluster::form(1, 1);
    let (manager, worker) = (name(&c.hosts[0]), name(&c.hosts[1]));
    let folder = c.world.dir().join("srv");
    fs::create_dir(&folder).unwrap();
    let host = &c.hosts[0];
    ok(host, &format!("node update --availability pause {manager}"));
    Project::new(
        host,
        "app",
        &file("", &[("db", &format!("{}:/d", folder.display()))]),
    )
    .docker("stack deploy --detach --resolve-image never -c compose.yaml app");
    await_starts(&folder, 1);
    ok(host, &format!("node update --availability active {manager}"));
    let copies = || shoal(&c.hosts[0], "volume where", 0, &[]);
    eventually("the folder is recorded", LIMIT, || {
        copies().contains(&worker).then_some(())
    });

    c.hosts[1].crash();
    eventually("the replica waits", LIMIT, || {
        assert_eq!(starts(&folder), 1, "it has started on another node");
        let tasks = ok(&c.hosts[0], "service ps --no-trunc app_db");
        (tasks.contains(&format!("is on {worker}")) && tasks.contains("shoal.volumes.shared-paths"))
            .then_some(())
    });
    shoal(
        &c.hosts[0],
        &format!("volume rm {worker}/{}", folder.display()),
        1,
        &["is a host path"],
    );
    c.hosts[1].start();
    await_starts(&folder, 2);
    let nodes = ok(
        &c.hosts[0],
        "service ps -f desired-state=running --format {{.Node}} app_db",
    );
    assert_eq!(nodes.trim(), worker);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_of_dockers_stack_leaves_its_files_only_on_request() {
    let c = Cluster::form(1, 1);
    let host = &c.hosts[0];
    let (manager, worker) = (name(host), name(&c.hosts[1]));
    let files = |index: usize, volume: &str| {
        c.hosts[index]
            .data_root()
            .join(format!("volumes/app_{volume}/_data"))
    };
    let set = |node: &str, availability: &str| {
        ok(host, &format!("node update --availability {availability} {node}"))
    };
    set(&manager, "pause");
    let services = [("db", "data:/d"), ("cache", "cache:/d"), ("web", "unused:/other")];
    Project::new(host, "app", &file("data: , cache: , unused: ", &services))
        .docker("stack deploy --detach --resolve-image never -c compose.yaml app");
    await_starts(&files(1, "data"), 1);
    await_starts(&files(1, "cache"), 1);
    let await_task = |service: &str, text: &str| {
        let line = format!("service ps --no-trunc -f desired-state=running app_{service}");
        eventually(&format!("a task of {service} shows {text}"), LIMIT, || {
            ok(host, &line).contains(text).then_some(())
        });
    };
    await_task("web", "Running");
    set(&manager, "active");
    has(
        &shoal(host, &format!("node drain --dry-run {worker}"), 0, &[]),
        "waits",
    );
    set(&worker, "drain");
    await_task("db", "shoal.volumes.affinity=none");
    await_task("cache", "shoal.volumes.affinity=none");
    await_task("web", &manager);
    assert!(!files(0, "data").exists() && !files(0, "cache").exists());

    ok(
        host,
        "service update -d --label-add shoal.volumes.affinity=none app_cache",
    );
    await_starts(&files(0, "cache"), 1);
    shoal(host, &format!("service move app_db.1 {manager}"), 0, &[]);
    await_starts(&files(0, "data"), 2);
    await_problem(host, "app_db=data-left-behind", false);
    await_problem(host, "app_web=data-left-behind", false);

    // Without the label, the cache is like a service that an earlier release has moved.
    ok(
        host,
        "service update -d --label-rm shoal.volumes.affinity app_cache",
    );
    await_problem(host, "app_cache=data-left-behind", true);
    shoal(
        host,
        "data ls app",
        0,
        &[&format!("volume use {worker}/app_cache")],
    );
    shoal(host, &format!("volume release {worker}/app_cache"), 0, &[]);
    await_problem(host, "app_cache=data-left-behind", false);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn start_first_gives_a_stacks_files_no_second_server() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let text = file("data: ", &[("db", "data:/d")])
        .replace("monitor: 300ms", "monitor: 1s, order: start-first")
        .replace(
            "exec sleep 999",
            "while hostname >> /d/writers; do sleep 0.05; done",
        );
    Project::new(host, "app", &text)
        .docker("stack deploy --detach --resolve-image never -c compose.yaml app");
    let data = host.data_root().join("volumes/app_data/_data");
    await_starts(&data, 1);
    ok(host, "service update --force app_db");
    let text = fs::read_to_string(data.join("writers")).unwrap();
    let mut writers: Vec<&str> = text.lines().collect();
    writers.dedup();
    assert_eq!(writers.len(), 2, "{writers:?}");
}
