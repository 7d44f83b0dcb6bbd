//! The routes and the certificate source of each host name.

use shoal_raft_objects::labels::HttpTls;
use shoal_raft_objects::{HttpRoutes, Service};
use shoal_raft_store::State;

/// Every routed host name, in order.
pub fn all(state: &State) -> impl Iterator<Item = (&str, HttpTls)> {
    state.http_hosts().map(|host| (host.as_str(), tls(state, host)))
}

/// Of the routes that name a source, the one with the shortest path decides.
pub fn tls(state: &State, host: &str) -> HttpTls {
    let named = routes(state, host)
        .into_iter()
        .rev()
        .find_map(|(_, http)| http.tls.clone());
    named.unwrap_or_else(|| HttpTls::default_for(host))
}

/// The longest path first.
pub(crate) fn routes<'a>(state: &'a State, host: &str) -> Vec<(&'a Service, &'a HttpRoutes)> {
    let services = state.services_of_host(host);
    let mut routes: Vec<_> = services
        .filter_map(|s| Some((&**s, s.http.as_deref()?)))
        .collect();
    routes.sort_by_key(|&(_, http)| std::cmp::Reverse((http.path.len(), &http.path)));
    routes
}
