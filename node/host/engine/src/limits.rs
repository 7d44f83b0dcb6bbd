//! Converts the limits of the API to those of `core/host`.

use crate::error::{Result, system};
use crate::host::Host;
use oci_spec::runtime::{LinuxHugepageLimitBuilder, LinuxResources};
use shoal_api_types::container::{Resources, ThrottleDevice};
use shoal_node_core_host::limit_support::Support;
use shoal_node_core_host::ocispec::resources::{DeviceLimit, DeviceLimits, Limits};
use shoal_node_core_pod::ExtraLimits;
use std::os::unix::fs::MetadataExt;

/// Discards those limits of a build step that the host cannot enforce, and returns the warnings. A rootless host refuses them.
pub fn discard_unsupported(host: &Host, support: &Support, step: &mut Limits) -> Result<Vec<String>> {
    let mut asked = Resources {
        memory: step.memory,
        memory_reservation: step.memory_reservation,
        memory_swap: step.memory_swap,
        memory_swappiness: step.memory_swappiness,
        oom_kill_disable: Some(step.oom_kill_disable),
        nano_cpus: step.nano_cpus,
        cpu_shares: step.cpu_shares,
        cpu_period: step.cpu_period,
        cpu_quota: step.cpu_quota,
        cpu_realtime_period: step.cpu_realtime_period,
        cpu_realtime_runtime: step.cpu_realtime_runtime,
        cpuset_cpus: step.cpuset_cpus.clone(),
        cpuset_mems: step.cpuset_mems.clone(),
        pids_limit: step.pids,
        blkio_weight: step.blkio_weight,
        ..Resources::default()
    };
    host.admit(|own| own.against_limits(&asked))?;
    let warnings = support.discard(&mut asked);
    *step = Limits {
        devices: std::mem::take(&mut step.devices),
        ..Limits::of(&asked)
    };
    Ok(warnings)
}

/// With the devices that are named, looked up on this host.
pub fn with_devices(r: &Resources) -> Result<Limits> {
    let weights = r.blkio_weight_device.iter();
    let rates = |list: &[ThrottleDevice]| {
        list.iter()
            .map(|d| device(&d.path, d.rate))
            .collect::<Result<Vec<_>>>()
    };
    Ok(Limits {
        devices: DeviceLimits {
            weight: weights
                .map(|d| device(&d.path, d.weight.into()))
                .collect::<Result<_>>()?,
            read_bps: rates(&r.blkio_device_read_bps)?,
            write_bps: rates(&r.blkio_device_write_bps)?,
            read_iops: rates(&r.blkio_device_read_iops)?,
            write_iops: rates(&r.blkio_device_write_iops)?,
        },
        ..Limits::of(r)
    })
}

pub fn add_extra(resources: &mut LinuxResources, extra: &ExtraLimits) {
    let pages = extra.hugepages.iter().filter_map(|(size, bytes)| {
        let limit = LinuxHugepageLimitBuilder::default().page_size(size.clone());
        limit
            .limit(i64::try_from(*bytes).unwrap_or(i64::MAX))
            .build()
            .ok()
    });
    resources.set_hugepage_limits(Some(pages.collect()));
    if !extra.unified.is_empty() {
        resources.set_unified(Some(extra.unified.clone().into_iter().collect()));
    }
}

fn device(path: &str, value: u64) -> Result<DeviceLimit> {
    let metadata =
        std::fs::metadata(path).map_err(|e| system(format!("stat {path}: {}", crate::error::plain(&e))))?;
    Ok(DeviceLimit {
        major: rustix::fs::major(metadata.rdev()).into(),
        minor: rustix::fs::minor(metadata.rdev()).into(),
        value,
    })
}
