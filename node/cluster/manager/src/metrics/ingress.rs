//! The state of the ingress's proxies and certificates. Each node counts its own requests.

use shoal_api_types::ingress::{CertificateState, ProxyState};
use shoal_node_core_cluster::http;
use shoal_node_core_ingress::status;
use shoal_node_metrics::{Labels, Scrape};
use shoal_raft_consensus::State;
use shoal_raft_objects::Time;
use std::collections::BTreeMap;

pub(super) fn add(out: &mut Scrape, state: &State, wall: Time) {
    if http::enabled(state).is_none() {
        return;
    }
    let status = status::of(state, wall);
    let serving = status.nodes.iter().map(|node| {
        let labels = Labels::new([("id", node.node_id.as_str()), ("name", &node.node)]);
        (labels, f64::from(node.state == ProxyState::Serving))
    });
    out.gauges(
        "shoal_ingress_proxy_serving",
        "Whether a node's proxy serves",
        serving,
    );

    // A host has one certificate, and may have several routes.
    let certificates: BTreeMap<_, _> = status
        .routes
        .iter()
        .filter_map(|route| {
            Some((
                [("host", route.host.as_str()), ("stack", &route.stack)],
                route.certificate.as_ref()?,
            ))
        })
        .collect();
    out.gauges(
        "shoal_ingress_certificate_healthy",
        "Whether a host name has a certificate that is not about to expire",
        certificates.iter().map(|(labels, it)| {
            (
                Labels::new(*labels),
                f64::from(it.state == CertificateState::Valid),
            )
        }),
    );
    out.gauges(
        "shoal_ingress_certificate_expiry_timestamp_seconds",
        "Unix time at which a host name's certificate expires",
        certificates
            .iter()
            .filter_map(|(labels, it)| Some((Labels::new(*labels), it.not_after?.seconds as f64))),
    );
}
