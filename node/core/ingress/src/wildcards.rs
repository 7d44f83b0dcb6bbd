//! Names that have routes of their own below a routed wildcard.
//!
//! They share its certificate but not its routes: whoever can pick a name in the wildcard's application must not get the
//! other paths of such a name.

use crate::hosts;
use shoal_node_core_cluster::http::{self, guards};
use shoal_raft_objects::ServiceSpec;
use shoal_raft_objects::labels::HttpRoute;
use shoal_raft_store::State;

/// The routed wildcard that matches the name. One stack has both.
pub(crate) fn covering(state: &State, host: &str) -> Option<String> {
    let wildcard = http::wildcard_of(host);
    let is_routed = wildcard != host && state.services_of_host(&wildcard).next().is_some();
    is_routed.then_some(wildcard)
}

/// Names a path that the wildcard has served or guarded until the service gave one of its names a route.
pub(crate) fn hidden_path(state: &State, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Option<String> {
    let routes = |spec| http::requested(spec).ok().flatten().unwrap_or_default();
    let (own, known) = (routes(spec), old.map(routes).unwrap_or_default());
    let known = known.hosts();
    own.hosts().difference(&known).find_map(|host| {
        let wildcard = covering(state, host)?;
        let granted = hosts::routes(state, host).into_iter().map(|(_, route)| route);
        let wanted = own.all().filter(|route| route.hosts.contains(*host));
        let all: Vec<_> = granted.chain(wanted).collect();
        let successor = |wide: &HttpRoute| guards::serving(all.iter().copied(), host, wide.place());
        let wide = hosts::routes(state, &wildcard);
        let opened = wide.iter().find_map(|(_, wide)| {
            let route = successor(wide).filter(|it| it.is_forwarded())?;
            Some((&wide.path, guards::lacking(&wide.rules, &route.rules)?))
        });
        if let Some((path, label)) = opened {
            return Some(format!(
                "{host}{path} is open, although {wildcard}{path} has {label}: if you did not mean that, set the label for {host} too"
            ));
        }
        let (service, lost) = wide.into_iter().rfind(|(_, wide)| successor(wide).is_none())?;
        Some(format!(
            "{host}{} gets 404, because a name with a route of its own takes none from {wildcard}: \
             to keep that path, add {host} to the host names of service {}",
            lost.path, service.spec.name
        ))
    })
}
