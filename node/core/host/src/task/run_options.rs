//! The effect of `shoal.run.*` labels on a task's container, and whether this node allows it.

use crate::{binds, cpuset, devices, selinux, sizes};
use shoal_api_types::container::{
    CreateRequest, DeviceMapping, DeviceRequest, PortBinding, PortMap, ThrottleDevice,
};
use shoal_api_types::swarm::AllowList;
use shoal_api_types::swarm::run_options::{
    GPU_RESOURCE, Kind, Setting, permissions, publish_address, settings,
};
use shoal_raft_objects::Task;
use shoal_raft_objects::node::GenericResource;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

#[cfg(test)]
mod tests;

/// The node decides last: the scheduler may have seen an earlier list, or be of a build that reads none.
pub fn admit(task: &Task, allowed: &AllowList) -> Result<(), String> {
    match permissions(&task.spec)?
        .iter()
        .find(|needed| !allowed.grants(needed))
    {
        Some(missing) => Err(format!(
            "this node does not allow {missing} in services (shoald --service-allow)"
        )),
        None => Ok(()),
    }
}

/// The GPUs among a node's CDI devices. Only `VENDOR/gpu=NUMBER` counts: `all` and UUIDs name the same ones again.
pub fn offered_gpus<'a>(cdi_devices: impl Iterator<Item = &'a str>) -> impl Iterator<Item = GenericResource> {
    let is_gpu = |name: &&str| {
        name.split_once("/gpu=")
            .is_some_and(|(_, index)| index.parse::<u16>().is_ok())
    };
    cdi_devices.filter(is_gpu).map(|name| GenericResource::Named {
        kind: GPU_RESOURCE.into(),
        value: name.into(),
    })
}

pub(super) fn apply(task: &Task, request: &mut CreateRequest) -> Result<(), String> {
    for Setting { option, value } in settings(&task.spec)? {
        set(option.kind, value, task, request)
            .map_err(|why| format!("invalid label {}={value}: {why}", option.label()))?;
    }
    Ok(())
}

fn set(kind: Kind, value: &str, task: &Task, request: &mut CreateRequest) -> Result<(), String> {
    let host = &mut request.host_config;
    let limits = &mut host.resources;
    let count = |text: &str| number(text, 1..=i64::MAX);
    match kind {
        _ if value.is_empty() => return Err("the value is empty".into()),
        Kind::Privileged => host.privileged = switch(value)?,
        Kind::Device if value.starts_with('/') => limits.devices.push(host_device(value)?),
        Kind::Device => limits.device_requests.push(cdi_device(value)?),
        Kind::DeviceCgroupRule => limits
            .device_cgroup_rules
            .push(devices::parse_rule(value).map(|_| value.into())?),
        Kind::Gpus => limits.device_requests.push(gpus(value, task)?),
        Kind::PublishAddress => bind(value, task, &mut host.port_bindings)?,
        Kind::Pid => host.pid_mode = one_of(value, &["host"])?,
        Kind::Ipc => host.ipc_mode = one_of(value, &["host", "private", "shareable", "none"])?,
        Kind::Uts => host.uts_mode = one_of(value, &["host"])?,
        Kind::Userns => host.userns_mode = one_of(value, &["host"])?,
        Kind::Cgroupns => host.cgroupns_mode = one_of(value, &["host", "private"])?,
        // For `docker run` the client translates this one.
        Kind::SecurityOpt if value == "systempaths=unconfined" => {
            host.masked_paths = Vec::new().into();
            host.readonly_paths = Vec::new().into();
        }
        Kind::SecurityOpt if value.starts_with("apparmor=") => host.security_opt.push(value.into()),
        Kind::SecurityOpt if value.starts_with("label=") => {
            host.security_opt.push(value.into());
            selinux::Options::parse(&host.security_opt)?;
        }
        Kind::SecurityOpt => host.security_opt.push(one_of(value, SECURITY_OPTIONS)?),
        Kind::Runtime => host.runtime = value.into(),
        Kind::CgroupParent => limits.cgroup_parent = value.into(),
        Kind::OomKillDisable => limits.oom_kill_disable = Some(switch(value)?),
        Kind::ShmSize => host.shm_size = size(value)?,
        Kind::CpusetCpus => limits.cpuset_cpus = cpuset::parse(value).map(|_| value.into())?,
        Kind::CpusetMems => limits.cpuset_mems = cpuset::parse(value).map(|_| value.into())?,
        Kind::CpuShares => limits.cpu_shares = number(value, 2..=262_144)?,
        Kind::BlkioWeight => limits.blkio_weight = number(value, 10..=1000)?,
        Kind::DeviceReadBps => limits.blkio_device_read_bps.push(throttle(value, size)?),
        Kind::DeviceWriteBps => limits.blkio_device_write_bps.push(throttle(value, size)?),
        Kind::DeviceReadIops => limits.blkio_device_read_iops.push(throttle(value, count)?),
        Kind::DeviceWriteIops => limits.blkio_device_write_iops.push(throttle(value, count)?),
        Kind::Domainname => request.config.domainname = value.into(),
        Kind::Umask => {
            let mask = u32::from_str_radix(value, 8).ok().filter(|mask| *mask <= 0o777);
            host.umask = Some(mask.ok_or("it should be an octal number up to 777")?);
        }
    }
    Ok(())
}

const SECURITY_OPTIONS: &[&str] = &[
    "seccomp=unconfined",
    "apparmor=PROFILE",
    "label=OPTION",
    "systempaths=unconfined",
    "writable-cgroups=true",
    "no-new-privileges",
    "no-new-privileges=true",
];

fn one_of(value: &str, known: &[&str]) -> Result<String, String> {
    match known.contains(&value) {
        true => Ok(value.to_owned()),
        false => Err(format!("it should be {}", known.join(" or "))),
    }
}

fn switch(value: &str) -> Result<bool, String> {
    Ok(one_of(value, &["true", "false"])? == "true")
}

fn number<T: FromStr + PartialOrd + Display>(value: &str, range: RangeInclusive<T>) -> Result<T, String> {
    let number = value.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("it should be a number from {} to {}", range.start(), range.end()))
}

fn size(value: &str) -> Result<i64, String> {
    let bytes = sizes::bytes(value).filter(|bytes| *bytes > 0);
    bytes.ok_or_else(|| "it should be a size such as 256m".into())
}

fn throttle(value: &str, parse_rate: fn(&str) -> Result<i64, String>) -> Result<ThrottleDevice, String> {
    let (path, rate) = value.rsplit_once(':').ok_or("it should be DEVICE:RATE")?;
    Ok(ThrottleDevice {
        path: clean_path(path)?,
        rate: parse_rate(rate)?.unsigned_abs(),
    })
}

/// Allow-lists compare text, so a path has one spelling.
fn clean_path(path: &str) -> Result<String, String> {
    match path.starts_with('/') && binds::clean(path) == path {
        true => Ok(path.to_owned()),
        false => Err(format!(
            "{path:?} should be an absolute path without dots or spare slashes"
        )),
    }
}

fn host_device(value: &str) -> Result<DeviceMapping, String> {
    let (source, target, access) = match value.split(':').collect::<Vec<_>>()[..] {
        [source] => (source, source, "rwm"),
        [source, access] if devices::access_is_valid(access) => (source, source, access),
        [source, target] => (source, target, "rwm"),
        [source, target, access] if devices::access_is_valid(access) => (source, target, access),
        _ => return Err("it should be HOST_PATH[:CONTAINER_PATH][:rwm]".into()),
    };
    Ok(DeviceMapping {
        path_on_host: clean_path(source)?,
        path_in_container: clean_path(target)?,
        cgroup_permissions: access.into(),
    })
}

fn cdi_device(value: &str) -> Result<DeviceRequest, String> {
    match value.split_once('=') {
        Some((kind, name)) if kind.contains('/') && !name.is_empty() => Ok(cdi_request(vec![value.into()])),
        _ => Err("it should be an absolute path or vendor.com/class=name".into()),
    }
}

fn cdi_request(names: Vec<String>) -> DeviceRequest {
    DeviceRequest {
        driver: "cdi".into(),
        device_ids: names.into(),
        ..DeviceRequest::default()
    }
}

/// A count stands for the GPUs that the scheduler reserved for the task.
fn gpus(value: &str, task: &Task) -> Result<DeviceRequest, String> {
    if value == "all" {
        return Ok(DeviceRequest {
            count: -1,
            capabilities: vec![vec!["gpu".into()]].into(),
            ..DeviceRequest::default()
        });
    }
    let count = number(value, 1..=1024).map_err(|why| format!("{why}, or all"))?;
    let reserved = task.generic.iter().filter_map(|resource| match resource {
        GenericResource::Named { kind, value } if kind == GPU_RESOURCE => Some(value.clone()),
        _ => None,
    });
    Ok(cdi_request(reserved.take(count).collect()))
}

/// Narrows the bindings that `value` names to its address. A port that is named twice gets both addresses.
fn bind(value: &str, task: &Task, ports: &mut PortMap) -> Result<(), String> {
    let (address, only) = publish_address(value).ok_or("it should be ADDRESS or ADDRESS:PUBLISHED_PORT")?;
    let is_named = |published: u16| only.is_none_or(|only| only == published);
    let named = || task.ports.iter().filter(|port| is_named(port.published_port));
    if named().next().is_none() {
        return Err("the service publishes no such port".into());
    }
    if let Some(port) = named().find(|port| port.publish_mode != "host") {
        return Err(format!(
            "target port {} needs mode=host: the routing mesh listens on every address",
            port.target_port
        ));
    }
    for bindings in ports.to_mut().values_mut().map(|bindings| bindings.to_mut()) {
        for binding in std::mem::take(bindings) {
            let narrowed = is_named(binding.host_port.parse().unwrap_or(0));
            if narrowed {
                bindings.push(PortBinding {
                    host_ip: address.to_string(),
                    ..binding.clone()
                });
            }
            if !narrowed || !binding.host_ip.is_empty() {
                bindings.push(binding);
            }
        }
        bindings.sort();
        bindings.dedup();
    }
    Ok(())
}
