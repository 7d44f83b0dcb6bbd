//! The column PORTS of containers, services and tasks. Under the name `docker`, consecutive ports become ranges.

use crate::json::JsonExt;
use crate::stand_in::is_docker;
use serde_json::Value as Json;

fn number(port: &Json, key: &str) -> u64 {
    port[key].as_u64().unwrap_or(0)
}

/// `80` or `80-82`, of ports in ascending order.
fn range(ports: &[&Json], key: &str) -> String {
    let [first, last] = [ports.first(), ports.last()].map(|port| port.map_or(0, |port| number(port, key)));
    if first == last {
        first.to_string()
    } else {
        format!("{first}-{last}")
    }
}

pub fn of_container(ports: &Json) -> String {
    if is_docker() {
        return container_ranges(ports);
    }
    let mut shown: Vec<String> = ports.items().map(|port| container_range(&[port])).collect();
    shown.sort();
    shown.join(", ")
}

fn container_ranges(ports: &Json) -> String {
    let private = |port: &Json| number(port, "PrivatePort");
    let mut ports: Vec<&Json> = ports.items().collect();
    ports.sort_by_key(|&port| {
        (
            private(port),
            port["IP"].text(),
            number(port, "PublicPort"),
            port["Type"].text(),
        )
    });
    // Docker's order: ranges that a gap ended, the last range of each address, then ports with another number on the host.
    let [mut ended, mut open, mut mapped]: [Vec<Vec<&Json>>; 3] = Default::default();
    for port in ports {
        if !port["IP"].text().is_empty() && number(port, "PublicPort") != private(port) {
            mapped.push(vec![port]);
            continue;
        }
        match open
            .iter_mut()
            .find(|run| run[0]["IP"] == port["IP"] && run[0]["Type"] == port["Type"])
        {
            Some(run) if private(run[0]) + run.len() as u64 == private(port) => run.push(port),
            Some(run) => ended.push(std::mem::replace(run, vec![port])),
            None => open.push(vec![port]),
        }
    }
    let shown: Vec<String> = [ended, open, mapped]
        .iter()
        .flatten()
        .map(|run| container_range(run))
        .collect();
    shown.join(", ")
}

fn container_range(run: &[&Json]) -> String {
    let private = format!(
        "{}/{}",
        range(run, "PrivatePort"),
        run[0]["Type"].as_str().unwrap_or("tcp")
    );
    match run[0]["IP"].as_str().unwrap_or("0.0.0.0") {
        _ if run[0]["PublicPort"].is_null() => private,
        ip if ip.contains(':') => format!("[{ip}]:{}->{private}", range(run, "PublicPort")),
        ip => format!("{ip}:{}->{private}", range(run, "PublicPort")),
    }
}

pub fn of_service(ports: &Json) -> String {
    let ports = ports.items().filter(|port| port["PublishMode"] != "host");
    if is_docker() {
        service_ranges(ports.collect())
    } else {
        of_task(ports)
    }
}

pub fn of_task<'a>(ports: impl Iterator<Item = &'a Json>) -> String {
    ports
        .map(|port| service_range(&[port]))
        .collect::<Vec<_>>()
        .join(",")
}

fn service_ranges(mut ports: Vec<&Json>) -> String {
    ports.sort_by_key(|&port| (port["Protocol"].text(), number(port, "PublishedPort")));
    let runs = ports.chunk_by(|a, b| {
        let step = |key| number(b, key).checked_sub(number(a, key));
        a["Protocol"] == b["Protocol"]
            && step("PublishedPort") == Some(1)
            && matches!(step("TargetPort"), Some(0 | 1))
    });
    runs.map(service_range).collect::<Vec<_>>().join(", ")
}

fn service_range(run: &[&Json]) -> String {
    let protocol = run[0]["Protocol"].as_str().unwrap_or("tcp");
    format!(
        "*:{}->{}/{protocol}",
        range(run, "PublishedPort"),
        range(run, "TargetPort")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn consecutive_ports_become_ranges() {
        let pairs = [(81, 81), (80, 80), (90, 90), (2222, 22)];
        let ports =
            pairs.map(|(public, private)| json!({"IP": "::", "PublicPort": public, "PrivatePort": private}));
        assert_eq!(
            container_ranges(&json!(ports)),
            "[::]:80-81->80-81/tcp, [::]:90->90/tcp, [::]:2222->22/tcp"
        );
        let ports = pairs.map(|(public, target)| json!({"PublishedPort": public, "TargetPort": target}));
        assert_eq!(
            service_ranges(ports.iter().collect()),
            "*:80-81->80-81/tcp, *:90->90/tcp, *:2222->22/tcp"
        );
    }
}
