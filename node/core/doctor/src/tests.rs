use super::Observed::{Known, NeedsRoot};
use super::*;
use shoal_node_core_host::conditions::Space;

const UFW: &str = "Status: active\nDefault: deny (incoming)\n\n22/tcp  ALLOW IN  Anywhere\n";
const TRUSTED: &str = "trusted (active)\n  target: ACCEPT\n  interfaces: docker0\n  sources: ";

fn disk(free_bytes: u64, magic: u32) -> Observed<Disk> {
    let space = Space {
        path: "/d".into(),
        bytes: 1 << 40,
        free_bytes,
        ..Space::default()
    };
    Known(Disk { space, magic })
}

fn chain(table: &str, name: &str, rule: &str) -> Observed<String> {
    let hook = name.to_lowercase();
    Known(format!(
        "table {table} {{\n\tchain {name} {{\n\t\ttype filter hook {hook} priority filter; policy drop;\n\t\t{rule}\n\t}}\n}}\n"
    ))
}

/// The output of `iptables-save` with these rules in `INPUT`.
fn input(rules: &[&str]) -> Observed<String> {
    let rules = String::from_iter(rules.iter().map(|rule| format!("-A INPUT {rule}\n")));
    Known(format!(
        "*filter\n:INPUT ACCEPT [0:0]\n-A INPUT -i lo -j ACCEPT\n{rules}COMMIT\n"
    ))
}

const REJECT: &str = "-j REJECT --reject-with icmp-host-prohibited";
const OPEN: &str = "-p udp -m multiport --dports 2377,4789,4790 -j ACCEPT";

fn units(text: &str) -> Observed<Units> {
    Known(Units(text.replace(';', "\n")))
}

fn listener(program: Observed<String>) -> Listener {
    Listener {
        port: 4789,
        protocol: "udp",
        program,
    }
}

/// The findings other than `Ok` of a healthy node after `change`.
fn findings(change: Change) -> String {
    let loaded = "overlay bridge veth nf_tables nft_ct nft_nat nft_chain_nat nft_masq nft_fib_inet nft_numgen nft_fwd_netdev nft_reject_inet nf_conntrack_netlink wireguard ";
    let mut facts = Facts {
        kernel: Kernel {
            release: "5.10.0-9-amd64".into(),
            loaded: loaded.replace(' ', " 4096 0 - Live\n"),
            installed: Some(
                "kernel/drivers/net/vxlan/vxlan.ko.xz: kernel/net/ipv4/udp_tunnel.ko.xz\n".into(),
            ),
            cgroup_controllers: ["cpu", "cpuset", "pids", "memory"].map(String::from).into(),
            ..Kernel::default()
        },
        daemon: Daemon::Running(Running {
            in_cluster: true,
            has_peers: true,
            warnings: vec!["WARNING: No swap limit support".into()],
            ..Running::default()
        }),
        restic: Known("restic 0.18.0 compiled with go".into()),
        now: 1_800_000_000,
        clock: Known("NTPSynchronized=yes\n".into()),
        disk: disk(20 << 30, 0xef53),
        ..Facts::default()
    };
    change(&mut facts);
    let mut all = examine(&facts);
    all.retain(|finding| finding.status != Status::Ok);
    assert!(all.iter().all(|finding| !finding.fix.is_empty()));
    let lines: Vec<String> = all
        .iter()
        .map(|found| format!("{:?} {}", found.status, found.message))
        .collect();
    lines.join("\n")
}

type Change = fn(&mut Facts);

#[test]
fn healthy_hosts_have_no_findings() {
    #[rustfmt::skip]
    let hosts: &[Change] = &[
        |_| {},
        |f| (f.kernel.installed, f.kernel.config) = (None, Some("CONFIG_VXLAN=y\n".into())),
        |f| f.firewall.nftables = chain("ip filter", "FORWARD", ""),
        |f| f.firewall.nftables = chain("inet mine", "forward", "iifgroup 23130 accept"),
        |f| f.firewall.nftables = chain("inet mine", "input", "th dport { 2377, 4789-4790 } accept"),
        |f| f.firewall.ufw = Known(format!("{UFW}2377  ALLOW IN  10.0.0.0/24\n4789:4790/udp  ALLOW IN  10.0.0.0/24")),
        |f| f.firewall.ufw = Known(format!("{UFW}Anywhere  ALLOW IN  10.0.0.0/24")),
        |f| f.firewall.firewalld = Known(format!("{TRUSTED}10.0.0.0/24")),
        |f| f.firewall.iptables = Known("-A DOCKER ! -i docker0 -o docker0 -j DROP".into()),
        |f| (f.docker.is_switched, f.units) = (true, units("Id=docker.service;UnitFileState=enabled;RequiredBy=app.service")),
        |f| f.units = units("Id=docker.service;LoadState=masked;WantedBy=app.service;;Id=docker.socket;RequiredBy=docker.service"),
        |f| f.listeners.push(listener(Observed::Absent)),
        |f| f.firewall.iptables = input(&[OPEN, REJECT]),
        |f| f.firewall.iptables = input(&["-s 10.0.0.0/24 -j ACCEPT", REJECT]),
        |f| f.firewall.iptables = input(&["-s 192.0.2.1/32 -j DROP"]),
    ];
    for (index, host) in hosts.iter().enumerate() {
        assert_eq!(findings(*host), "", "host {index}");
    }
}

#[test]
fn each_fault_is_found_with_a_fix() {
    #[rustfmt::skip]
    let faults: &[(Change, &str)] = &[
        (|f| f.kernel.release = "5.4.0".into(), "Error Linux 5.4.0"),
        (|f| f.kernel.installed = Some("a.ko: net/vxlan.ko".into()), "are missing: vxlan"),
        (|f| f.kernel.modprobe = "install vxlan /bin/false".into(), "are disabled: vxlan"),
        (|f| f.kernel.loaded = f.kernel.loaded.replace("wireguard", "tun"), "Note the kernel has no WireGuard"),
        (|f| (f.firewall.ufw, f.listeners) = (Known(format!("{UFW}2377,4789  ALLOW IN  Anywhere")), vec![Listener { port: 4790, ..listener(Observed::Absent) }]), "Warning ufw has no rule that opens 4790/udp"),
        (|f| f.kernel.installed = None, "Skipped kernel modules"),
        (|f| f.kernel.cgroup_controllers.truncate(3), "Warning the memory controller"),
        (|f| f.kernel.cgroup_controllers.clear(), "Error /sys/fs/cgroup"),
        (|f| f.firewall.nftables = chain("inet mine", "forward", ""), "Warning the nftables chain inet mine forward"),
        (|f| f.firewall.nftables = chain("inet mine", "input", ""), "opens 2377/tcp"),
        (|f| f.firewall.iptables = input(&[REJECT, OPEN]), "Warning the iptables chain INPUT has no rule that opens 2377/tcp, 4789/udp"),
        (|f| f.firewall.nftables = Known(chain("inet mine", "input", "counter packets 0 bytes 0 reject").known().unwrap().replace("drop", "accept")), "opens 2377/tcp"),
        (|f| f.firewall.nftables = NeedsRoot, "Skipped could not check the nftables rules: that needs root"),
        (|f| f.firewall.ufw = Known(format!("{UFW}2377,4789/tcp  ALLOW IN  Anywhere")), "Warning ufw has no rule that opens 4789/udp"),
        (|f| (f.firewall.ufw, f.daemon) = (Known(UFW.into()), Daemon::Running(Running::default())), "Note ufw"),
        (|f| f.firewall.firewalld = Known(TRUSTED.into()), "Warning firewalld"),
        (|f| f.firewall.iptables = Known("-A DOCKER -p tcp --dport 80 -j DNAT".into()), "Docker's containers: 80"),
        (|f| f.docker.pid = Some(7), "Note dockerd"),
        (|f| (f.docker.pid, f.daemon) = (Some(7), Daemon::Foreign), "Warning dockerd"),
        (|f| f.units = units("Id=docker.socket;UnitFileState=enabled"), "Warning docker.socket"),
        (|f| f.units = units("RequiredBy=app.service;Id=docker.service"), "fail without it: app.service"),
        (|f| f.docker.data = Known(vec!["/var/lib/docker/volumes".into()]), "Warning Docker's old data"),
        (|f| f.docker.data = NeedsRoot, "Skipped could not check /var/lib/docker"),
        (|f| f.listeners.push(listener(Known("vpn".into()))), "Warning vpn has port 4789/udp"),
        (|f| f.now = 0, "Error the clock"),
        (|f| f.clock = Known("NTPSynchronized=no".into()), "Warning the clock"),
        (|f| f.disk = disk(1 << 20, 0xef53), "Error the file system of /d is full"),
        (|f| f.disk = disk(1 << 30, 0xef53), "only 1024 MiB"),
        (|f| f.disk = disk(1 << 39, 0x6969), "Error /d is on NFS"),
        (|f| (f.daemon, f.units) = (Daemon::Stopped, units("Id=shoald.service;Result=exit-code")), "Error shoald.service"),
    ];
    for (change, expected) in faults {
        let found = findings(*change);
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn a_closed_port_of_the_proxy_is_a_finding_of_the_firewall() {
    let warning = "WARNING: the host's firewall closes the ingress's 80/tcp to visitors; fix: open it";
    let running = Running {
        warnings: vec![warning.into()],
        ..Running::default()
    };
    let mut found = examine(&Facts {
        daemon: Daemon::Running(running),
        ..Facts::default()
    });
    found.retain(|finding| finding.check == "firewall" || finding.message.contains("80/tcp"));
    assert!(
        found.len() == 1 && found[0].message.contains("80/tcp"),
        "{found:?}"
    );
}

#[test]
fn a_user_is_warned_only_about_a_daemon_of_their_own() {
    fn user(is_rootless: bool) -> Option<User> {
        Some(User {
            name: "ann".into(),
            is_rootless,
            problems: vec![shoal_node_core_rootless::Problem {
                cause: "no pasta".into(),
                fix: "install it".into(),
            }],
            manager: Some(UserManager {
                lingers: false,
                controllers: Some("memory pids\n".into()),
                stop_timeout: "5s\n".into(),
            }),
            ..User::default()
        })
    }
    assert_eq!(
        findings(|f| f.user = user(false)),
        "Note for `shoal rootless install`: no pasta"
    );
    let found = findings(|f| (f.user, f.daemon) = (user(true), Daemon::Stopped));
    for text in [
        "Error no pasta",
        "too old",
        "last logout",
        "you: cpu\n",
        "after 5 s",
    ] {
        assert!(found.contains(text), "no {text:?} in {found}");
    }
}

#[test]
fn an_old_or_missing_restic_is_a_note() {
    assert_eq!(
        findings(|f| f.restic = Known("restic 0.14.0".into())),
        "Note backups cannot run here: restic 0.14.0 is too old"
    );
    assert!(findings(|f| f.restic = Observed::Absent).ends_with("restic is not installed"));
}
