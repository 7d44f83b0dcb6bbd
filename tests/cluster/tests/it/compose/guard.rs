//! No client gives a stack's service other data, or its data a second server, without a confirmation.

use super::{DEPLOY, Project, check_output};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, run, run_ok};
use std::fs;

const FILE: &str = r#"
version: "3.8"
services:
  db:
    image: IMAGE
    command: sleep 999
    stop_signal: SIGKILL
    volumes: [MOUNTS]
    deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}
volumes: {one: , two: }
"#;
const DOCKER_DEPLOY: &str = "stack deploy --detach --resolve-image never -c compose.yaml";

fn project<'a>(host: &'a Host, name: &str, mounts: &str) -> Project<'a> {
    Project::new(host, name, &FILE.replace("MOUNTS", mounts))
}

impl Project<'_> {
    #[track_caller]
    fn docker_refuses(&self, line: &str, phrases: &[&str]) {
        check_output(
            line,
            run(&mut self.inside(self.host.docker_command(&[]), line)),
            1,
            phrases,
        );
    }

    fn in_db(&self, script: &str) -> String {
        let task = format!("{}_db.1", self.dir.file_name().unwrap().display());
        self.host.docker_ok(&["exec", &task, "sh", "-c", script])
    }

    fn put(&self, name: &str, text: &str) {
        fs::create_dir_all(self.dir.join(name).parent().unwrap()).unwrap();
        fs::write(self.dir.join(name), text).unwrap();
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn data_is_guarded_against_every_client() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    std::thread::scope(|scope| {
        scope.spawn(|| staging_stays_off_production(host));
        scope.spawn(|| compose_starts_no_second_database(host));
        scope.spawn(|| docker_does_not_replace_a_project_folder(host));
        scope.spawn(|| a_renamed_volume_needs_confirmation(host));
        scope.spawn(|| a_moved_image_volume_needs_confirmation(host));
        scope.spawn(|| ignored_files_are_sent_once(host));
        scope.spawn(|| a_skipped_file_needs_confirmation(host));
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn files_inside_a_kept_volume_are_guarded() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    host.docker_ok(&["create", "--name", "base", IMAGE, "true"]);
    host.docker_ok(&["commit", "--change", "VOLUME /html", "base", "blog:1"]);
    let mount = format!("'{}/srv/db:/var/lib/postgresql/data'", host.dir().display());
    let p = project(host, "inner", &mount);
    p.edit("compose.yaml", IMAGE, "blog:1");
    p.expect(DEPLOY, 0, &[]);
    p.in_db("mkdir /html/up; echo 1 > /html/up/photo; echo 17 > /var/lib/postgresql/data/PG_VERSION");

    p.edit("compose.yaml", "volumes: [", "volumes: ['one:/html/up', ");
    p.expect(DEPLOY, 1, &["--leave-data inner_db.1.html-", "/up:/html/up,"]);
    p.edit("compose.yaml", "one:/html/up", "one:/html/new/cache");
    p.expect(DEPLOY, 0, &[]);

    let variable = "    environment: {PGDATA: /var/lib/postgresql/data/sub}\n    command:";
    p.edit("compose.yaml", "    command:", variable);
    p.expect(
        DEPLOY,
        1,
        &["PGDATA would no longer point to", "nothing was changed"],
    );
    p.in_db("cd /var/lib/postgresql/data; mkdir sub; mv PG_VERSION sub");
    p.expect(DEPLOY, 0, &[]);

    p.expect("rm inner", 0, &[]);
    p.edit("compose.yaml", "data/sub", "data/other");
    p.edit(
        "compose.yaml",
        "one:/html/new/cache",
        "one:/html/new/cache', 'two:/html/up",
    );
    let refusals = ["PGDATA would no longer point to", "/up:/html/up,"];
    p.expect(DEPLOY, 1, &refusals);
    p.edit("compose.yaml", ", 'two:/html/up'", "");
    p.edit("compose.yaml", "data/other", "data/sub");
    p.expect(DEPLOY, 0, &[]);
    assert_eq!(p.in_db("cat /html/up/photo $PGDATA/PG_VERSION"), "1\n17");
}

fn staging_stays_off_production(host: &Host) {
    let p = project(host, "prod", &format!("'{}/srv/db:/d'", host.dir().display()));
    p.expect(DEPLOY, 0, &[]);
    p.in_db("echo 1 > /d/rows");
    let refusal = ["service prod_db writes to host path", "shoal.volumes.shared=true"];
    p.expect(&format!("{DEPLOY} staging"), 1, &refusal);
    p.docker_refuses(&format!("{DOCKER_DEPLOY} staging"), &refusal);
    p.docker("service update -d --label-add shoal.volumes.shared=true prod_db");
    p.expect(&format!("{DEPLOY} staging"), 0, &[]);
    assert!(p.restarted_by(|| p.expect(DEPLOY, 0, &[])).is_empty());
    p.shoal("status", 1, &["staging_db and prod_db both write to"]);
}

fn compose_starts_no_second_database(host: &Host) {
    let p = project(host, "twice", "'one:/d'");
    p.expect(DEPLOY, 0, &[]);
    p.in_db("echo 1 > /d/rows");
    p.edit(
        "compose.yaml",
        "    command:",
        "    network_mode: none\n    command:",
    );
    p.docker_refuses("compose up -d", &["Compose's copy of service twice_db"]);
    assert_eq!(p.docker("compose run --rm -T db cat /d/rows"), "1");
    p.docker(&format!(
        "run --rm --network none -v twice_one:/d {IMAGE} tar -cf /dev/null /d"
    ));

    p.expect("stop", 0, &[]);
    p.docker("compose up -d");
    p.expect("start", 0, &[]);
    p.shoal("status", 1, &["Compose's copy of service twice_db"]);
}

fn docker_does_not_replace_a_project_folder(host: &Host) {
    let p = project(host, "blog", "'./data:/d', './a:/conf'");
    ["data/.keep", "a/x", "b/x"]
        .iter()
        .for_each(|name| p.put(name, name));
    p.expect(DEPLOY, 0, &[]);
    p.in_db("echo 1 > /d/rows");
    p.docker_refuses(
        &format!("{DOCKER_DEPLOY} blog"),
        &["shoal.volumes.leave=blog_bind.data/files:/d"],
    );
    // No task has written to this folder.
    p.edit("compose.yaml", "./a:", "./b:");
    p.expect(DEPLOY, 0, &[]);
    assert_eq!(p.in_db("cat /d/rows /conf/x"), "1\nb/x");
}

fn a_renamed_volume_needs_confirmation(host: &Host) {
    let p = project(host, "shop", "'one:/d'");
    p.expect(DEPLOY, 0, &[]);
    p.in_db("echo 1 > /d/rows");
    p.edit("compose.yaml", "one:/d", "two:/d");
    p.expect(DEPLOY, 1, &["--leave-data shop_one:/d", "nothing was changed"]);
    p.docker_refuses(
        "service update -d --mount-rm /d shop_db",
        &["would lose its mount"],
    );
    p.expect(&format!("{DEPLOY} --leave-data shop_one:/d"), 0, &[]);
    p.expect(DEPLOY, 0, &["is up to date"]);
    p.in_db("echo 2 >> /d/rows");
    p.expect("rollback", 1, &["--leave-data shop_two:/d"]);
    p.expect(
        "rollback --leave-data shop_two:/d",
        0,
        &["volume shop_one: on host1"],
    );
    assert_eq!(p.in_db("cat /d/rows"), "1");
    p.docker_refuses("service rollback -d shop_db", &["--leave-data shop_one:/d"]);
    p.shoal("service rollback -q --leave-data shop_one:/d shop_db", 0, &[]);
    assert_eq!(p.in_db("cat /d/rows"), "2");
    p.expect("rm shop", 0, &[]);
    p.edit("compose.yaml", "two:/d", "one:/d");
    p.expect(DEPLOY, 1, &["--leave-data shop_two:/d"]);
}

fn a_moved_image_volume_needs_confirmation(host: &Host) {
    host.docker_ok(&["create", "--name", "base", IMAGE, "true"]);
    host.docker_ok(&["commit", "--change", "VOLUME /pg/data", "base", "pg:17"]);
    host.docker_ok(&["commit", "--change", "VOLUME /pg", "base", "pg:18"]);
    let p = project(host, "major", "'one:/pg/data'");
    p.edit("compose.yaml", IMAGE, "pg:17");
    p.expect(DEPLOY, 0, &[]);
    p.in_db("echo 1 > /pg/data/rows");
    p.edit("compose.yaml", "pg:17", "pg:18");
    let refusal = [
        "moved its VOLUME from /pg/data to /pg",
        "--leave-data VOLUME:/pg/data",
        "nothing was changed",
    ];
    assert!(p.restarted_by(|| p.expect(DEPLOY, 1, &refusal)).is_empty());
    let confirmed = || p.expect(&format!("{DEPLOY} --leave-data VOLUME:/pg/data"), 0, &[]);
    assert_eq!(p.restarted_by(confirmed), ["major_db"]);
}

fn ignored_files_are_sent_once(host: &Host) {
    let p = project(host, "local", "'./site:/site', './db:/db'");
    p.put(".gitignore", "/db\nuploads/\n*.local\n");
    ["site/page", "site/settings.local"]
        .iter()
        .for_each(|name| p.put(name, "1"));
    run_ok(&mut p.inside(host.command("git"), "init -q"));
    p.expect(DEPLOY, 0, &[]);
    ["site/uploads/test", "site/settings.local", "db/rows"]
        .iter()
        .for_each(|name| p.put(name, "2"));
    p.expect(DEPLOY, 0, &["is up to date", "--send-ignored"]);
    p.put("site/page", "2");
    p.expect(DEPLOY, 0, &["--send-ignored"]);
    assert_eq!(
        p.in_db("grep -r . /site /db | sort"),
        "/site/page:2\n/site/settings.local:1"
    );
    p.expect(&format!("{DEPLOY} --send-ignored"), 0, &[]);
    assert_eq!(
        p.in_db("cat /site/uploads/test /site/settings.local /db/rows"),
        "222"
    );
    p.expect(DEPLOY, 0, &["is up to date"]);
}

fn a_skipped_file_needs_confirmation(host: &Host) {
    let p = project(host, "edited", "'./etc:/c'");
    p.put("etc/site.conf", "1");
    p.expect(DEPLOY, 0, &[]);
    p.in_db("echo task > /c/site.conf");
    p.put("etc/site.conf", "2");
    p.expect(
        DEPLOY,
        1,
        &["site.conf", "--skip-conflicting-files", "nothing was changed"],
    );
    p.expect("diff --exit-code", 2, &[]);
    p.shoal("cp etc/site.conf edited_db.1:/c/site.conf", 0, &[]);
    p.expect(DEPLOY, 0, &[]);
    assert_eq!(p.in_db("cat /c/site.conf"), "2");
}
