//! What a service's labels say of its published ports beside what Docker's own options can. Each names ports by
//! `PORT[/PROTOCOL][,…]`, or `all`.
//!
//! `shoal.publish.local-first`: a node that has tasks of the service sends what comes to it by that port to these alone, while
//! one of them runs.
//!
//! `shoal.publish.proxy-protocol`: whoever is connected by that port (TCP) is told to the task by a header of the PROXY
//! protocol, version 2; the node that the client comes to is the task's peer.
//!
//! `shoal.publish.private` names the container's ports instead, because a published number may be chosen later.

use crate::secret_versions::STACK_LABEL;
use crate::validate::{Invalid, invalid};
use shoal_api_types::labels::{PRIVATE_PORTS, STACK_REVISION};
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_network::private;
use shoal_raft_objects::{PortConfig, Service};
use std::collections::BTreeMap;

pub const LOCAL_FIRST: &str = shoal_api_types::labels::LOCAL_FIRST;
pub const PROXY_PROTOCOL: &str = shoal_api_types::labels::PROXY_PROTOCOL;

/// Which published ports a label names.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Chosen {
    All,
    /// Protocol and published port.
    Some(Vec<(String, u16)>),
}

/// Refuses a label that names no ports, or ports that cannot have what it is for.
pub fn check(labels: &BTreeMap<String, String>) -> Result<(), Invalid> {
    chosen(labels, LOCAL_FIRST)?;
    if let Some(Chosen::Some(ports)) = chosen(labels, PROXY_PROTOCOL)?
        && let Some((protocol, port)) = ports.iter().find(|(protocol, _)| protocol != "tcp")
    {
        return invalid(format!(
            "invalid label {PROXY_PROTOCOL}: the PROXY protocol is for tcp, not for {port}/{protocol}"
        ));
    }
    Ok(())
}

pub fn check_private(spec: &ServiceSpec) -> Result<(), Invalid> {
    let targets = private::targets(spec.labels.get(PRIVATE_PORTS)).map_err(Invalid)?;
    let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    let ports = Vec::from_iter(ports.map(|port| (port.published_port, port.target_port)));
    private::check(&targets, &ports).map_err(Invalid)
}

/// Completes another client's update of a stack's service, and returns a warning. `docker stack deploy` replaces all labels,
/// and knows neither `x-shoal` nor the ports of databases.
pub fn keep_private(old: &ServiceSpec, spec: &mut ServiceSpec) -> Option<String> {
    let given = spec.labels.get(PRIVATE_PORTS);
    if !old.labels.contains_key(STACK_LABEL)
        || spec.labels.contains_key(STACK_REVISION)
        || given.is_some_and(|value| value == private::NONE)
    {
        return None;
    }
    let given = private::targets(given).ok()?;
    let mut kept = &private::targets(old.labels.get(PRIVATE_PORTS)).ok()? - &given;
    let ports = || spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    kept.retain(|target| ports().any(|port| port.target_port == *target));
    kept.first()?;
    spec.labels
        .insert(PRIVATE_PORTS.into(), private::label(&(&given | &kept)));
    Some(format!(
        "these ports stay private, although this version does not list them: {}; to open them, set the label {PRIVATE_PORTS}={}",
        private::label(&kept),
        private::NONE
    ))
}

/// Those of `ports` that the label names, by protocol and published port. A label that cannot be read names none.
pub fn named<'p>(
    labels: &BTreeMap<String, String>,
    label: &str,
    ports: impl Iterator<Item = &'p PortConfig>,
) -> Vec<(String, u16)> {
    let all = ports.map(|p| (protocol(&p.protocol).to_owned(), p.published_port));
    match chosen(labels, label) {
        Ok(Some(Chosen::All)) => all.collect(),
        Ok(Some(Chosen::Some(some))) => all.filter(|port| some.contains(port)).collect(),
        Ok(None) | Err(_) => Vec::new(),
    }
}

/// The private ones of `ports`, by protocol and published port. A port that is open only for the old tasks of an update keeps
/// the previous spec's setting.
pub(crate) fn private(service: &Service, ports: &[PortConfig]) -> Vec<(String, u16)> {
    let is_private = |port: &&PortConfig| {
        let previous = service.previous_spec.iter();
        let previous = previous.filter(|_| !is_requested(&service.spec, port));
        let mut labels = previous.map(|spec| &spec.labels).chain([&service.spec.labels]);
        labels.any(|labels| {
            private::targets(labels.get(PRIVATE_PORTS)).is_ok_and(|all| all.contains(&port.target_port))
        })
    };
    let key = |port: &PortConfig| (protocol(&port.protocol).to_owned(), port.published_port);
    ports.iter().filter(is_private).map(key).collect()
}

/// The service's endpoint follows its spec only in a later step, so it may still have a port that the spec has dropped.
fn is_requested(spec: &ServiceSpec, port: &PortConfig) -> bool {
    let key = |it: &PortConfig| {
        (
            it.target_port,
            it.publish_mode == "host",
            protocol(&it.protocol).to_owned(),
        )
    };
    let mut requested = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    requested.any(|it| key(it) == key(port) && [0, port.published_port].contains(&it.published_port))
}

/// Whether a task that was created with the labels `own` cannot follow `wanted`. A port in host mode belongs to its container.
pub fn needs_new_task(
    ports: &[PortConfig],
    wanted: &BTreeMap<String, String>,
    own: &BTreeMap<String, String>,
) -> bool {
    ports.iter().any(|port| port.publish_mode == "host")
        && wanted.get(PRIVATE_PORTS) != own.get(PRIVATE_PORTS)
}

fn chosen(labels: &BTreeMap<String, String>, label: &str) -> Result<Option<Chosen>, Invalid> {
    let Some(value) = labels.get(label) else {
        return Ok(None);
    };
    if value == "all" {
        return Ok(Some(Chosen::All));
    }
    let mut some = Vec::new();
    for one in value.split(',') {
        let (port, of) = one.split_once('/').unwrap_or((one, "tcp"));
        let known = ["tcp", "udp", "sctp"].contains(&of);
        match port.parse::<u16>() {
            Ok(port) if port > 0 && known => some.push((of.to_owned(), port)),
            _ => {
                return invalid(format!(
                    "invalid label {label}={value}: it should be all, or published ports such as 8080,53/udp"
                ));
            }
        }
    }
    Ok(Some(Chosen::Some(some)))
}

fn protocol(given: &str) -> &str {
    if given.is_empty() { "tcp" } else { given }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(label: &str, value: &str) -> BTreeMap<String, String> {
        [(label.to_owned(), value.to_owned())].into()
    }

    fn published(private: &[&str]) -> ServiceSpec {
        let ports = r#"{"Ports": [{"TargetPort": 5432, "PublishedPort": 15432}, {"TargetPort": 80, "PublishedPort": 81}]}"#;
        let mut spec = ServiceSpec {
            labels: labels(STACK_LABEL, "shop"),
            endpoint_spec: serde_json::from_str(ports).unwrap(),
            ..ServiceSpec::default()
        };
        spec.labels
            .extend(private.iter().flat_map(|value| labels(PRIVATE_PORTS, value)));
        spec
    }

    #[test]
    fn another_client_opens_a_private_port_only_on_purpose() {
        let old = published(&["80,5432,6379"]);
        for (given, stored) in [(&[][..], "80,5432"), (&["80"], "80,5432"), (&["none"], "none")] {
            let mut spec = published(given);
            assert_eq!(keep_private(&old, &mut spec).is_some(), stored != "none");
            assert_eq!(spec.labels[PRIVATE_PORTS], stored);
        }
        let mut own = published(&[]);
        own.labels.extend(labels(STACK_REVISION, "2"));
        assert_eq!(keep_private(&old, &mut own), None);
    }

    #[test]
    fn a_private_port_is_not_named_by_its_published_number() {
        assert!(check_private(&published(&["80,6379"])).is_ok());
        let Invalid(why) = check_private(&published(&["81"])).unwrap_err();
        assert!(why.ends_with("write 80 instead of 81"), "{why}");
    }

    #[test]
    fn a_port_that_an_update_removes_stays_private() {
        let ports = [PortConfig {
            target_port: 5432,
            published_port: 15432,
            ..Default::default()
        }];
        let mut service = Service::default();
        service.spec.labels = labels(PRIVATE_PORTS, "5432");
        service.previous_spec = Some(std::mem::take(&mut service.spec));
        service.endpoint.ports = ports.to_vec();
        assert_eq!(private(&service, &ports), [("tcp".into(), 15432)]);
        service.spec = published(&[]);
        assert_eq!(private(&service, &ports), []);
    }

    #[test]
    fn ports_are_chosen_by_number_and_protocol() {
        let port = |protocol: &str, published_port| PortConfig {
            protocol: protocol.into(),
            published_port,
            ..Default::default()
        };
        let ports = [port("", 80), port("udp", 53), port("tcp", 53)];
        let chosen = |value: &str| named(&labels(LOCAL_FIRST, value), LOCAL_FIRST, ports.iter());
        assert_eq!(chosen("all").len(), 3);
        assert_eq!(chosen("80,53/udp"), [("tcp".into(), 80), ("udp".into(), 53)]);
        assert!(chosen("81").is_empty());
        assert!(named(&BTreeMap::new(), LOCAL_FIRST, ports.iter()).is_empty());
        for bad in ["", "yes", "0", "80,", "80/http", "70000"] {
            let refusal = check(&labels(LOCAL_FIRST, bad)).unwrap_err().to_string();
            assert!(refusal.contains("such as 8080"), "{refusal}");
            assert!(chosen(bad).is_empty());
        }
        assert!(check(&labels(LOCAL_FIRST, "all")).is_ok() && check(&BTreeMap::new()).is_ok());
        assert!(check(&labels(PROXY_PROTOCOL, "80")).is_ok());
        let refusal = check(&labels(PROXY_PROTOCOL, "80,53/udp"))
            .unwrap_err()
            .to_string();
        assert!(refusal.contains("is for tcp, not for 53/udp"), "{refusal}");
    }
}
