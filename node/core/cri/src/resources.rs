//! A container's limits, in both directions. Zero means "not set" on both sides.

use crate::{Result, refuse};
use shoal_api_cri::{HugepageLimit, LinuxContainerResources};
use shoal_api_types::container::{HostConfig, Resources};
use shoal_node_core_pod::ExtraLimits;

pub fn to_engine(given: &LinuxContainerResources, cgroup_v2: bool) -> Result<(Resources, ExtraLimits)> {
    if !cgroup_v2 && !given.unified.is_empty() {
        return refuse("unified limits need cgroup v2");
    }
    let memory = given.memory_limit_in_bytes;
    if given.cpu_shares < 0 || given.cpu_period < 0 || memory < 0 {
        return refuse("CPU shares, CPU period and memory limit cannot be negative");
    }
    let extra = ExtraLimits {
        hugepages: given
            .hugepage_limits
            .iter()
            .map(|pages| (pages.page_size.clone(), pages.limit))
            .collect(),
        unified: given.unified.clone(),
    };
    // Both become names of files.
    if let Some(name) = extra
        .hugepages
        .keys()
        .chain(extra.unified.keys())
        .find(|name| name.is_empty() || name.contains('/'))
    {
        return refuse(format!("invalid page size or cgroup file {name:?}"));
    }
    let resources = Resources {
        cpu_shares: given.cpu_shares,
        cpu_period: given.cpu_period,
        cpu_quota: given.cpu_quota,
        cpuset_cpus: given.cpuset_cpus.clone(),
        cpuset_mems: given.cpuset_mems.clone(),
        memory,
        // No swap unless requested. Docker's default is as much swap as memory.
        memory_swap: match given.memory_swap_limit_in_bytes {
            0 => memory,
            sum => sum,
        },
        ..Resources::default()
    };
    Ok((resources, extra))
}

pub fn from_engine(host: &HostConfig, extra: &ExtraLimits) -> LinuxContainerResources {
    let limits = &host.resources;
    LinuxContainerResources {
        cpu_period: limits.cpu_period,
        cpu_quota: limits.cpu_quota,
        cpu_shares: limits.cpu_shares,
        memory_limit_in_bytes: limits.memory,
        memory_swap_limit_in_bytes: limits.memory_swap,
        oom_score_adj: host.oom_score_adj,
        cpuset_cpus: limits.cpuset_cpus.clone(),
        cpuset_mems: limits.cpuset_mems.clone(),
        hugepage_limits: extra
            .hugepages
            .iter()
            .map(|(size, limit)| HugepageLimit {
                page_size: size.clone(),
                limit: *limit,
            })
            .collect(),
        unified: extra.unified.clone(),
    }
}
