//! The immutable table in which requests look up their host, route and backend.

use crate::backend::Backend;
use crate::refusal::{self, Refusal};
use crate::rules::{self, Rules};
use crate::service::Service;
use crate::target;
use ipnet::IpNet;
use rustls::sign::CertifiedKey;
use shoal_node_ingress_protocol::{AccessLog, Limits, Settings};
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Default)]
pub struct Table {
    pub https_port: u16,
    pub access_log: AccessLog,
    pub limits: Limits,
    trusted_proxies: Vec<IpNet>,
    hosts: HashMap<String, Host>,
    /// By the name after `*.`.
    wildcards: HashMap<String, Host>,
}

#[derive(Default)]
pub struct Host {
    pub https: bool,
    pub key: Option<Arc<CertifiedKey>>,
    pub has_placeholder: bool,
    /// The longest prefix first, and an exact path before its prefix.
    pub routes: Vec<Route>,
    /// A route has a login or an allow-list.
    pub is_guarded: bool,
    pub challenges: BTreeMap<String, String>,
}

#[derive(Default)]
pub struct Route {
    /// Without a trailing slash, so empty for the root.
    pub prefix: String,
    pub exact: bool,
    pub service: Arc<Service>,
    pub backends: Arc<Backends>,
    pub rules: Option<Arc<Rules>>,
    /// Leads to the service of a forwarded login.
    pub login: Option<Box<Route>>,
}

#[derive(Clone, Default)]
pub struct Backends {
    pub ready: Vec<Arc<Backend>>,
    pub fallback: Vec<Arc<Backend>>,
}

impl Table {
    pub fn new(settings: &Settings, files_max: usize) -> Self {
        let mut limits = settings.limits.unwrap_or_default();
        // A third of the descriptors each for clients, for requests' connections to tasks, and for idle ones.
        limits.connections = limits.connections.min(files_max / 3);
        limits.requests = limits.requests.min(files_max / 3);
        Self {
            https_port: settings.https_port,
            access_log: settings.access_log,
            limits,
            trusted_proxies: settings
                .trusted_proxies
                .iter()
                .filter_map(|net| net.parse().ok())
                .collect(),
            ..Self::default()
        }
    }

    pub fn insert(&mut self, name: &str, host: Host) {
        match name.strip_prefix("*.") {
            Some(parent) => self.wildcards.insert(parent.into(), host),
            None => self.hosts.insert(name.into(), host),
        };
    }

    pub fn host(&self, name: &str) -> Option<&Host> {
        self.hosts
            .get(name)
            .or_else(|| self.wildcards.get(name.split_once('.')?.1))
    }

    /// Browsers send the requests for all names of a certificate on one connection, and some do not retry after a 421.
    pub fn shares_connection(&self, server_name: &str, name: &str) -> bool {
        let key = self.host(server_name).and_then(|host| host.key.as_deref());
        key.is_some_and(|key| target::is_certified(name, key))
            && self.host(name).is_none_or(|host| host.https)
    }

    /// Each with a name that its host matches.
    pub fn routes(&self) -> impl Iterator<Item = (String, &Route)> {
        let exact = self.hosts.iter().map(|(name, host)| (name.clone(), host));
        let wildcards = self
            .wildcards
            .iter()
            .map(|(parent, host)| (format!("*.{parent}"), host));
        exact
            .chain(wildcards)
            .flat_map(|(name, host)| host.routes.iter().map(move |route| (name.clone(), route)))
    }

    pub fn trusts(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|net| net.contains(&address))
    }
}

impl Host {
    /// Paths are forwarded unchanged, so one that a task could read as another route's is refused.
    pub fn route(&self, path: &str) -> Result<&Route, Refusal> {
        let find = |path| self.routes.iter().position(|route| route.matches(path));
        // With only the root's route, every reading leads to it.
        let normalized = match &self.routes[..] {
            [only] if only.prefix.is_empty() && !only.exact && path.starts_with('/') => None,
            _ => target::normalized(path)?,
        };
        let index = find(path.as_bytes());
        if normalized.as_deref().is_some_and(|other| find(other) != index) {
            return Err(refusal::AMBIGUOUS_PATH);
        }
        let route = &self.routes[index.ok_or(refusal::NO_ROUTE)?];
        if self.is_guarded {
            rules::check_path(&self.routes, route, path)?;
        }
        Ok(route)
    }
}

impl Backends {
    /// Each list with whether its failing backends are meant, or the others.
    pub fn by_preference(&self) -> [(&[Arc<Backend>], bool); 4] {
        let Self { ready, fallback } = self;
        [(ready, false), (fallback, false), (ready, true), (fallback, true)]
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Backend>> {
        self.ready.iter().chain(&self.fallback)
    }
}

impl Route {
    pub fn matches(&self, path: &[u8]) -> bool {
        let is_too_long = self.exact && path.len() > self.prefix.len() + 1;
        target::is_below(path, &self.prefix) && !is_too_long && !self.leaves_out(path)
    }

    /// As a redirect that adds a trailing slash must.
    pub fn leaves_out(&self, path: &[u8]) -> bool {
        self.exact && self.rules.as_ref().is_some_and(|rules| rules.redirects_to(path))
    }
}
