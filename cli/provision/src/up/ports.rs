//! Checks the ports between the hosts: the new ones listen, and all send.

use super::firewall;
use super::probe::{self, Order};
use crate::host::{Host, all};
use anyhow::Result;
use shoal_node_core_provision::up::addresses::{self, Probes};
use shoal_node_core_provision::up::{CONTROL_PORT, Server, Survey};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};

/// A link to the connection's shell in /proc, so that the listener ends with the connection.
const LIFELINE: &str = "/run/shoal-probe";
const REJOIN_LIFELINE: &str = "/run/shoal-rejoin";

const LISTEN: &str = r#"
ln -s "/proc/$$" "$1"
exec 9>"$1.log"
flock 9
{ "$2" swarm probe "$3" || echo "fix: stop the program that has the port, which 'ss -lntup' shows"; } </dev/null >&9 2>&9 &
until grep -qE '^(ready|fix: )' "$1.log"; do sleep 0.1; done
grep -qx ready "$1.log" || die "$(cat "$1.log")""#;

const STOP: &str = r#"
rm -f "$1"
flock "$1.log" sort -u "$1.log"
flock "$1.firewall" true
rm -f "$1.log" "$1.firewall""#;

/// Returns the listener's output once it has released the ports, and the firewall is as before. A command that lost its network may have left one running.
pub(super) async fn stop_listener(host: &Host) -> Result<String> {
    host.run(STOP, &[LIFELINE]).await
}

/// Opens a member's control port to these addresses until the connection ends.
pub(super) async fn admit_members(
    host: &Host,
    survey: &Survey,
    server: &Server,
    sources: &[Ipv4Addr],
) -> Result<()> {
    host.run(STOP, &[REJOIN_LIFELINE]).await?;
    firewall::admit_probes(host, survey, server, sources, REJOIN_LIFELINE).await
}

/// `programs` has each host's `shoal`, if it can probe.
pub(super) async fn check(
    hosts: &[Host],
    survey: &Survey,
    programs: &[Option<String>],
    candidates: &[Vec<Ipv4Addr>],
) -> Result<Probes> {
    let listener = |index: usize| {
        programs[index]
            .as_ref()
            .filter(|_| survey.servers[index].is_new())
    };
    if !(0..hosts.len()).any(|index| listener(index).is_some()) {
        return Ok(Probes::default());
    }
    let id = hex::encode(rand::random::<[u8; 8]>());
    let udp_ports = survey.udp_ports();
    let listen = serde_json::to_string(&Order::Listen {
        id: id.clone(),
        tcp: CONTROL_PORT,
        udp: udp_ports.into(),
        lifeline: LIFELINE.into(),
    })?;
    // Probes leave from the address that the routes prefer, which may be a floating IP.
    let public = survey
        .servers
        .iter()
        .flat_map(|server| &server.facts.addresses)
        .map(|address| address.net.addr());
    let sources = Vec::from_iter(BTreeSet::from_iter(
        public.filter(|ip| !ip.is_private()).chain(candidates.concat()),
    ));
    all(hosts, async |index, host| {
        if let Some(program) = listener(index) {
            host.report("checking its ports");
            host.run(LISTEN, &[LIFELINE, program, &listen]).await?;
        }
        firewall::admit_probes(host, survey, &survey.servers[index], &sources, LIFELINE).await
    })
    .await?;

    let managers: Vec<SocketAddrV4> = addresses::managers(survey).map(|(_, address)| address).collect();
    let accepted = all(hosts, async |sender, host| {
        let Some(program) = &programs[sender] else {
            return Ok(String::new());
        };
        let targets = |port: u16| -> Vec<SocketAddrV4> {
            let others = (0..hosts.len()).filter(|index| *index != sender && listener(*index).is_some());
            others
                .flat_map(|index| &candidates[index])
                .map(|ip| SocketAddrV4::new(*ip, port))
                .collect()
        };
        let mut tcp = targets(CONTROL_PORT);
        tcp.extend(managers.iter().filter(|_| listener(sender).is_some()));
        let order = Order::Send {
            id: id.clone(),
            sender,
            tcp,
            udp: udp_ports.map(targets).concat(),
        };
        host.run(
            r#""$1" swarm probe "$2""#,
            &[program, &serde_json::to_string(&order)?],
        )
        .await
    })
    .await?;
    let received = all(hosts, async |_, host| stop_listener(host).await).await?;

    let mut probes = Probes::default();
    for index in (0..hosts.len()).filter(|index| programs[*index].is_some()) {
        probes.senders.push(index);
        let [accepted, received] =
            [&accepted, &received].map(|texts| texts[index].lines().filter_map(probe::parse));
        probes
            .arrived
            .extend(accepted.filter(|(_, target)| managers.contains(target)));
        probes
            .arrived
            .extend(received.filter(|(_, target)| candidates[index].contains(target.ip())));
    }
    Ok(probes)
}
