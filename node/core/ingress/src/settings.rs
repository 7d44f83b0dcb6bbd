//! Changes of the ingress's settings.

use ipnet::IpNet;
use shoal_api_types::ingress::{EnableIngress, IngressSettings};
use shoal_node_core_cluster::{constraint, http};
use shoal_raft_objects::{Ingress, PortConfig, ServiceSpec, Write};
use shoal_raft_store::State;
use std::net::IpAddr;

const ID: &str = "ingress";
const ITEMS_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 512;
const CA_BYTES_MAX: usize = 64 << 10;

pub fn enable(state: &State, request: EnableIngress) -> Result<Vec<Write>, String> {
    let old = state
        .ingress()
        .map(|old| old.settings.clone())
        .unwrap_or_default();
    for name in request.nodes.iter().flatten() {
        if !state.nodes().iter().any(|node| http::is_named(node, name)) {
            return Err(format!(
                "node {name:.100} not found: use a host name or id from `docker node ls`"
            ));
        }
    }
    let binding = crate::certificates::accounts::binding(state.ingress().map(|old| &**old), &request)?;
    let eab_key = Some(binding.key).filter(|key| !key.0.is_empty());
    // Each CA has its own profiles.
    let is_same_ca = request
        .acme_directory
        .as_ref()
        .is_none_or(|new| *new == old.acme_directory);
    let kept_profile = if is_same_ca {
        old.acme_profile
    } else {
        String::new()
    };
    let trusted = request.trusted_proxies.unwrap_or(old.trusted_proxies);
    let settings = IngressSettings {
        email: request.email.unwrap_or(old.email),
        acme_directory: request.acme_directory.unwrap_or(old.acme_directory),
        acme_ca: request.acme_ca.unwrap_or(old.acme_ca),
        acme_profile: request.acme_profile.unwrap_or(kept_profile),
        key_type: request.key_type.unwrap_or(old.key_type),
        eab_key_id: binding.key_id,
        constraints: request.constraints.unwrap_or(old.constraints),
        nodes: request.nodes.unwrap_or(old.nodes),
        trusted_proxies: trusted
            .iter()
            .map(|text| subnet(text))
            .collect::<Result<_, _>>()?,
        http_port: request.http_port.unwrap_or(old.http_port),
        https_port: request.https_port.unwrap_or(old.https_port),
        public_https_port: request.public_https_port.unwrap_or(old.public_https_port),
        access_log: request.access_log.unwrap_or(old.access_log),
    };
    check(&settings)?;
    // A typing error would stop every proxy.
    if !state.nodes().iter().any(|node| http::runs_proxy(&settings, node)) {
        return Err("no node satisfies --node and --constraint: change them, or label a node first".into());
    }
    for service in state.services().iter() {
        let allocated = || port_among(state, &settings, &service.spec, &service.endpoint.ports);
        if let Some(port) = shared_port(state, &settings, &service.spec).or_else(allocated) {
            return Err(format!(
                "port {port} is published by service {}: remove it there, or choose another with --http-port or --https-port",
                service.spec.name
            ));
        }
    }
    let enable = |ingress: &mut Ingress| {
        ingress.enabled = true;
        ingress.settings.clone_from(&settings);
        ingress.eab_key.clone_from(&eab_key);
        ingress.revision += 1;
    };
    // A corrected account takes effect at once, while a script that repeats its settings ends no back-off.
    let is_changed = (state.ingress()).is_some_and(|old| old.settings != settings || old.eab_key != eab_key);
    let mut writes = match is_changed {
        true => crate::certificates::retry(state, None),
        false => Vec::new(),
    };
    writes.push(change(state, enable).unwrap_or_else(|| {
        let mut ingress = Ingress {
            id: ID.into(),
            name: ID.into(),
            ..Ingress::default()
        };
        enable(&mut ingress);
        Write::Create(ingress.into())
    }));
    Ok(writes)
}

/// `None` if the ingress was never enabled.
pub fn change(state: &State, edit: impl FnOnce(&mut Ingress)) -> Option<Write> {
    let mut ingress = Ingress::clone(state.ingress()?);
    edit(&mut ingress);
    Some(Write::Update {
        touched: ingress.meta.touched,
        object: ingress.into(),
    })
}

/// A port of the proxies that the service would take on one of their nodes.
pub(crate) fn shared_port(state: &State, settings: &IngressSettings, spec: &ServiceSpec) -> Option<u16> {
    port_among(state, settings, spec, &spec.endpoint_spec.as_ref()?.ports)
}

fn port_among(
    state: &State,
    settings: &IngressSettings,
    spec: &ServiceSpec,
    ports: &[PortConfig],
) -> Option<u16> {
    let shares_node = || {
        let mut nodes = state.nodes().iter();
        nodes.any(|node| http::runs_proxy(settings, node) && constraint::satisfies(node, &spec.task_template))
    };
    let port = ports.iter().find(|port| {
        matches!(port.protocol.as_str(), "" | "tcp")
            && [settings.http_port, settings.https_port].contains(&port.published_port)
            && (port.publish_mode != "host" || shares_node())
    });
    port.map(|port| port.published_port)
}

fn subnet(text: &str) -> Result<String, String> {
    match text
        .parse::<IpNet>()
        .or_else(|_| text.parse::<IpAddr>().map(IpNet::from))
    {
        Ok(subnet) => Ok(subnet.trunc().to_string()),
        Err(_) => Err(format!(
            "invalid trusted proxy {text:.100}: use an IP address or a subnet such as 10.0.0.0/8"
        )),
    }
}

fn check(settings: &IngressSettings) -> Result<(), String> {
    let IngressSettings {
        email,
        acme_directory,
        acme_ca,
        acme_profile,
        constraints,
        ..
    } = settings;
    let lists = [constraints, &settings.nodes, &settings.trusted_proxies];
    let mut texts = constraints.iter().chain([email, acme_directory, acme_profile]);
    if lists.iter().any(|list| list.len() > ITEMS_MAX) || texts.any(|text| text.len() > TEXT_BYTES_MAX) {
        return Err(format!(
            "a setting can have at most {ITEMS_MAX} values of {TEXT_BYTES_MAX} bytes"
        ));
    }
    for text in constraints {
        constraint::parse(text).map_err(|why| format!("invalid constraint {text:?}: {why}"))?;
    }
    let is_word = |text: &str| {
        !text.is_empty()
            && text
                .bytes()
                .all(|b| b.is_ascii_graphic() && !b"@,<>".contains(&b))
    };
    if !email.is_empty()
        && !email
            .split_once('@')
            .is_some_and(|(user, domain)| is_word(user) && is_word(domain))
    {
        return Err(format!(
            "invalid email address {email:?}: use one such as admin@example.org"
        ));
    }
    if !acme_directory.strip_prefix("https://").is_some_and(is_word) {
        return Err("invalid ACME directory: use an https:// URL without credentials".into());
    }
    if !acme_profile.is_empty() && !is_word(acme_profile) {
        return Err(format!(
            "invalid ACME profile {acme_profile:?}: use a name that the CA lists, such as tlsserver"
        ));
    }
    let is_public = acme_ca.contains("-----BEGIN CERTIFICATE-----") && !acme_ca.contains("PRIVATE KEY");
    if acme_ca.len() > CA_BYTES_MAX || !(acme_ca.is_empty() || is_public) {
        return Err("invalid ACME CA: use a PEM file of up to 64 KiB, with certificates and no key".into());
    }
    match (settings.http_port, settings.https_port) {
        (http @ 1.., https @ 1..) if http != https => Ok(()),
        _ => Err("HTTP and HTTPS need two different ports from 1 to 65535".into()),
    }
}
