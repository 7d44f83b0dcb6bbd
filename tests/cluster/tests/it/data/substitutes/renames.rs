//! A service with data is renamed, and named back.

use super::*;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rename_back_keeps_a_label_that_was_added_meanwhile() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    let app = Project::new(host, "app", &file("data: ", &[("db", "data:/d")]));
    app.expect(DEPLOY, 0, &[]);
    shoal(host, "service scale app_db=0", 0, &[]);
    app.edit("compose.yaml", "  db:", "  pg:");
    app.expect(DEPLOY, 0, &[]);
    shoal(
        host,
        "service update -d --label-add shoal.backup=store app_pg",
        0,
        &[],
    );
    app.edit("compose.yaml", "  pg:", "  db:");
    for _ in 0..2 {
        app.expect(&format!("{DEPLOY} --prune"), 0, &[]);
        shoal(host, "service scale app_db=1", 0, &[]);
        has(&ok(host, "service inspect app_db"), r#""shoal.backup": "store""#);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_after_a_rename_back_takes_the_newest_snapshot() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    shoal(host, "backup target update --default store", 0, &[]);
    let app = Project::new(host, "app", &file("data: ", &[("db", "data:/d")]));
    for (service, next, text) in [("db", "pg", "older"), ("pg", "db", "newer")] {
        app.expect(&format!("{DEPLOY} --prune"), 0, &[]);
        shoal(host, &format!("service scale app_{service}=1"), 0, &[]);
        sh(
            host,
            &format!("exec app_{service}.1"),
            &format!("echo {text} >/d/f"),
        );
        shoal(host, "backup run app", 0, &[]);
        shoal(host, &format!("service scale app_{service}=0"), 0, &[]);
        app.edit("compose.yaml", &format!("  {service}:"), &format!("  {next}:"));
    }
    app.expect(&format!("{DEPLOY} --prune"), 0, &[]);
    shoal(host, "service scale app_db=1", 0, &[]);
    for name in ["app_db", "app"] {
        sh(host, "exec app_db.1", "echo damaged >/d/f");
        shoal(host, &format!("data restore {name}"), 0, &[]);
        assert_eq!(ok(host, "exec app_db.1 cat /d/f"), "newer");
    }
    shoal(host, "backup run app", 0, &[]);
    shoal(
        host,
        "data restore store/app_pg.1 --dry-run",
        0,
        &["has a newer backup", "store/app_db.1"],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_second_replica_or_a_double_rename_needs_confirmation() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let data = |name: &str| host.data_root().join(format!("volumes/{name}/_data"));
    let one = file("data: , other: ", &[("db", "data:/d")]);
    let app = Project::new(host, "app", &one);
    app.expect(DEPLOY, 0, &[]);
    await_starts(&data("app_data"), 1);
    app.edit("compose.yaml", "*quick,", "*quick, scale: 2,");
    app.expect(DEPLOY, 1, &["shoal.volumes.shared=replicas"]);
    assert_eq!(starts(&data("app_data")), 1);
    app.edit(
        "compose.yaml",
        "deploy: {",
        "deploy: {labels: {shoal.volumes.shared: replicas}, ",
    );
    app.expect(DEPLOY, 0, &[]);
    await_starts(&data("app_data"), 2);

    let plain = Project::new(host, "plain", &one);
    let by_docker = format!(
        "stack deploy --detach --prune --resolve-image never -c {}/compose.yaml plain",
        plain.dir.display()
    );
    ok(host, &by_docker);
    await_starts(&data("plain_data"), 1);
    let refusal = |line: &str| host.docker_err(&words(line));
    has(
        &refusal("service scale -d plain_db=2"),
        "shoal.volumes.shared=replicas",
    );
    plain.edit("compose.yaml", "  db:", "  pg:");
    plain.edit("compose.yaml", "data:/d", "other:/d");
    has(&refusal(&by_docker), "shoal.volumes.leave=plain_data:/d");
    plain.expect(DEPLOY, 1, &["--leave-data plain_data:/d"]);
}
