//! Published ports: which numbers a service gets.
//!
//! A host-mode port binds on the node of each task and is only passed through. An ingress port belongs to one service
//! in the whole cluster; without a asked it gets a free number of [`DYNAMIC`].

use shoal_raft_objects::{Endpoint, EndpointSpec, PortConfig, Service, ServiceId};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// Docker's range for ports that the cluster chooses.
pub const DYNAMIC: RangeInclusive<u16> = 30_000..=32_767;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// Docker's text.
    #[error("port '{port}' is already in use by service '{service}' ({id}) as {}", in_words(.mode))]
    Taken {
        port: u16,
        service: String,
        id: ServiceId,
        /// How that service publishes it.
        mode: String,
    },
    #[error("no published port of {protocol} is free between {} and {}", DYNAMIC.start(), DYNAMIC.end())]
    Exhausted { protocol: String },
}

fn in_words(mode: &str) -> &'static str {
    match mode {
        "host" => "a host-published port",
        _ => "an ingress port",
    }
}

/// The endpoint of a service with this spec. A port that the service has already (`current`) keeps its number.
/// Ask it when the service is created or changed, so that the answer is part of the same proposal.
pub fn endpoint(
    state: &State,
    service: &ServiceId,
    spec: Option<&EndpointSpec>,
    current: &Endpoint,
) -> Result<Endpoint, Error> {
    let spec = spec.cloned().unwrap_or_default();
    let mut ports = Vec::with_capacity(spec.ports.len());
    let holders = Holders::new(state, service, &spec);
    let own: BTreeSet<&PortConfig> = current.ports.iter().collect();
    let mut dynamic: BTreeMap<(&str, u16), u16> = BTreeMap::new();
    for port in &current.ports {
        if is_ingress(port) && DYNAMIC.contains(&port.published_port) {
            dynamic
                .entry((protocol(port), port.target_port))
                .or_insert(port.published_port);
        }
    }
    let mut given: BTreeSet<(&str, u16)> = spec
        .ports
        .iter()
        .map(|p| (protocol(p), p.published_port))
        .collect();
    if let Some(ingress) = crate::http::enabled(state) {
        given.extend([ingress.settings.http_port, ingress.settings.https_port].map(|port| ("tcp", port)));
    }
    let mut untried: BTreeMap<&str, RangeInclusive<u16>> = BTreeMap::new();
    for asked in &spec.ports {
        let (mut port, protocol) = (normal(asked), protocol(asked));
        // What it has already stays its own, though an earlier version gave it to two.
        if port.published_port != 0
            && !own.contains(&port)
            && let Some((holder, ingress)) = holders.find(protocol, port.published_port, is_ingress(&port))
        {
            return Err(Error::Taken {
                port: port.published_port,
                service: holder.spec.name.clone(),
                id: holder.id.clone(),
                mode: if ingress { "ingress" } else { "host" }.into(),
            });
        }
        if is_ingress(&port) && port.published_port == 0 {
            let free = |number: &u16| {
                !given.contains(&(protocol, *number)) && holders.find(protocol, *number, true).is_none()
            };
            let kept = dynamic.get(&(protocol, port.target_port)).copied().filter(free);
            port.published_port = kept
                .or_else(|| untried.entry(protocol).or_insert(DYNAMIC).find(free))
                .ok_or_else(|| Error::Exhausted {
                    protocol: protocol.into(),
                })?;
            given.insert((protocol, port.published_port));
        }
        ports.push(port);
    }
    Ok(Endpoint {
        spec,
        ports,
        virtual_ips: current.virtual_ips.clone(),
        err: String::new(),
    })
}

/// The ports that a task made now would carry.
pub fn ports_of(service: &Service) -> Vec<PortConfig> {
    let wanted = service.spec.endpoint_spec.clone().unwrap_or_default();
    if service.endpoint.spec == wanted {
        return service.endpoint.ports.clone();
    }
    let host = |port: &PortConfig| port.publish_mode == "host";
    wanted.ports.iter().map(normal).filter(host).collect()
}

fn normal(port: &PortConfig) -> PortConfig {
    let mut port = port.clone();
    if port.protocol.is_empty() {
        port.protocol = "tcp".into();
    }
    if port.publish_mode.is_empty() {
        port.publish_mode = "ingress".into();
    }
    port
}

fn protocol(port: &PortConfig) -> &str {
    if port.protocol.is_empty() {
        "tcp"
    } else {
        &port.protocol
    }
}

fn is_ingress(port: &PortConfig) -> bool {
    matches!(port.publish_mode.as_str(), "" | "ingress")
}

/// The other services by protocol, published port, and whether that is an ingress port.
struct Holders<'a>(BTreeMap<(&'a str, u16, bool), &'a Service>);

impl<'a> Holders<'a> {
    /// Of the ports that `spec` could come to have.
    fn new(state: &'a State, service: &ServiceId, spec: &EndpointSpec) -> Self {
        let mut holders = BTreeMap::new();
        let numbers: BTreeSet<u16> = spec.ports.iter().map(|port| port.published_port).collect();
        let any_dynamic = numbers.contains(&0);
        let services = state.services().iter().take_while(|_| !numbers.is_empty());
        for other in services.filter(|other| other.id != *service) {
            // What it asks for counts from the moment that it is asked for.
            let asked = other.spec.endpoint_spec.iter().flat_map(|e| &e.ports);
            for port in other.endpoint.ports.iter().chain(asked) {
                let number = port.published_port;
                if numbers.contains(&number) || (any_dynamic && DYNAMIC.contains(&number)) {
                    holders
                        .entry((protocol(port), number, is_ingress(port)))
                        .or_insert(&**other);
                }
            }
        }
        Self(holders)
    }

    /// The service that is in the way, and whether with an ingress port. Two services may have one port in host mode: the
    /// scheduler keeps their tasks apart.
    fn find(&self, protocol: &'a str, number: u16, ingress: bool) -> Option<(&'a Service, bool)> {
        let holder = |theirs: bool| Some((*self.0.get(&(protocol, number, theirs))?, theirs));
        holder(true).or_else(|| holder(false).filter(|_| ingress))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{Proposal, Time, Write};

    fn asks(mode: &str) -> EndpointSpec {
        let port = PortConfig {
            target_port: 80,
            published_port: 8080,
            publish_mode: mode.into(),
            ..PortConfig::default()
        };
        EndpointSpec {
            ports: vec![port],
            ..EndpointSpec::default()
        }
    }

    /// What a second service hears that wants the port of a first.
    fn second(first: &str, second: &str) -> Result<Endpoint, String> {
        let mut state = State::default();
        let mut service = Service {
            id: "a".into(),
            ..Service::default()
        };
        service.spec.name = "first".into();
        service.spec.endpoint_spec = Some(asks(first));
        let proposal = Proposal {
            at: Time::ZERO,
            clock: Time::ZERO,
            writes: vec![Write::Create(service.into())],
        };
        state.apply(1, &proposal);
        let asked = asks(second);
        endpoint(&state, &"b".into(), Some(&asked), &Endpoint::default()).map_err(|e| e.to_string())
    }

    #[test]
    fn a_port_on_every_node_excludes_the_same_on_some() {
        let taken = |how: &str| format!("port '8080' is already in use by service 'first' (a) as {how}");
        assert_eq!(
            second("host", "ingress").unwrap_err(),
            taken("a host-published port")
        );
        assert_eq!(second("ingress", "host").unwrap_err(), taken("an ingress port"));
        assert_eq!(second("ingress", "").unwrap_err(), taken("an ingress port"));
        assert!(second("host", "host").is_ok());
    }
}
