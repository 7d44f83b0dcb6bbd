//! `shoal swarm upgrade`.

use super::servers::{Servers, TIMEOUT};
use shoal_tests_harness::{binary, eventually};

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
    assert!(
        !servers
            .on(1, "shoal info -f '{{json .Swarm}}'")
            .contains("shoal-upgrade")
    );
    assert!(servers.shoal(&upgrade("good")).contains("Nothing to upgrade"));
}
