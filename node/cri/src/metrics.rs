//! Metrics with cAdvisor's names, which kubelet serves under its feature gate `PodAndContainerStatsFromCRI`.

use crate::error::Result;
use crate::runtime::{Runtime, now};
use crate::sandbox::{Phase, Sandbox};
use crate::stats::number;
use shoal_api_cri::*;
use shoal_node_engine::Usage;

/// Name, help text and value. A name that ends in `_total` is a counter.
type Definition<T> = (&'static str, &'static str, fn(&T) -> Option<UInt64Value>);

/// The CRI's values are integers, so times are whole seconds.
const SECOND: u64 = 1_000_000_000;
const CONTAINER_LABELS: &[&str] = &["namespace", "pod", "id", "container", "name", "image"];
const INTERFACE_LABELS: &[&str] = &["namespace", "pod", "id", "interface"];

#[rustfmt::skip]
const OF_CONTAINER: &[Definition<Usage>] = &[
    ("container_cpu_usage_seconds_total", "CPU time", |u| number(u.cpu_ns / SECOND)),
    ("container_cpu_user_seconds_total", "CPU time in user mode", |u| number(u.user_ns / SECOND)),
    ("container_cpu_system_seconds_total", "CPU time in the kernel", |u| number(u.system_ns / SECOND)),
    ("container_cpu_cfs_periods_total", "Periods of the CPU quota", |u| number(u.periods)),
    ("container_cpu_cfs_throttled_periods_total", "Periods with throttling", |u| number(u.throttled_periods)),
    ("container_cpu_cfs_throttled_seconds_total", "Time throttled", |u| number(u.throttled_ns / SECOND)),
    ("container_memory_usage_bytes", "Memory, with the page cache", |u| number(u.memory)),
    ("container_memory_working_set_bytes", "Memory, without inactive files", |u| number(u.working_set())),
    ("container_memory_rss", "Bytes of anonymous memory", |u| number(u.anonymous)),
    ("container_memory_cache", "Bytes of page cache", |u| number(u.cache)),
    ("container_memory_swap", "Bytes of swap", |u| number(u.swap?)),
    ("container_oom_events_total", "OOM kills", |u| number(u.oom_kills)),
    ("container_threads", "Threads", |u| number(u.threads)),
    ("container_fs_reads_bytes_total", "Bytes read from block devices", |u| number(u.read_bytes)),
    ("container_fs_writes_bytes_total", "Bytes written to block devices", |u| number(u.written_bytes)),
    ("container_fs_reads_total", "Reads from block devices", |u| number(u.reads)),
    ("container_fs_writes_total", "Writes to block devices", |u| number(u.writes)),
];

#[rustfmt::skip]
const OF_INTERFACE: &[Definition<NetworkInterfaceUsage>] = &[
    ("container_network_receive_bytes_total", "Bytes received", |i| i.rx_bytes),
    ("container_network_receive_errors_total", "Receive errors", |i| i.rx_errors),
    ("container_network_transmit_bytes_total", "Bytes sent", |i| i.tx_bytes),
    ("container_network_transmit_errors_total", "Send errors", |i| i.tx_errors),
];

impl Runtime {
    pub(crate) fn list_metric_descriptors(
        &self,
        _: ListMetricDescriptorsRequest,
    ) -> Result<ListMetricDescriptorsResponse> {
        Ok(ListMetricDescriptorsResponse {
            descriptors: [
                describe(OF_CONTAINER, CONTAINER_LABELS),
                describe(OF_INTERFACE, INTERFACE_LABELS),
            ]
            .concat(),
        })
    }

    /// Blocks.
    pub(crate) fn list_pod_sandbox_metrics(
        &self,
        _: ListPodSandboxMetricsRequest,
    ) -> Result<ListPodSandboxMetricsResponse> {
        let ready = self
            .sandboxes
            .select("", |sandbox| sandbox.phase() == Phase::Ready);
        Ok(ListPodSandboxMetricsResponse {
            pod_metrics: ready.iter().map(|sandbox| self.pod_metrics(sandbox)).collect(),
        })
    }

    fn pod_metrics(&self, sandbox: &Sandbox) -> PodSandboxMetrics {
        let pod = sandbox.definition.config.metadata.clone().unwrap_or_default();
        let of_containers = self.members(sandbox).into_iter().filter_map(|container| {
            let (usage, record) = (
                self.engine.pods.usage(&container.handle)?,
                &container.handle.view().record,
            );
            let name = &container.config.metadata.as_ref()?.name;
            Some(ContainerMetrics {
                container_id: record.id.clone(),
                metrics: read(
                    OF_CONTAINER,
                    &usage,
                    &[
                        &pod.namespace,
                        &pod.name,
                        &record.id,
                        name,
                        &record.name,
                        &record.config.image,
                    ],
                ),
            })
        });
        let of_interface = |interface: &NetworkInterfaceUsage| {
            read(
                OF_INTERFACE,
                interface,
                &[&pod.namespace, &pod.name, sandbox.id(), &interface.name],
            )
        };
        PodSandboxMetrics {
            pod_sandbox_id: sandbox.id().into(),
            metrics: self.interfaces(sandbox).iter().flat_map(of_interface).collect(),
            container_metrics: of_containers.collect(),
        }
    }
}

fn describe<T>(table: &[Definition<T>], labels: &[&str]) -> Vec<MetricDescriptor> {
    table
        .iter()
        .map(|&(name, help, _)| MetricDescriptor {
            name: name.into(),
            help: help.into(),
            label_keys: labels.iter().copied().map(String::from).collect(),
        })
        .collect()
}

fn read<T>(table: &[Definition<T>], source: &T, labels: &[&str]) -> Vec<Metric> {
    let metric = |&(name, _, value): &Definition<T>| {
        let kind = if name.ends_with("_total") {
            MetricType::Counter
        } else {
            MetricType::Gauge
        };
        Some(Metric {
            name: name.into(),
            timestamp: now(),
            metric_type: kind.into(),
            label_values: labels.iter().copied().map(String::from).collect(),
            value: Some(value(source)?),
        })
    };
    table.iter().filter_map(metric).collect()
}
