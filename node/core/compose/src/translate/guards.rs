//! Refuses a routed service whose pages would be public although the file protects them. The file confirms by stating its choice.

use super::{Project, ports};
use crate::reader::Entry;
use shoal_api_types::labels::{HTTP_PORT, PRIVATE_PORTS, http_key, http_labels};
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_cluster::http::{self, unguarded};
use shoal_node_core_network::private;

/// The characters of a user's label that a refusal repeats.
const SHOWN_MAX: usize = 100;

pub(super) fn check(project: &Project<'_>, service: &Entry<'_>, spec: &ServiceSpec) {
    let Ok(Some(own)) = http::requested(spec) else {
        return;
    };
    if !own.routes.iter().any(|route| route.is_forwarded()) {
        return;
    }
    if let Some(message) = unapplied_label(spec) {
        service.refuse(message);
    }
    let stated = service.value["deploy"]["labels"][PRIVATE_PORTS]
        .as_str()
        .map(str::to_owned);
    let stated = private::targets(stated.as_ref()).unwrap_or_default();
    let bypass = ports::read(project, service).into_iter().find(|port| {
        port.address.is_none()
            && !stated.contains(&port.config.target_port)
            && unguarded::bypasses(spec, &own.routes, &port.config)
    });
    if let Some(ports::Port { config, .. }) = bypass {
        let target = config.target_port;
        let published = if config.published_port == 0 {
            target
        } else {
            config.published_port
        };
        service.get("ports").refuse(format!(
            "the container's port {target} would be open without the login or the allowed addresses of its route: \
             remove it from `ports`, or write 127.0.0.1:{published}:{target}. If the route uses another port, set {HTTP_PORT}. \
             To confirm that it is open to everyone, write 0.0.0.0:{published}:{target}"
        ));
    }
}

fn unapplied_label(spec: &ServiceSpec) -> Option<String> {
    let lacks = |key: &str| http_labels(&spec.labels).all(|(label, _)| http_key(label).1 != key);
    let (what, key, open) = if let Some(label) = unguarded::traefik_login(spec).filter(|_| lacks("auth")) {
        (format!("the login in {label:.SHOWN_MAX$}"), "auth", "off")
    } else if let Some(label) = unguarded::traefik_allow_list(spec).filter(|_| lacks("allow")) {
        (
            format!("the list of addresses in {label:.SHOWN_MAX$}"),
            "allow",
            "all",
        )
    } else {
        let names = unguarded::foreign_middleware(spec).filter(|_| lacks("auth") && lacks("allow"))?;
        (
            format!("Traefik's middleware {names:.SHOWN_MAX$}, which may be a login"),
            "auth",
            "off",
        )
    };
    Some(format!(
        "its route would be public, because the ingress does not apply {what}: set shoal.http.{key}. \
         To confirm that the route needs no such protection, set it to {open}, or remove Traefik's label"
    ))
}
