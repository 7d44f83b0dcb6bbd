//! The daemon's entries, with the state that outlasts an update: parsed keys, pooled connections and counters.

use crate::backend::Backend;
use crate::departed::{self, Departed};
use crate::ending;
use crate::ports::{self, Destination, Ports};
use crate::probe::Target;
use crate::rules::{self, Rules};
use crate::service::Service;
use crate::shared::now_ms;
use crate::table::{Host, Route, Table};
use crate::tls;
use rustls::sign::CertifiedKey;
use shoal_node_ingress_protocol::{self as protocol, Login, Pem, ServiceCounters, Settings, Update};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

#[derive(Default)]
pub struct Entries {
    files_max: usize,
    settings: Settings,
    hosts: BTreeMap<String, protocol::Host>,
    departed: Vec<Departed>,
    certificates: BTreeMap<String, Certificate>,
    backends: BTreeMap<String, protocol::Backend>,
    ports: Ports,
    fallbacks: BTreeSet<String>,
    /// Each request holds its backend.
    removed: Vec<(String, Weak<Backend>)>,
    services: BTreeMap<String, Arc<Service>>,
    rules: rules::Builder,
}

struct Certificate {
    pem: Pem,
    key: Option<Arc<CertifiedKey>>,
    error: Option<String>,
}

impl Entries {
    pub fn new(files_max: usize) -> Self {
        Self {
            files_max,
            ..Self::default()
        }
    }

    pub fn apply(&mut self, mut update: Update) -> Table {
        if update.complete {
            self.hosts.clear();
            self.certificates
                .retain(|id, _| update.certificates.contains_key(id));
            for task in self.backends.keys() {
                update.backends.entry(task.clone()).or_default();
            }
        }
        if let Some(settings) = update.settings {
            self.settings = settings;
        }
        if let Some(fallbacks) = update.fallbacks {
            self.fallbacks = fallbacks;
        }
        for (name, host) in update.hosts {
            self.set_host(name, host);
        }
        for (id, pem) in update.certificates {
            self.set_certificate(id, pem);
        }
        for (task, entry) in update.backends {
            match entry {
                Some(entry) => self.backends.insert(task, entry),
                None => self.backends.remove(&task),
            };
        }
        let table = self.table();
        if let Some(draining) = update.draining {
            for (task, backend) in self
                .removed
                .iter()
                .filter(|(task, _)| !self.backends.contains_key(task))
            {
                ending::follow(backend, draining.get(task).copied());
            }
        }
        table
    }

    /// Returns a new table if a departed route has expired.
    pub fn expire(&mut self) -> Option<Table> {
        self.departed
            .iter()
            .any(Departed::has_expired)
            .then(|| self.table())
    }

    pub fn busy(&mut self) -> BTreeSet<String> {
        self.removed.retain(|(_, backend)| backend.strong_count() > 0);
        let busy = self
            .removed
            .iter()
            .filter(|(_, backend)| ending::is_busy(backend));
        busy.map(|(task, _)| task)
            .filter(|task| !self.backends.contains_key(*task))
            .cloned()
            .collect()
    }

    pub fn refused(&self) -> BTreeMap<String, String> {
        let refused = |(id, certificate): (&String, &Certificate)| {
            certificate.error.clone().map(|why| (id.clone(), why))
        };
        self.certificates.iter().filter_map(refused).collect()
    }

    pub fn counters(&self) -> BTreeMap<String, ServiceCounters> {
        self.services
            .iter()
            .map(|(name, service)| (name.clone(), service.total()))
            .collect()
    }

    pub fn check_health(&self) {
        let mut recovered = BTreeSet::new();
        for port in self.ports.values() {
            port.service.record_task();
            let was_failing = port.backend.is_failing();
            port.backend.monitor.lock().tick(&port.backend, &port.target);
            if was_failing && !port.backend.is_failing() {
                recovered.insert(&port.service.name);
            }
        }
        // The first task to recover from a common cause gets all visitors, so the others could not show that they have too.
        for port in self.ports.values() {
            if port.backend.is_failing() && recovered.contains(&port.service.name) {
                port.backend.monitor.lock().health.begin_trial();
            }
        }
    }

    pub fn at_fault(&self) -> BTreeSet<String> {
        let ports = self.ports.iter().filter(|(_, port)| port.backend.is_failing());
        ports.map(|((task, ..), _)| task.clone()).collect()
    }

    pub fn failing(&self) -> BTreeMap<String, String> {
        let faults = self.ports.iter().filter_map(|((task, ..), port)| {
            let fault = port.backend.monitor.lock().health.fault()?;
            Some((task.clone(), fault.name().to_owned()))
        });
        faults.collect()
    }

    pub fn proven(&self) -> BTreeSet<String> {
        let ports = self.ports.iter();
        let proven = ports.filter(|(_, port)| port.backend.monitor.lock().health.is_proven);
        proven.map(|((task, ..), _)| task.clone()).collect()
    }

    pub fn unserved(&self) -> BTreeSet<String> {
        let unserved = self.services.values().filter(|service| service.is_unserved());
        unserved.map(|service| service.name.clone()).collect()
    }

    pub fn close_idle(&self) {
        self.ports.values().for_each(|port| port.backend.close_expired());
        self.removed
            .iter()
            .filter_map(|(_, backend)| backend.upgrade())
            .for_each(|backend| backend.close_idle());
    }

    fn set_host(&mut self, name: String, host: Option<protocol::Host>) {
        if let Some(old) = self.hosts.remove(&name) {
            let key = key_of(&old, &self.certificates);
            self.departed.extend(old.routes.into_iter().map(|route| Departed {
                host: name.clone(),
                route,
                https: old.certificate.is_some(),
                key: key.clone(),
                since_ms: now_ms(),
            }));
        }
        self.hosts.extend(host.map(|host| (name, host)));
    }

    fn set_certificate(&mut self, id: String, pem: Option<Pem>) {
        let certificate = match (self.certificates.remove(&id), pem) {
            (_, None) => return,
            (Some(old), Some(pem)) if old.pem == pem => old,
            (old, Some(pem)) => match tls::parse(pem.0.as_bytes()) {
                Ok(key) => Certificate {
                    pem,
                    key: Some(Arc::new(key)),
                    error: None,
                },
                Err(why) => Certificate {
                    pem,
                    key: old.and_then(|old| old.key),
                    error: Some(why),
                },
            },
        };
        self.certificates.insert(id, certificate);
    }

    fn table(&mut self) -> Table {
        departed::prune(&mut self.departed, &self.hosts);
        self.rules
            .begin(self.hosts.values().flat_map(|host| &host.routes));
        let mut ports = ports::Builder::new(&self.backends, &self.fallbacks, std::mem::take(&mut self.ports));
        let mut earlier = std::mem::take(&mut self.services);
        let mut without_backends = |route: &protocol::Route| {
            let service = self.services.entry(route.service_name.clone());
            let service =
                service.or_insert_with_key(|name| earlier.remove(name).unwrap_or_else(|| Service::new(name)));
            Route {
                prefix: route.path.trim_end_matches('/').into(),
                exact: route.exact,
                service: service.clone(),
                rules: self.rules.build(route),
                ..Route::default()
            }
        };
        let mut hosts = BTreeMap::new();
        for (name, host) in &self.hosts {
            let routes = host.routes.iter().map(|entry| {
                let mut route = without_backends(entry);
                if entry.rules.redirect.is_none() && entry.rules.respond.is_none() {
                    let target = probe_target(name, host, &entry.path, route.rules.as_deref());
                    let to = Destination {
                        service: &entry.service,
                        target: (entry.port, entry.protocol),
                        is_routed: true,
                    };
                    route.backends = ports.backends(to, &route.service, &target);
                }
                route
            });
            let host = Host {
                https: host.certificate.is_some(),
                key: key_of(host, &self.certificates),
                has_placeholder: host.has_placeholder(),
                routes: routes.collect(),
                challenges: host.challenges.clone(),
                ..Host::default()
            };
            hosts.insert(name, host);
        }
        // After all routes, so that a login service's own routes decide how it is probed.
        for ((name, host), built) in self.hosts.iter().zip(hosts.values_mut()) {
            for (entry, route) in host.routes.iter().zip(&mut built.routes) {
                if let Some(Login::Forward(login)) = &entry.rules.login {
                    let to_login = route.login.insert(Box::default());
                    let target = probe_target(login.host.as_ref().unwrap_or(name), host, &login.path, None);
                    let to = Destination {
                        service: &login.service,
                        target: (login.port, login.protocol),
                        is_routed: login.host.is_some(),
                    };
                    to_login.backends = ports.backends(to, &to_login.service, &target);
                }
            }
        }
        for old in &self.departed {
            let host = hosts.entry(&old.host).or_insert_with(|| Host {
                https: old.https,
                key: old.key.clone(),
                ..Host::default()
            });
            host.routes.push(without_backends(&old.route));
        }
        let mut table = Table::new(&self.settings, self.files_max);
        for (name, mut host) in hosts {
            host.routes
                .sort_by_key(|route| Reverse((route.prefix.len(), route.exact)));
            host.is_guarded = host
                .routes
                .iter()
                .flat_map(|route| &route.rules)
                .any(|rules| rules.is_guarded());
            table.insert(name, host);
        }
        let unused = ports.unused.into_iter();
        self.removed
            .extend(unused.map(|((task, ..), port)| (task, Arc::downgrade(&port.backend))));
        self.ports = ports.used;
        table
    }
}

/// As a request for `path` would reach the task.
fn probe_target(name: &str, host: &protocol::Host, path: &str, rules: Option<&Rules>) -> Target {
    let name = rules
        .and_then(|rules| rules.host()?.to_str().ok())
        .unwrap_or(name);
    Target {
        host: name.replace('*', "www"),
        path: rules.map_or(path, |rules| rules.stripped(path)).into(),
        https: host.certificate.is_some(),
    }
}

fn key_of(host: &protocol::Host, certificates: &BTreeMap<String, Certificate>) -> Option<Arc<CertifiedKey>> {
    certificates.get(host.certificate.as_ref()?)?.key.clone()
}
