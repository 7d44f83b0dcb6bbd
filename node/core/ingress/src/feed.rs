//! The entries of one node's proxy. After the first update, the work depends on what has changed and not on what exists.

use crate::certificates::{self, Bundle, Served};
use crate::{hosts, routes};
use shoal_api_types::backup::Secret;
use shoal_node_core_cluster::concern::Touched;
use shoal_node_core_cluster::http;
use shoal_node_core_cluster::keys::{Key, may_receive};
use shoal_raft_objects::ingress_entry::{
    BackendState, CertificateEntry, HostEntry, IngressChanges, IngressEntry, IngressKey, SettingsEntry,
};
use shoal_raft_objects::labels::HttpTls;
use shoal_raft_objects::{NodeId, TaskId};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

/// Begins the id of a certificate to which the proxies redirect nobody.
const PLACEHOLDER: &str = "placeholder";

/// What a session has sent.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct Feed {
    entries: BTreeMap<IngressKey, IngressEntry>,
    routes: routes::Sent,
    /// The number of hosts that name each certificate.
    users: BTreeMap<String, usize>,
    /// Their entries also depend on the other tasks of their services.
    draining: BTreeSet<TaskId>,
}

impl Feed {
    /// Whether the node runs a proxy.
    pub fn is_active(&self) -> bool {
        !self.entries.is_empty()
    }

    /// `touched` is all that may have changed since the last call.
    pub fn renew(&mut self, state: &State, node: &NodeId, touched: &Touched) -> IngressChanges {
        let mut changes = IngressChanges::default();
        let Some(settings) = settings(state, node) else {
            changes.removed.extend(std::mem::take(self).entries.into_keys());
            return changes;
        };
        let everything = (touched.whole || !self.is_active()).then(|| self.everything(state));
        let touched = everything.as_ref().unwrap_or(touched);
        self.put(
            IngressKey::Settings,
            Some(IngressEntry::Settings(settings)),
            &mut changes,
        );

        // A host's record also holds its challenges.
        let mut hosts = touched.certificates.clone();
        self.routes.renew(state, touched, &mut hosts);
        // A name may present its wildcard's certificate.
        if hosts.iter().any(|name| name.starts_with('*')) {
            let covered = state
                .http_hosts()
                .filter(|name| hosts.contains(&http::wildcard_of(name)));
            hosts.extend(Vec::from_iter(covered.cloned()));
        }
        let mut certificates = touched.certificates.clone();
        for name in hosts {
            let entry = host(state, &name);
            if let Some(id) = entry.as_ref().and_then(|host| host.certificate.clone()) {
                *self.users.entry(id.clone()).or_default() += 1;
                certificates.insert(id);
            }
            let old = self.put(
                IngressKey::Host(name),
                entry.map(IngressEntry::Host),
                &mut changes,
            );
            if let Some(IngressEntry::Host(old)) = old
                && let Some(id) = old.certificate
            {
                if let Some(count @ 2..) = self.users.remove(&id) {
                    self.users.insert(id.clone(), count - 1);
                }
                certificates.insert(id);
            }
        }
        for id in certificates {
            let entry = self.users.get(&id).and_then(|_| certificate(state, &id));
            self.put(IngressKey::Certificate(id), entry, &mut changes);
        }

        let on_nodes = touched.nodes.iter().flat_map(|id| state.tasks_of_node(id));
        let draining = std::mem::take(&mut self.draining);
        for id in touched
            .tasks
            .union(&draining)
            .chain(on_nodes.map(|task| &task.id))
        {
            let entry = state.task(id).and_then(|task| http::backend(state, task));
            if entry
                .as_ref()
                .is_some_and(|own| own.state == BackendState::Draining)
            {
                self.draining.insert(id.clone());
            }
            self.put(
                IngressKey::Backend(id.clone()),
                entry.map(IngressEntry::Backend),
                &mut changes,
            );
        }
        changes
    }

    fn everything(&self, state: &State) -> Touched {
        let mut all = Touched::default();
        let routed = state.services().iter().filter(|service| service.http.is_some());
        all.services.extend(
            routed
                .map(|service| &service.id)
                .chain(self.routes.services())
                .cloned(),
        );
        for network in state.networks().iter().filter(|network| network.spec.ingress) {
            all.tasks
                .extend(state.tasks_of_network(&network.id).map(|task| task.id.clone()));
        }
        for key in self.entries.keys() {
            match key {
                IngressKey::Host(name) => drop(all.certificates.insert(name.clone())),
                IngressKey::Backend(task) => drop(all.tasks.insert(task.clone())),
                IngressKey::Settings | IngressKey::Certificate(_) => {}
            }
        }
        all
    }

    /// Returns the previous entry.
    fn put(
        &mut self,
        key: IngressKey,
        entry: Option<IngressEntry>,
        changes: &mut IngressChanges,
    ) -> Option<IngressEntry> {
        let Some(entry) = entry else {
            return self.entries.remove(&key).inspect(|_| changes.removed.push(key));
        };
        if self.entries.get(&key) != Some(&entry) {
            changes.set.push(entry.clone());
        }
        self.entries.insert(key, entry)
    }
}

fn settings(state: &State, node: &NodeId) -> Option<SettingsEntry> {
    let ingress = http::enabled(state)?;
    let settings = &ingress.settings;
    may_receive(state, node, Key::Sites).then(|| SettingsEntry {
        revision: ingress.revision,
        http_port: settings.http_port,
        https_port: settings.https_port,
        public_https_port: Some(settings.visitors_https_port()),
        peers: crate::peers::of(state, settings, node),
        absent: crate::peers::absent(state, settings, node),
        trusted_proxies: settings.trusted_proxies.clone(),
        access_log: settings.access_log,
    })
}

fn host(state: &State, name: &str) -> Option<HostEntry> {
    let routes = routes::entries(state, name);
    let order = state
        .certificate(&name.into())
        .and_then(|record| record.order.as_ref());
    (!routes.is_empty()).then(|| HostEntry {
        name: name.to_owned(),
        certificate: certificate_id(state, name),
        routes,
        challenges: order.map(|order| order.challenges.clone()).unwrap_or_default(),
    })
}

fn certificate_id(state: &State, host: &str) -> Option<String> {
    let tls = Some(hosts::tls(state, host)).filter(|tls| *tls != HttpTls::Off)?;
    let (host, served) = certificates::presented(state, host, &tls);
    Some(match served {
        Some(Served::Secret(name)) => http::secret_certificate_id(&name),
        Some(Served::Placeholder(_)) => format!("{PLACEHOLDER}:{host}"),
        Some(Served::Issued(_)) | None => host,
    })
}

fn certificate(state: &State, id: &str) -> Option<IngressEntry> {
    let pem = match id.split_once(':') {
        Some((PLACEHOLDER, host)) => state.certificate(&host.into())?.placeholder.as_ref()?.pem.clone(),
        Some((_, name)) => {
            Bundle::parse(&state.secrets().named(name).next()?.spec.data)
                .ok()?
                .pem
        }
        None => state.certificate(&id.into())?.issued.as_ref()?.pem.clone(),
    };
    Some(IngressEntry::Certificate(CertificateEntry {
        id: id.to_owned(),
        pem: Secret(format!("{}\n{}", pem.key.0, pem.chain)),
    }))
}
