//! `shoal doctor` on a host's own network. Its other findings depend on the machine that runs the test.

use serde_json::Value;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, run, run_ok};
use std::net::TcpListener;

/// The report as lines of `CHECK STATUS MESSAGE`, and whether it has neither a warning nor an error.
fn doctor(host: &Host) -> (String, bool) {
    let output = run(&mut host.shoal_command(&["doctor", "--strict", "--format", "json"]));
    let line = |text: &str| {
        let finding: Value = serde_json::from_str(text).expect(text);
        assert_eq!(finding["Fix"] == "", finding["Status"] == "ok", "{text}");
        ["Check", "Status", "Message"]
            .map(|key| finding[key].as_str().expect(key))
            .join(" ")
            + "\n"
    };
    (
        String::from_utf8_lossy(&output.stdout)
            .lines()
            .map(line)
            .collect(),
        output.status.success(),
    )
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn faults_are_found_without_a_daemon_and_none_invented() {
    let mut c = Cluster::form(1, 0);
    let (report, _) = doctor(&c.hosts[0]);
    assert!(
        report.contains("kernel ok") && report.contains("ports ok"),
        "{report}"
    );
    for alarm in [
        "modules error",
        "cgroups error",
        "firewall warning",
        "daemon error",
        "daemon note",
    ] {
        assert!(!report.contains(alarm), "{report}");
    }

    let bare = c.world.host();
    let nft = |line: &str| run_ok(bare.command("nft").arg(line));
    nft(
        "add table inet mine; add chain inet mine forward { type filter hook forward priority 0; policy drop; }",
    );
    nft("add chain inet mine output { type filter hook output priority 0; policy drop; oif lo accept; }");
    let _taken = bare
        .within(|| TcpListener::bind("0.0.0.0:2377"))
        .expect("a free port");
    let rules = nft("list ruleset");
    let (report, passed) = doctor(&bare);
    for finding in [
        "firewall warning the nftables chain inet mine forward",
        "firewall warning the nftables chain inet mine output",
        "has port 2377/tcp, which",
    ] {
        assert!(!passed && report.contains(finding), "{report}");
    }
    assert_eq!(nft("list ruleset"), rules);
    nft(
        "add rule inet mine forward iifgroup 0x5a5a accept; add rule inet mine forward oifgroup 0x5a5a accept",
    );
    nft("insert rule inet mine output oifgroup 0x5a5a accept");
    let (report, _) = doctor(&bare);
    assert!(!report.contains("firewall warning"), "{report}");
}
