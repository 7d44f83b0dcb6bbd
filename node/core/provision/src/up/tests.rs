use super::addresses::{self, Probes};
use super::roles::{self, Step};
use super::*;
use crate::{Build, Destination, Facts, Format, Index};
use shoal_api_types::network::{IpamConfig, Network};
use shoal_api_types::swarm::Node;
use std::net::SocketAddrV4;

/// Hosts h1, h2 and so on, each with further lines of facts.
pub(super) fn survey(extra: &[&str]) -> Survey {
    let servers = (1..).zip(extra).map(|(n, extra)| Server {
        name: format!("h{n}"),
        facts: Facts::parse(
            &format!(
                "{extra}\nhostname h{n}\nidentity {n}\nsystem Linux\nkernel 6.1.0\narchitecture x86_64\nsystemd\n\
                 address eth0 192.0.2.{n}/24\naddress nat 10.0.2.15/24\naddress docker0 10.1.0.{n}/16\naddress eth1 10.9.0.{n}/24"
            ),
            0,
        ),
        ..Server::default()
    });
    Survey {
        servers: servers.collect(),
        nodes: Vec::new(),
    }
}

/// One letter for each host: manager, worker, in another cluster (x), or new (a dot).
pub(super) fn cluster(letters: &str) -> Survey {
    let mut survey = survey(&vec![""; letters.len()]);
    for (server, letter) in survey
        .servers
        .iter_mut()
        .zip(letters.chars())
        .filter(|(_, letter)| *letter != '.')
    {
        let swarm = &mut server.facts.info.get_or_insert_default().swarm;
        (swarm.node_id, swarm.local_node_state) = (server.name.clone(), "active".into());
        let mut node = Node {
            id: server.name.clone(),
            ..Node::default()
        };
        node.spec.role = if letter == 'm' { "manager" } else { "worker" }.into();
        node.status.state = "ready".into();
        survey.nodes.extend((letter != 'x').then_some(node));
    }
    survey
}

pub(super) fn errors(check: impl FnOnce(&mut Report)) -> String {
    let mut report = Report::default();
    check(&mut report);
    report.errors().join("\n")
}

#[test]
fn a_new_host_in_the_ingress_subnet_is_refused() {
    let mut ingress = Network {
        name: "mesh".into(),
        ingress: true,
        ..Network::default()
    };
    let pool = IpamConfig {
        subnet: "10.255.0.0/16".into(),
        ..IpamConfig::default()
    };
    ingress.ipam.config = vec![pool].into();
    let networks = [ingress];
    let candidates = ["10.255.0.1", "10.255.0.2", "10.0.0.3"].map(|ip| vec![ip.parse().unwrap()]);
    assert_eq!(
        errors(|report| addresses::check_ingress(&cluster("m.."), &candidates, &networks, report)),
        "h2: the nodes cannot reach its address 10.255.0.2, which is in the ingress network's subnet 10.255.0.0/16\n    \
         fix: shoal network update mesh --subnet auto"
    );
}

#[test]
fn a_present_or_future_bridge_that_hides_a_host_is_named() {
    let mut survey = survey(&["", ""]);
    survey.servers[1]
        .facts
        .addresses
        .retain(|own| own.interface != "docker0");
    for (address, expected) in [
        ("10.1.7.7", "h1: the subnet 10.1.0.0/16"),
        ("172.17.2.9", "h2: the subnet 172.17.0.0/16"),
    ] {
        let mut report = Report::default();
        addresses::check_bridges(&survey, &[vec![address.parse().unwrap()]], &mut report);
        let warnings = report.warnings();
        assert!(
            matches!(&warnings[..], [only] if only.contains(expected)),
            "{warnings:?}"
        );
    }
}

#[test]
fn managers_are_an_odd_number_also_after_an_interruption() {
    for (before, after) in [
        (".", "m"),
        ("..", "mw"),
        ("....", "mmmw"),
        ("mm..", "mmmw"),
        ("mw.", "mmm"),
        ("m.", "mw"),
        ("mww", "mww"),
        ("mmm.", "mmmw"),
        ("..........", "mmmmmwwwww"),
    ] {
        let steps = roles::steps(&cluster(before), None).unwrap();
        let letters: String = steps
            .iter()
            .map(|step| if step.is_manager() { 'm' } else { 'w' })
            .collect();
        assert_eq!(letters, after, "{before}");
        assert_eq!(steps[0] == Step::Create, before.starts_with('.'));
    }
    let mut partly_named = cluster("m.w");
    partly_named.servers.pop();
    assert_eq!(roles::steps(&partly_named, None).unwrap()[1], Step::JoinAsWorker);
    assert!(roles::steps(&partly_named, Some(3)).is_err());
    assert!(roles::steps(&cluster("mmm"), Some(1)).is_err());
}

#[test]
fn unfit_hosts_are_named_with_a_fix() {
    for (facts, expected) in [
        ("kernel 4.19.0", "too old"),
        ("architecture armv7l", "not supported"),
        ("hostname h1", "same host name as h1"),
        ("engine-id one", "same engine id as h1"),
        ("other-engine Docker is running", "never stops"),
        ("docker-swarm-state", "node of a swarm"),
        ("swarm-state", "state of a cluster"),
        ("time 7200", "120 minutes"),
    ] {
        let text = errors(|report| checks::hosts(&survey(&["engine-id one", facts]).servers, report));
        assert!(
            text.starts_with("h2: ") && text.contains(expected) && text.contains("fix: "),
            "{facts}: {text}"
        );
    }
    assert_eq!(
        errors(|report| checks::hosts(&survey(&["", "architecture aarch64"]).servers, report)),
        ""
    );
}

#[test]
fn a_stray_member_does_not_choose_the_cluster() {
    for (hosts, is_refused) in [
        ("m..", false),
        (".mmm", false),
        ("..m", true),
        (".m", true),
        ("mx.", true),
    ] {
        let text = errors(|report| checks::membership(&cluster(hosts), report));
        assert_eq!(text.contains("another cluster"), is_refused, "{hosts}");
    }
}

#[test]
fn versions_are_never_mixed() {
    let [old, new] = ["shoald 0.3.0, commit a", "shoald 0.4.0, commit b, API 1.57"].map(Build::parse);
    for (hosts, expected) in [
        ("..", "h1: it has Shoal 0.3.0"),
        ("m.", "h2: its package has Shoal 0.4.0"),
    ] {
        let mut servers = cluster(hosts).servers;
        servers[0].facts.installed = old.clone();
        assert!(
            errors(|report| checks::builds(&servers, &[None, new.clone()], report)).starts_with(expected)
        );
        assert_eq!(
            errors(|report| checks::builds(&servers, &[None, old.clone()], report)),
            ""
        );
    }
}

#[test]
fn a_private_address_is_used_if_it_is_unique_and_reached() {
    let survey = survey(&["", "firewall ufw"]);
    for (selector, dropped, address, error) in [
        (None, "none", "10.9.0.2", ""),
        (Some("eth0"), "none", "192.0.2.2", ""),
        (Some("192.0.2.0/24"), "none", "192.0.2.2", ""),
        (Some("nat"), "none", "0.0.0.0", "no IPv4 address in nat"),
        (None, "10.9.", "192.0.2.2", ""),
        (None, ":4790", "10.9.0.2", ""),
        (
            None,
            "10.9.0.2:4789",
            "10.9.0.2",
            "h2: 4789/udp at 10.9.0.2 cannot be reached from h1",
        ),
        (
            None,
            ".2:",
            "10.9.0.2",
            "open them to 10.9.0.1, 192.0.2.1 in your provider",
        ),
    ] {
        let text = errors(|report| {
            let candidates = addresses::candidates(&survey, selector, report);
            let targets = candidates
                .iter()
                .flatten()
                .flat_map(|ip| [2377, 4789, 4790].map(|port| SocketAddrV4::new(*ip, port)));
            let open = targets.filter(|target| !target.to_string().contains(dropped));
            let probes = Probes {
                senders: vec![0, 1],
                arrived: open.flat_map(|target| [(0, target), (1, target)]).collect(),
            };
            assert_eq!(
                addresses::choose(&survey, &candidates, &probes, report)[1].to_string(),
                address
            );
        });
        assert!(
            text.contains(error) && text.is_empty() == error.is_empty(),
            "{dropped}: {text}"
        );
    }
}

#[test]
fn a_host_gets_its_own_format_or_the_archive() {
    let files = [
        "shoal_1+a_amd64.deb",
        "shoal-1-1.x86_64.rpm",
        "shoal-1-linux-arm64.tar.gz",
        "shoal-client-1-linux-amd64.tar.gz",
    ];
    let sums = files.map(|file| format!("{:064}  {file}\n", 0)).concat();
    let index = Index::parse(&sums).unwrap();
    for (facts, expected) in [
        ("native-format deb", Some(files[0])),
        ("native-format rpm", Some(files[1])),
        ("native-format deb\narchitecture aarch64", Some(files[2])),
        ("installed-format deb\narchitecture aarch64", None),
        ("", None),
    ] {
        let package = index.package_for(&survey(&[facts]).servers[0].facts);
        assert_eq!(
            package.ok().map(|package| package.file).as_deref(),
            expected,
            "{facts}"
        );
    }
    shoal_tests_mutate::mutations(
        &[
            &sums,
            "time 1\naddress a 10.0.0.1/8\ninstalled shoald 1, commit a",
        ],
        2000,
        |bytes| {
            let text = String::from_utf8_lossy(bytes);
            Facts::parse(&text, 1);
            let index = Index::parse(&text).unwrap_or_default();
            let _ = index.package(&Format::ALL, "amd64");
            assert!(index.files().all(|file| !file.contains(['/', '\\', ' '])));
        },
    );
}

#[test]
fn a_destination_is_never_an_option_or_shell_code() {
    let valid = [
        "a",
        "root@a.example:2222",
        "me@corp@a",
        "root@[fd00::1]:22",
        "[::1]",
    ];
    for text in valid {
        assert_eq!(
            format!("ssh://{text}")
                .parse::<Destination>()
                .unwrap()
                .to_string(),
            text
        );
    }
    for text in [
        "", "-oX", "a@-b", "a;b", "$(a)@b", "a b", "a:0", "a:x", "@a", "a/b",
    ] {
        assert!(text.parse::<Destination>().is_err(), "{text}");
    }
    shoal_tests_mutate::mutations(&valid, 2000, |bytes| {
        if let Ok(destination) = String::from_utf8_lossy(bytes).parse::<Destination>() {
            assert_eq!(destination.url().parse(), Ok(destination));
        }
    });
}

#[test]
fn each_provider_gets_its_private_network_first() {
    for (addresses, expected) in [
        ("eth0 203.0.113.N/32,enp7s0 10.0.0.N/32", "10.0.0.2 203.0.113.2"),
        ("ens5 172.31.16.N/20", "172.31.16.2 203.0.113.2"),
        (
            "eth0 203.0.113.N/20,eth0 10.19.0.N/16,eth1 10.114.0.N/20",
            "10.114.0.2 203.0.113.2 10.19.0.2",
        ),
        (
            "eth0 203.0.113.N/24,tailscale0 100.64.0.N/32",
            "100.64.0.2 203.0.113.2",
        ),
        // Two providers have assigned the same private address.
        ("ens3 10.0.0.9/24", "203.0.113.2"),
    ] {
        let mut survey = survey(&["", ""]);
        for (n, server) in (1..).zip(&mut survey.servers) {
            let lines = format!(",{addresses}")
                .replace(',', "\naddress ")
                .replace('N', &n.to_string());
            server.facts = Facts::parse(&lines, 0);
            server.facts.dialed = vec![[203, 0, 113, n].into()];
            server.can_encrypt = true;
        }
        let found = addresses::candidates(&survey, None, &mut Report::default());
        assert_eq!(
            Vec::from_iter(found[1].iter().map(ToString::to_string)).join(" "),
            expected
        );
        let chosen = [found[0][0], found[1][0]];
        assert_eq!(
            addresses::is_encrypted(&survey, &chosen),
            expected.starts_with("203.")
        );
        for (index, encrypts) in [(0, expected.starts_with("203.")), (1, true)] {
            survey.servers[index].facts.has_wireguard = true;
            assert_eq!(addresses::is_encrypted(&survey, &chosen), encrypts);
        }
        survey.servers[1].can_encrypt = false;
        assert!(!addresses::is_encrypted(&survey, &chosen));
    }
}

#[test]
fn a_firewall_opens_to_exactly_the_other_nodes() {
    let ip = |n| std::net::Ipv4Addr::new(10, 9, 0, n);
    let survey = survey(&[
        "firewall ufw\nopen-to 10.9.0.2\nopen-to 10.9.0.9",
        "",
        "firewall firewalld\nopen-to 10.9.0.1\nopen-to 10.9.0.2",
    ]);
    let first = firewall::Change {
        added: vec![ip(3)],
        removed: vec![ip(9)],
        kept: vec![ip(2)],
    };
    assert_eq!(
        firewall::changes(&survey, &[1, 2, 3].map(ip), &mut Report::default()),
        [Some(first), None, None]
    );
}
