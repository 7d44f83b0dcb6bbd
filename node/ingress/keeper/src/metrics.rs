//! The proxy's counters as Prometheus metrics. They start at zero with each process.

use crate::process::Run;
use shoal_node_ingress_protocol::{DURATION_BOUNDS_MS, Request, ServiceCounters};
use shoal_node_metrics::{Labels, Scrape};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(2);

pub async fn add(out: &mut Scrape, run: &Run) {
    let call = async { run.connect().await?.call(&Request::Counters).await };
    let Ok(Ok(response)) = tokio::time::timeout(TIMEOUT, call).await else {
        return;
    };
    let counters = response.counters.unwrap_or_default();
    out.gauge(
        "shoal_ingress_connections",
        "Open connections of clients",
        response.connections as f64,
    );
    for (name, help, value) in [
        (
            "shoal_ingress_unrouted_requests",
            "Requests for no service",
            counters.unrouted,
        ),
        (
            "shoal_ingress_failed_handshakes",
            "Failed TLS handshakes",
            counters.failed_handshakes,
        ),
        (
            "shoal_ingress_refused_connections",
            "Connections over the limit",
            counters.refused_connections,
        ),
        (
            "shoal_ingress_dropped_log_lines",
            "Lines missing from the access log",
            counters.dropped_log_lines,
        ),
    ] {
        out.counters(name, help, [(Labels::default(), value as f64)]);
    }
    let services = counters.services.iter();
    let services: Vec<_> = services
        .map(|(name, of)| (Labels::new([("service", name.as_str())]), of))
        .collect();
    let each = |value: fn(&ServiceCounters) -> u64| {
        services
            .iter()
            .map(move |(labels, of)| (labels, value(of) as f64))
    };
    out.gauges(
        "shoal_ingress_active_requests",
        "Requests in progress",
        each(|of| of.active),
    );
    out.counters(
        "shoal_ingress_received_bytes",
        "Bytes of request bodies",
        each(|of| of.received_bytes),
    );
    out.counters(
        "shoal_ingress_sent_bytes",
        "Bytes of response bodies",
        each(|of| of.sent_bytes),
    );
    out.counters(
        "shoal_ingress_retries",
        "Repeated attempts to reach a task",
        each(|of| of.retries),
    );
    let by_class = services.iter().flat_map(|(labels, of)| {
        (1..)
            .zip(of.responses)
            .map(|(class, count)| (labels.with("code", &format!("{class}xx")), count as f64))
    });
    out.counters("shoal_ingress_requests", "Finished requests", by_class);
    out.histograms(
        "shoal_ingress_request_duration_seconds",
        "Time until the response's head",
        &DURATION_BOUNDS_MS.map(|ms| ms as f64 / 1e3),
        services
            .iter()
            .map(|(labels, of)| (labels, &of.durations[..], of.duration_us as f64 / 1e6)),
    );
}
