//! Requests and responses.

use crate::table::Update;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Raised when a daemon must know whether a proxy understands something new.
pub const VERSION: u32 = 1;

/// The inclusive upper bounds of [`ServiceCounters::durations`].
pub const DURATION_BOUNDS_MS: [u64; 10] = [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// The daemon sends this or an update every 2 s, which shows that it runs.
    Status,
    Counters,
    /// Is in effect for all new requests when the response arrives.
    Update(Update),
    /// Replaces the listeners with the attached ones, one for each element. Open connections stay.
    Listen(Vec<Scheme>),
    /// The response has copies of the listeners attached, in the order of [`Response::listeners`].
    Listeners,
    /// Closes the listeners before the response, and exits with status 0 after the last connection.
    Retire,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scheme {
    Http,
    Https,
}

/// The proxy's state after a request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Response {
    pub version: u32,
    /// Why the request changed nothing.
    pub error: Option<String>,
    pub listeners: Vec<Scheme>,
    pub retiring: bool,
    pub connections: u64,
    /// Removed backends that still have requests or WebSockets.
    pub busy: BTreeSet<String>,
    /// Why certificates are unusable, by id. An earlier certificate of the same id stays in use.
    pub refused: BTreeMap<String, String>,
    /// The cause for each task that fails most requests: `refused`, `unreachable`, `silent`, `broken` or `server-error`.
    pub failing: BTreeMap<String, String>,
    /// Those of `failing` that also fail most requests without the URLs that never work.
    pub at_fault: BTreeSet<String>,
    /// The tasks that have given a visitor of this process a good response.
    pub proven: BTreeSet<String>,
    /// The names of services for which requests have found no task for longer than an update takes.
    pub unserved: BTreeSet<String>,
    /// Only for [`Request::Counters`].
    pub counters: Option<Counters>,
}

/// Totals since the process started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    /// By name, for services that have a route.
    pub services: BTreeMap<String, ServiceCounters>,
    /// Requests for no service: redirects, challenges, unknown hosts and invalid requests.
    pub unrouted: u64,
    pub failed_handshakes: u64,
    pub refused_connections: u64,
    pub dropped_log_lines: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceCounters {
    /// Finished requests by status class, 1xx to 5xx.
    pub responses: [u64; 5],
    /// Finished requests by the time until the response's head; not cumulative. The last element has no bound.
    pub durations: [u64; DURATION_BOUNDS_MS.len() + 1],
    pub duration_us: u64,
    /// Of bodies.
    pub received_bytes: u64,
    pub sent_bytes: u64,
    pub retries: u64,
    /// Requests in progress now.
    pub active: u64,
}
