//! Metrics of each running container, under cAdvisor's names, which dashboards know. Container labels are left out,
//! because users could create any number of series with them.

use futures_util::{StreamExt, stream};
use shoal_api_backend::Listed;
use shoal_api_types::container::{NetworkStats, Stats};
use shoal_node_engine::Engine;
use shoal_node_metrics::{Labels, Scrape};
use std::sync::Arc;

const CONCURRENT_READS: usize = 8;

/// A name, its help text and its value.
type Metric<T> = (&'static str, &'static str, fn(&T) -> u64);

/// In nanoseconds.
const CPU: [Metric<Stats>; 4] = [
    ("container_cpu_usage_seconds", "CPU time", |s| {
        s.cpu_stats.cpu_usage.total_usage
    }),
    ("container_cpu_user_seconds", "User CPU time", |s| {
        s.cpu_stats.cpu_usage.usage_in_usermode
    }),
    ("container_cpu_system_seconds", "System CPU time", |s| {
        s.cpu_stats.cpu_usage.usage_in_kernelmode
    }),
    ("container_cpu_cfs_throttled_seconds", "Time throttled", |s| {
        s.cpu_stats.throttling_data.throttled_time
    }),
];

const GAUGES: [Metric<Stats>; 5] = [
    ("container_memory_usage_bytes", "Memory with page cache", |s| {
        s.memory_stats.usage
    }),
    ("container_memory_working_set_bytes", "Working set", |s| {
        s.memory_stats.usage.saturating_sub(inactive(s))
    }),
    ("container_spec_memory_limit_bytes", "Memory limit", |s| {
        s.memory_stats.limit
    }),
    // As a counter it would get the suffix `_total`, which cAdvisor's name lacks.
    ("container_memory_failcnt", "Hits of the memory limit", |s| {
        s.memory_stats.failcnt
    }),
    ("container_processes", "Processes", |s| s.pids_stats.current),
];

const NETWORK: [Metric<NetworkStats>; 4] = [
    ("container_network_receive_bytes", "Bytes received", |n| {
        n.rx_bytes
    }),
    ("container_network_transmit_bytes", "Bytes sent", |n| n.tx_bytes),
    (
        "container_network_receive_packets_dropped",
        "Incoming packets dropped",
        |n| n.rx_dropped,
    ),
    (
        "container_network_transmit_packets_dropped",
        "Outgoing packets dropped",
        |n| n.tx_dropped,
    ),
];

pub(super) async fn add(out: &mut Scrape, engine: &Engine, running: Vec<Arc<Listed>>) {
    let read = |one: Arc<Listed>| async move {
        let mut samples = engine.containers.stats(&one.id, false, true).await.ok()?;
        let stats = samples.next().await?.ok()?;
        let name = one.names.first().map_or("", |name| name.trim_start_matches('/'));
        let labels = vec![
            ("id", one.id.clone()),
            ("image", one.image.clone()),
            ("name", name.into()),
        ];
        Some((labels, stats))
    };
    let all = stream::iter(running).map(read).buffer_unordered(CONCURRENT_READS);
    let all: Vec<(Labels, Stats)> = all.filter_map(std::future::ready).collect().await;
    let series = |value: fn(&Stats) -> u64, unit: f64| {
        all.iter()
            .map(move |(labels, stats)| (labels.clone(), value(stats) as f64 / unit))
    };
    for (name, help, value) in CPU {
        out.counters(name, help, series(value, 1e9));
    }
    for (name, help, value) in GAUGES {
        out.gauges(name, help, series(value, 1.0));
    }
    out.counters(
        "container_fs_reads_writes_bytes",
        "Bytes read and written",
        series(disk_bytes, 1.0),
    );
    for (name, help, value) in NETWORK {
        let interfaces = all.iter().flat_map(|(labels, stats)| {
            stats.networks.iter().map(move |(interface, traffic)| {
                let mut labels = labels.clone();
                labels.insert(2, ("interface", interface.clone()));
                (labels, value(traffic) as f64)
            })
        });
        out.counters(name, help, interfaces);
    }
}

fn disk_bytes(stats: &Stats) -> u64 {
    let entries = stats.blkio_stats.io_service_bytes_recursive.iter();
    let counts = |op: &str| op.eq_ignore_ascii_case("read") || op.eq_ignore_ascii_case("write");
    entries
        .filter(|entry| counts(&entry.op))
        .map(|entry| entry.value)
        .sum()
}

/// Reclaimable page cache, under its name in cgroup v1 or v2.
fn inactive(stats: &Stats) -> u64 {
    let detail = &stats.memory_stats.stats;
    let number = detail
        .get("total_inactive_file")
        .or_else(|| detail.get("inactive_file"));
    number.copied().unwrap_or(0)
}
