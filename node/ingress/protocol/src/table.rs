//! What a proxy serves.

use crate::route::{Protocol, Route};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

/// Takes effect as a whole. In each map, `None` removes the entry. Unchanged backends keep their connections.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Update {
    /// Removes all entries that this update does not name.
    pub complete: bool,
    /// `None` keeps them.
    pub settings: Option<Settings>,
    /// By name, in lower case. A leading `*.` matches one part of a name that has no entry of its own.
    pub hosts: BTreeMap<String, Option<Host>>,
    /// By task id.
    pub backends: BTreeMap<String, Option<Backend>>,
    pub certificates: BTreeMap<String, Option<Pem>>,
    /// The tasks that get requests only while no other of their service accepts connections. `None` keeps them.
    pub fallbacks: Option<BTreeSet<String>>,
    /// All removed tasks that are not being stopped yet. The streams to other removed tasks end. `None` changes nothing.
    pub draining: Option<BTreeMap<String, Drain>>,
    /// The node has lost the managers or its data path, so others may serve what it cannot. `None` keeps the value.
    pub detached: Option<bool>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The target of redirects; 0 means 443.
    pub https_port: u16,
    /// In CIDR notation.
    pub trusted_proxies: Vec<String>,
    pub access_log: AccessLog,
    /// The HTTP ports of some other nodes' proxies.
    pub peers: Vec<SocketAddr>,
    /// The same of nodes that the cluster has lost, at each address that may still reach them.
    pub absent: Vec<SocketAddr>,
    /// `None` selects the proxy's own defaults. Tests lower them.
    pub limits: Option<Limits>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AccessLog {
    Off,
    All,
    /// Responses with a status of 500 or more, and those that a task cut short.
    #[default]
    #[serde(other)]
    Errors,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// Lowered to a third of the limit on open files.
    pub connections: usize,
    /// Requests in progress, including held ones.
    pub requests: usize,
    /// For the TLS handshake and the first request's head together.
    pub head_ms: u64,
    /// From the end of a connection's last request to the end of the next head.
    pub idle_ms: u64,
    /// For a client that reads nothing of a response, or sends nothing of a body other than gRPC's.
    pub stall_ms: u64,
    /// For a request or WebSocket with no data in either direction.
    pub silence_ms: u64,
    /// For one attempt to connect to a task.
    pub connect_ms: u64,
    /// For a request while no task accepts a connection.
    pub hold_ms: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 20_000,
            requests: 20_000,
            head_ms: 10_000,
            idle_ms: 75_000,
            stall_ms: 60_000,
            silence_ms: 3_600_000,
            connect_ms: 2_000,
            hold_ms: 60_000,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SentHost", into = "SentHost")]
pub struct Host {
    /// The id of its certificate, which may have no entry yet. `None` for plain HTTP.
    pub certificate: Option<String>,
    pub routes: Vec<Route>,
    /// HTTP-01 key authorizations, by token.
    pub challenges: BTreeMap<String, String>,
}

impl Host {
    /// Its certificate only completes the handshake, so visitors are not redirected to it.
    pub fn has_placeholder(&self) -> bool {
        (self.certificate.as_ref()).is_some_and(|id| id.starts_with("placeholder:"))
    }
}

/// A proxy of release 0.4 ignores what it does not know of a route, such as its login. Nor may it get only the host's other
/// routes, because they would match that route's paths. So it gets all routes of a host or none.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct SentHost {
    certificate: Option<String>,
    routes: Vec<Route>,
    routes_with_rules: Vec<Route>,
    challenges: BTreeMap<String, String>,
}

impl From<Host> for SentHost {
    fn from(host: Host) -> Self {
        let (routes, routes_with_rules) = match host.routes.iter().all(Route::is_plain) {
            true => (host.routes, Vec::new()),
            false => (Vec::new(), host.routes),
        };
        Self {
            certificate: host.certificate,
            routes,
            routes_with_rules,
            challenges: host.challenges,
        }
    }
}

impl From<SentHost> for Host {
    fn from(sent: SentHost) -> Self {
        Self {
            certificate: sent.certificate,
            routes: [sent.routes, sent.routes_with_rules].concat(),
            challenges: sent.challenges,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    pub service: String,
    pub address: SocketAddr,
    #[serde(default)]
    pub h2c: bool,
    /// It serves only the routes with one of these ports and protocols. `None` for all.
    #[serde(default)]
    pub targets: Option<Vec<(Option<u16>, Option<Protocol>)>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Drain {
    /// Streams end at once, and other requests after a few seconds.
    Urgent,
    /// All requests continue.
    #[serde(other)]
    Patient,
}

/// A private key and its certificate chain.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pem(pub String);

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pem(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json, to_value};

    fn host(second: Value) -> Host {
        from_value(json!({"routes": [{"path": "/", "service": "web"}, second]})).unwrap()
    }

    #[test]
    fn an_older_proxy_gets_no_route_of_a_host_that_it_would_serve_wrongly() {
        for (route, known) in [
            (json!({"path": "/a"}), 2),
            (json!({"rules": {"compress": true, "sticky": true}}), 2),
            (json!({"rules": {"allow": []}}), 0),
            (json!({"rules": {"login": {"kind": "basic", "users": ""}}}), 0),
            (json!({"rules": {"login": {"kind": "forward"}}}), 0),
            (json!({"rules": {"login": {"kind": "of a later release"}}}), 0),
            (json!({"rules": {"request_headers": {"x-user": ""}}}), 0),
            (json!({"rules": {"redirect": {}}}), 0),
            (json!({"rules": {"strip": true}}), 0),
            (json!({"exact": true}), 0),
            (json!({"port": 81}), 0),
            (json!({"protocol": "https"}), 0),
        ] {
            let host = host(route);
            let sent = to_value(&host).unwrap();
            assert_eq!(sent["routes"].as_array().unwrap().len(), known, "{host:?}");
            assert_eq!(from_value::<Host>(sent).unwrap(), host);
        }
    }
}
