//! `shoal swarm upgrade`.

use super::servers::{Servers, TIMEOUT};
use crate::mixed_builds::{earlier, earlier_is_before_0_4};
use shoal_tests_harness::{Provider, binary, busybox_tar, eventually};

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_broken_package_stops_at_one_manager_and_a_good_one_repairs_it() {
    let servers = Servers::new(3);
    servers.release("good", env!("CARGO_PKG_VERSION"), "");
    servers.release("older", "0.1.0", "");
    servers.release("unusable", "99.0.0", "exit 1");
    servers.release("broken", "99.0.0", r#"[ "$1" != -H ] || exit 1"#);
    servers.shoal("swarm up --from good host1 admin@host2 host3");
    servers.on(1, "shoal swarm update --autolock --dispatcher-heartbeat 10s");
    let upgrade = |from: &str| format!("--context swarm swarm upgrade --from {from}");
    let on_all = |script: &str| [1, 2, 3].map(|number| servers.on(number, script));
    let installs = || {
        let mut counts = on_all("wc -l </run/test/installs");
        counts.sort();
        counts.join(" ")
    };

    servers.refuses(&upgrade("older"), &["a downgrade is not supported"]);
    servers.refuses(&upgrade("unusable"), &["no node was changed"]);
    assert_eq!(installs(), "1 1 1");

    on_all("touch /run/test/hold");
    let mut first = servers
        .command(binary("shoal"), &upgrade("broken"))
        .spawn()
        .unwrap();
    eventually("the installer runs", TIMEOUT, || {
        (installs() == "1 1 2").then_some(())
    });
    first.kill().unwrap();
    first.wait().unwrap();
    on_all("rm /run/test/hold");
    servers.refuses(&upgrade("broken"), &["The upgrade stopped", "that repairs"]);
    assert_eq!(installs(), "1 1 3");

    let output = servers.shoal(&upgrade("good"));
    assert!(
        output.contains("unlocking") && output.contains("Upgraded 1 of 3"),
        "{output}"
    );
    assert_eq!(installs(), "1 1 4");
    let on_laptop = |line: &str| shoal_tests_harness::run_ok(&mut servers.command("find", line));
    assert_eq!(on_laptop(".shoal/backups -type f -not -name backup.key"), "");
    let keys = on_laptop(".shoal/backups -name backup.key").lines().count();
    let backups = on_all("find /var/lib/shoal-upgrade-backups -name '*.backup' -perm 600 -size +0 | wc -l");
    assert_eq!((keys, backups), (3, ["3"; 3].map(String::from)));
    assert!(
        !servers
            .on(1, "shoal info -f '{{json .Swarm}}'")
            .contains("shoal-upgrade")
    );
    assert!(servers.shoal(&upgrade("good")).contains("Nothing to upgrade"));
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_go_back_until_a_newer_feature_is_used() {
    // 0.4.0 needs an MTU of 1500.
    let servers = Servers::at(Provider::Lan, 2);
    let is_too_old = earlier_is_before_0_4();
    servers.release_of(
        &earlier().unwrap(),
        "earlier",
        if is_too_old { "0.3.0" } else { "0.4.0" },
        "",
    );
    servers.release("this", env!("CARGO_PKG_VERSION"), "");
    let upgrade = |from: &str| {
        assert!(
            servers
                .shoal(&format!("swarm upgrade --from {from}"))
                .contains("Upgraded 2 of 2")
        )
    };
    servers.shoal("swarm up --from earlier host1 host2");
    let versions = || servers.on(1, "shoal node ls --format {{.EngineVersion}}");
    let original = versions();
    upgrade("this");
    if is_too_old {
        return servers.refuses("swarm upgrade --from earlier", &["a downgrade is not supported"]);
    }

    // The earlier release must take over what this build has created.
    servers.hosts[0].docker_ok(&["import", &busybox_tar().display().to_string(), "busybox"]);
    servers.shoal("network create -d overlay net");
    servers.shoal("service create --name web --mode global --network net --mount src=data,dst=/data --stop-signal KILL busybox httpd -f -h /etc");
    let processes =
        || [1, 2].map(|number| servers.on(number, "shoal inspect -f {{.State.Pid}} $(shoal ps -aq)"));
    let before = processes();
    upgrade("earlier");
    assert_eq!((versions(), processes()), (original, before));
    servers.shoal("service update --force --update-monitor 1s web");
    servers.on(
        1,
        "for n in 1 2 3 4; do shoal exec $(shoal ps -q) timeout 20 wget -qO- http://web/hostname; done",
    );

    upgrade("this");
    servers.shoal("swarm update --encrypt");
    servers.refuses(
        "swarm upgrade --dry-run --from earlier",
        &["could not go back", "encrypt"],
    );
}
