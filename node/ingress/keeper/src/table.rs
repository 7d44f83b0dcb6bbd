//! Translates the managers' entries for a proxy. Pure.

use shoal_api_types::ingress::AccessLog;
use shoal_node_agent::IngressTable;
use shoal_node_ingress_protocol::{self as protocol, Backend, Drain, Host, Pem, Settings, Update};
use shoal_raft_objects::ingress_entry::{
    BackendEntry, BackendState, HostEntry, IngressEntry, IngressKey, SettingsEntry,
};
use shoal_raft_objects::labels::{HttpProtocol, HttpTarget};

pub fn settings(table: &IngressTable) -> Option<&SettingsEntry> {
    match &**table.get(&IngressKey::Settings)? {
        IngressEntry::Settings(settings) => Some(settings),
        _ => None,
    }
}

pub fn backends(table: &IngressTable) -> impl Iterator<Item = &BackendEntry> {
    table.values().filter_map(|entry| match &**entry {
        IngressEntry::Backend(backend) => Some(backend),
        _ => None,
    })
}

pub fn draining(table: &IngressTable) -> impl Iterator<Item = &BackendEntry> {
    backends(table).filter(|backend| backend.state == BackendState::Draining)
}

fn drain(backend: &BackendEntry) -> Drain {
    match backend.urgent {
        true => Drain::Urgent,
        false => Drain::Patient,
    }
}

/// Returns their tokens.
pub fn challenges(table: &IngressTable) -> impl Iterator<Item = &String> {
    let challenges = table.values().flat_map(|entry| match &**entry {
        IngressEntry::Host(host) => &host.challenges[..],
        _ => &[],
    });
    challenges.map(|challenge| &challenge.token)
}

/// `old` is what the proxy has, if that is known.
pub fn update(old: Option<&IngressTable>, new: &IngressTable) -> Update {
    let mut update = Update {
        complete: old.is_none(),
        draining: Some(
            draining(new)
                .map(|backend| (backend.task.to_string(), drain(backend)))
                .collect(),
        ),
        ..Update::default()
    };
    for key in old
        .iter()
        .flat_map(|old| old.keys())
        .filter(|key| !new.contains_key(key))
    {
        match key {
            IngressKey::Settings => {}
            IngressKey::Host(name) => drop(update.hosts.insert(name.clone(), None)),
            IngressKey::Backend(task) => drop(update.backends.insert(task.to_string(), None)),
            IngressKey::Certificate(id) => drop(update.certificates.insert(id.clone(), None)),
        }
    }
    for (_, entry) in new
        .iter()
        .filter(|(key, entry)| old.and_then(|old| old.get(key)) != Some(entry))
    {
        match &**entry {
            IngressEntry::Settings(entry) => update.settings = Some(proxy_settings(entry)),
            IngressEntry::Host(entry) => drop(update.hosts.insert(entry.name.clone(), Some(host(entry)))),
            IngressEntry::Backend(entry) => {
                drop(update.backends.insert(entry.task.to_string(), backend(entry)))
            }
            IngressEntry::Certificate(entry) => {
                update
                    .certificates
                    .insert(entry.id.clone(), Some(Pem(entry.pem.0.clone())));
            }
        }
    }
    update
}

fn proxy_settings(entry: &SettingsEntry) -> Settings {
    Settings {
        https_port: entry.public_https_port.unwrap_or(entry.https_port),
        peers: entry.peers.clone(),
        absent: entry.absent.clone(),
        trusted_proxies: entry.trusted_proxies.clone(),
        access_log: match entry.access_log {
            AccessLog::Off => protocol::AccessLog::Off,
            AccessLog::Errors => protocol::AccessLog::Errors,
            AccessLog::All => protocol::AccessLog::All,
        },
        limits: None,
    }
}

fn host(entry: &HostEntry) -> Host {
    let routes = entry.routes.iter().map(crate::routes::route);
    let challenges = entry
        .challenges
        .iter()
        .map(|c| (c.token.clone(), c.key_authorization.clone()));
    Host {
        certificate: entry.certificate.clone(),
        routes: routes.collect(),
        challenges: challenges.collect(),
    }
}

fn backend(entry: &BackendEntry) -> Option<Backend> {
    let target = |&(port, protocol): &HttpTarget| (port, protocol.map(crate::routes::protocol));
    (entry.state != BackendState::Draining).then(|| Backend {
        service: entry.service.to_string(),
        address: entry.address.into(),
        h2c: entry.protocol == HttpProtocol::H2c,
        targets: entry.targets.as_ref().map(|all| all.iter().map(target).collect()),
    })
}
