//! The two hosts of `ed879c26`, with the revisions of the stack `site`, the versions of its data and its backup target.

use super::BUILD_ED879C26;
use super::commands::{await_exec, await_output, command, shoal, sorted_lines};
use super::sample::Sample;
use shoal_tests_harness::{Host, Tool};
use std::fs;

const MADE_IN: &str = "/var/tmp/rel5";
const READ_ROWS: &str = "cat /data/rows; stat -c %u /data/rows";

/// The earlier versions of `site_db`, newest first, with their rows.
const VERSIONS: [(&str, &str); 5] = [
    ("7c8c732e", "early late restored"),
    ("kept-1799523637", "early late replaced"),
    ("kept-1799523627", "early late replaced"),
    ("05190d93", "early late"),
    ("36dcf36d", "early"),
];

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_cluster_of_ed879c26_keeps_its_versions_and_revisions() {
    let mut sample = Sample::unpack_locked(BUILD_ED879C26).mount_at(MADE_IN);
    // The worker starts first, or the manager might replace its tasks.
    let [worker, manager] = [2, 1].map(|number| sample.start_node(number));
    await_exec(&manager, "site_db.1", READ_ROWS, "early late restored copied 70");
    await_exec(&manager, "site_cache.1", "cat /cache/f", "warm");
    check_stack(&sample, &manager);
    await_site(&sample, &worker, "second", "two");
    await_output(
        command(&manager, "data ls --format {{.Name}}:{{.Node}}:{{.Protection}}"),
        "gone_db.1:node1:unused site_cache.1:node2:disposable site_db.1:node2:protected \
         site_files.1:node2:protected site_media.1:node2:protected",
    );
    assert_eq!(
        shoal(
            &manager,
            "user ls --format {{.Name}}:{{.Role}}:{{.Stacks}}:{{.Ports}}"
        ),
        "ci:deployer:site:444"
    );

    shoal(&manager, "backup run");
    let listed = shoal(&manager, "data ls site_db --format {{.Kind}}:{{.ID}}");
    let (kinds, ids): (Vec<_>, Vec<_>) = listed.lines().filter_map(|line| line.split_once(':')).unzip();
    assert_eq!(
        sorted_lines(&kinds[..3].join("\n")),
        ["live", "snapshot", "standby"]
    );
    assert_eq!(ids[3..], VERSIONS.map(|(id, _)| id));
    let new = kinds.iter().position(|kind| *kind == "snapshot").unwrap();
    for (id, rows) in VERSIONS
        .into_iter()
        .chain([(ids[new], "early late restored copied")])
    {
        let read = shoal(
            &manager,
            &format!("data restore site_db /data/rows --version {id} -o -"),
        );
        assert_eq!(read.replace('\n', " "), rows, "{id}");
    }

    await_output(
        command(&manager, "stack history site --format {{.Revision}}:{{.Outcome}}"),
        "1:succeeded 2:succeeded 3:returned",
    );
    shoal(&manager, "stack rollback site --to 1");
    await_site(&sample, &manager, "first", "one");
    shoal(&manager, "data restore gone");
    await_exec(&manager, "gone_db.1", "cat /data/rows", "left");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_standby_of_ed879c26_is_promoted_without_its_owner() {
    let mut sample = Sample::unpack_locked(BUILD_ED879C26).mount_at(MADE_IN);
    let manager = sample.start_node(1);
    await_output(
        command(&manager, "node inspect -f {{.Status.State}} node1 node2"),
        "ready down",
    );
    shoal(&manager, "service promote -y site_db");
    await_exec(&manager, "site_db.1", READ_ROWS, "early late restored copied 70");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_backup_target_of_ed879c26_recovers_its_stack() {
    let mut sample = Sample::unpack(BUILD_ED879C26).mount_at(MADE_IN);
    fs::remove_dir_all(sample.path("srv")).unwrap();
    let mut host = sample.host_with_images("1/data");
    host.install(Tool::Restic);
    sample.start(&mut host);
    shoal(
        &host,
        &format!("backup recover --key-file recovery.key {MADE_IN}/target"),
    );
    shoal(&host, "backup restore --all");
    await_exec(&host, "site_db.1", READ_ROWS, "early late restored 70");
    check_stack(&sample, &host);
}

/// Checks the state that both the data roots and the target have.
fn check_stack(sample: &Sample, host: &Host) {
    await_exec(
        host,
        "site_files.1",
        "cat /uploads/seed /uploads/new",
        "seed uploaded",
    );
    await_exec(host, "site_media.1", "cat /media/a", "picture");
    await_site(sample, host, "second", "two");
    let request = |name: &str, path: &str, options: &str| {
        let resolve = format!("--cacert root.pem --resolve {name}:443:{}", host.address);
        sample.curl(
            host,
            &format!("{resolve} -o /dev/null {options} https://{name}{path}"),
        )
    };
    await_output(request("site.internal", "/admin", "-w %{http_code}"), "401");
    await_output(
        request("site.internal", "/admin", "-w %{http_code} -u ann:wrong"),
        "401",
    );
    // The server has no such page.
    await_output(
        request("site.internal", "/admin", "-w %{http_code} -u ann:secret"),
        "404",
    );
    await_output(
        request("www.site.internal", "/", "-w %{redirect_url}"),
        "https://site.internal/",
    );
}

fn await_site(sample: &Sample, host: &Host, page: &str, secret: &str) {
    for replica in ["site_web.1", "site_web.2"] {
        await_exec(host, replica, "cat /run/secrets/pw", secret);
    }
    sample.await_https(host, "site.internal", "root.pem", page);
}
