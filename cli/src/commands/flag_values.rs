//! Checks the form of flags' values before a command runs, as Docker's CLI does.

use super::container::options::{device, endpoint, expand_ports, is_cdi, restart, ulimit};
use super::service::{lists, options as service, references};
use super::values::{extra_host, mount};
use crate::format::{bytes_of, duration_of};
use crate::leaf::{Leaf, Session};
use crate::parse::{filters_of, list, nano_cpus, segment, text};
use anyhow::{Context, Result, ensure};
use clap::{ArgMatches, Command};
use std::net::IpAddr;
use std::path::Path;

/// The commands of other nouns are Shoal's own, and have further units.
const DOCKER_NOUNS: &str = "builder config container context image network node plugin search secret service stack swarm system volume";

pub fn check(leaf: &Leaf, m: &ArgMatches) -> Result<()> {
    if !DOCKER_NOUNS.split(' ').any(|noun| noun == leaf.path[0]) {
        return Ok(());
    }
    let command = (leaf.args)(Command::new("shoal"));
    for arg in command.get_arguments() {
        let (Some(flag), Ok(Some(values))) =
            (arg.get_long(), m.try_get_many::<String>(arg.get_id().as_str()))
        else {
            continue;
        };
        let kind = arg
            .get_value_names()
            .and_then(|names| names.first())
            .map_or("", |name| name.as_str());
        for value in values {
            check_type(kind, value)
                .and_then(|()| check_flag(leaf.path, flag.trim_end_matches("-add"), value))
                .with_context(|| format!("invalid argument {value:?} for --{flag}"))?;
        }
    }
    Ok(())
}

fn check_type(kind: &str, value: &str) -> Result<()> {
    match kind {
        "int" => _ = value.parse::<i64>()?,
        "float" => _ = value.parse::<f64>()?,
        "decimal" => _ = nano_cpus(value)?,
        "duration" => _ = duration_of(value)?,
        "bytes" if value != "-1" => _ = bytes_of(value)?,
        _ => {}
    }
    Ok(())
}

fn check_flag(path: &[&str], flag: &str, value: &str) -> Result<()> {
    let is_service = path[0] == "service";
    let is_new_container = matches!(path, ["container", "run" | "create"]);
    match flag {
        "filter" => _ = filters_of(&[value.into()])?,
        "log-opt" if is_service => ensure!(!value.is_empty(), "it is empty"),
        "env" | "build-arg" | "label" | "container-label" if path[0] != "node" => {
            ensure!(!value.is_empty() && !value.starts_with('='), "the name is empty");
        }
        "tag" => _ = shoal_node_core_image::Reference::parse(value)?,
        "docker" => ensure!(value.contains('='), "use KEY=VALUE"),
        "add-host" => _ = extra_host(value)?,
        "dns" => _ = value.trim().parse::<IpAddr>()?,
        "mount" => _ = mount(value)?,
        "ulimit" => _ = ulimit(value)?,
        "host" if is_service => _ = extra_host(value)?,
        "publish" | "publish-rm" if is_service => _ = service::publish(value)?,
        "placement-pref" => _ = lists::preference(value)?,
        "generic-resource" => _ = service::generic_resource(value)?,
        "secret" | "config" if is_service => _ = references::file(value)?,
        "replicas" => _ = value.parse::<u64>()?,
        _ if is_new_container => check_container_flag(flag, value)?,
        _ => {}
    }
    Ok(())
}

fn check_container_flag(flag: &str, value: &str) -> Result<()> {
    let one_of = |choices: &str| -> Result<()> {
        let is_known = value.is_empty()
            || choices
                .split(", ")
                .any(|choice| choice.eq_ignore_ascii_case(value));
        ensure!(is_known, "use one of: {choices}");
        Ok(())
    };
    match flag {
        "attach" => one_of("stdin, stdout, stderr")?,
        "cgroupns" => one_of("host, private")?,
        "pid" if !value.starts_with("container:") => one_of("host, container:NAME")?,
        "pull" => one_of("always, missing, never")?,
        "userns" | "uts" => one_of("host")?,
        "device" if !is_cdi(value) => _ = device(value)?,
        "env-file" | "label-file" => ensure!(Path::new(value).exists(), "no such file"),
        "expose" if value.contains(':') => anyhow::bail!("use PORT or FIRST-LAST; --publish maps ports"),
        "publish" | "expose" => _ = expand_ports(value)?,
        "network" if value.contains('=') => _ = endpoint(value)?,
        "restart" => _ = restart(value)?,
        "dns-search" | "link" | "network" => ensure!(!value.is_empty(), "it is empty"),
        "sysctl" | "storage-opt" => ensure!(value.contains('='), "use NAME=VALUE"),
        "security-opt" => ensure!(
            value.contains(['=', ':']) || value == "no-new-privileges",
            "use NAME=VALUE"
        ),
        "mac-address" => ensure!(
            value
                .bytes()
                .all(|byte| byte.is_ascii_hexdigit() || b":-.".contains(&byte)),
            "it is not a MAC address"
        ),
        "memory" => _ = bytes_of(value)?,
        "health-retries" => _ = value.parse::<u32>()?,
        "memory-swappiness" => ensure!((-1..=100).contains(&value.parse::<i64>()?), "use 0 to 100"),
        "volume" => ensure!(
            value.split(':').all(|part| !part.is_empty()),
            "a part is empty: use [SOURCE:]PATH[:OPTIONS]"
        ),
        _ => {}
    }
    Ok(())
}

/// Like [`check`], but for `service create` also looks up the secrets and configs.
pub async fn check_with_daemon(s: &Session, leaf: &Leaf, m: &ArgMatches) -> Result<()> {
    check(leaf, m)?;
    if leaf.path[0] == "service" {
        let mode = text(m, "mode").unwrap_or_default();
        ensure!(
            ["replicated", "global"].contains(&mode.trim_end_matches("-job")),
            "unknown mode {mode:?}"
        );
        for kind in ["secret", "config"] {
            for value in list(m, kind) {
                let name = references::file(&value)?.0;
                let found = s
                    .client
                    .get::<serde_json::Value>(&format!("/{kind}s/{}", segment(name)?))
                    .await;
                let is_missing = found.is_err_and(|error| error.status() == Some(404));
                ensure!(!name.contains('/') && !is_missing, "there is no {kind} {name}");
            }
        }
    }
    Ok(())
}
