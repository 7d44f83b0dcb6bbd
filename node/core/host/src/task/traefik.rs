//! Services behind Traefik, which learns of their tasks by polling and acknowledges nothing.

use shoal_api_types::go::parse_bool;
use shoal_api_types::labels::has_http_routes;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long Traefik may route by an outdated list: it polls every 15 s, and delays a change by up to 2 s.
pub const REFRESH_TIME: Duration = Duration::from_secs(20);

/// Whether these labels, of a service or a container, give Traefik a route. Its default needs no `traefik.enable`.
pub fn has_route(labels: &BTreeMap<String, String>) -> bool {
    let mut has_router = false;
    for (key, value) in labels {
        let key = key.to_ascii_lowercase();
        if key == "traefik.enable" {
            return parse_bool(value) == Some(true);
        }
        has_router |= key.starts_with("traefik.") && key.contains(".routers.");
    }
    has_router
}

/// A TCP route may lead to a database.
pub fn has_http_route(labels: &BTreeMap<String, String>) -> bool {
    let is_http = |key: &String| key.to_ascii_lowercase().starts_with("traefik.http.");
    has_route(labels) && labels.keys().any(is_http)
}

/// The rules of its routers, such as ``Host(`shop.example`)``.
pub fn rules(labels: &BTreeMap<String, String>) -> impl Iterator<Item = &String> {
    let is_rule = |key: &str| key.starts_with("traefik.") && key.ends_with(".rule");
    labels
        .iter()
        .filter(move |(key, _)| is_rule(&key.to_ascii_lowercase()))
        .map(|(_, rule)| rule)
}

/// Whether Traefik's Swarm provider sends visitors to a service with these labels. Beside a route of the ingress they are leftovers.
pub fn polls(service_labels: &BTreeMap<String, String>) -> bool {
    has_route(service_labels) && !has_http_routes(service_labels)
}
