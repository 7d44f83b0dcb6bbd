//! The lists and maps of a service's spec. `create` fills each with `--NAME`; `update` edits it with `--NAME-rm`, then `--NAME-add`.

use super::options::{generic_resource, publish};
use crate::commands::container::options::ulimit;
use crate::commands::values::{capability, extra_host, mount};
use crate::json::JsonExt;
use crate::parse::{env_flags, list, many, pairs, spelled};
use anyhow::{Context, Result, bail, ensure};
use clap::{ArgMatches, Command};
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;

enum Kind {
    Map,
    /// The parser of an entry, and the key by which it is replaced and removed.
    Keyed(fn(&str) -> Result<Json>, fn(&Json) -> String),
    Ports,
    Hosts,
    /// Edited by `references`, which queries the daemon.
    Reference,
}
use Kind::*;

const TEXTS: Kind = Keyed(|text| Ok(text.into()), |entry| entry.text().into());

/// Flag, place in the spec, kind, the help for adding, and the help for removing.
#[rustfmt::skip]
const LISTS: &[(&str, &str, Kind, &str, &str)] = &[
    ("env e", "TaskTemplate/ContainerSpec/Env", Keyed(|text| Ok(text.into()), |entry| name_of(entry.text()).into()),
        "Set an environment variable (NAME=VALUE, or NAME to copy it from this shell)", "Unset the environment variable with this name"),
    ("label l", "Labels", Map, "Set a label of the service (KEY=VALUE)", "Remove the service's label with this key"),
    ("container-label", "TaskTemplate/ContainerSpec/Labels", Map, "Set a label of each container (KEY=VALUE)", "Remove the containers' label with this key"),
    ("constraint", "TaskTemplate/Placement/Constraints", TEXTS, "Run only on matching nodes (node.labels.disk==ssd)", "Remove a constraint"),
    ("placement-pref", "TaskTemplate/Placement/Preferences", Keyed(preference, |entry| format!("spread={}", entry["Spread"]["SpreadDescriptor"].text())),
        "Spread tasks evenly over a label's values (spread=node.labels.zone)", "Remove a placement preference (spread=node.labels.zone)"),
    ("publish p", "EndpointSpec/Ports", Ports, "Publish a port on every node (PUBLISHED:TARGET[/udp], or published=,target=,protocol=,mode=)",
        "Stop publishing a port (TARGET[/udp], or target=,protocol=,mode=)"),
    ("mount", "TaskTemplate/ContainerSpec/Mounts", Keyed(mount, |entry| entry["Target"].text().into()),
        "Set the mount at a path (type=volume|bind|tmpfs,src=SOURCE,dst=PATH[,ro])", "Remove the mount at this path"),
    ("secret", "", Reference, "Add a secret (NAME[,target=,uid=,gid=,mode=])", "Remove a secret"),
    ("config", "", Reference, "Add a config (NAME[,target=,uid=,gid=,mode=])", "Remove a config"),
    ("network", "", Reference, "Join a network (NAME, or name=,alias=,driver-opt=)", "Leave a network"),
    ("group", "TaskTemplate/ContainerSpec/Groups", TEXTS, "Add a supplementary group, by name or GID", "Remove a supplementary group"),
    ("dns", "TaskTemplate/ContainerSpec/DNSConfig/Nameservers", TEXTS, "Use this DNS server instead of the host's", "Remove a DNS server"),
    ("dns-option", "TaskTemplate/ContainerSpec/DNSConfig/Options", TEXTS, "Add an option to /etc/resolv.conf, such as ndots:2", "Remove an option from /etc/resolv.conf"),
    ("dns-search", "TaskTemplate/ContainerSpec/DNSConfig/Search", TEXTS, "Add a search domain to /etc/resolv.conf", "Remove a search domain"),
    ("host", "TaskTemplate/ContainerSpec/Hosts", Hosts, "Add a line to /etc/hosts (NAME:ADDRESS)", "Remove a name from /etc/hosts (NAME[:ADDRESS])"),
    ("sysctl", "TaskTemplate/ContainerSpec/Sysctls", Map, "Set a kernel parameter (net.core.somaxconn=1024)", "Unset the kernel parameter with this name"),
    ("ulimit", "TaskTemplate/ContainerSpec/Ulimits", Keyed(ulimit, |entry| entry["Name"].text().into()),
        "Set a resource limit (nofile=SOFT[:HARD])", "Remove the resource limit with this name"),
    ("generic-resource", "TaskTemplate/Resources/Reservations/GenericResources", Keyed(generic_resource, |entry| entry["DiscreteResourceSpec"]["Kind"].text().into()),
        "Reserve resources that nodes offer with --node-generic-resource (KIND=COUNT)", "Stop reserving resources of this kind"),
];

/// Both commands store a list's additions under the id `NAME`.
pub fn args(mut command: Command, update: bool) -> Command {
    for (flag, _, _, add_help, remove_help) in LISTS {
        let (name, short) = spelled(flag);
        let remove = format!("{name}-rm");
        command = match update {
            true => command
                .arg(many(name, add_help).long(format!("{name}-add")))
                .arg(many(name, remove_help).id(&remove).long(&remove)),
            false => command.arg(many(name, add_help).short(short)),
        };
    }
    command
}

/// The values of `--NAME-rm`; none for `create`.
pub fn removed(m: &ArgMatches, name: &str) -> Vec<String> {
    let values = m.try_get_many::<String>(&format!("{name}-rm")).ok().flatten();
    values.unwrap_or_default().cloned().collect()
}

pub fn warn_absent(name: &str, value: &str) {
    eprintln!("WARNING: --{name}-rm {value} has no effect: the service has no such entry");
}

pub fn apply(m: &ArgMatches, spec: &mut Json) -> Result<()> {
    for (flag, path, kind, ..) in LISTS.iter().filter(|row| !matches!(row.2, Reference)) {
        let (name, _) = spelled(flag);
        let (added, removed) = (list(m, name), removed(m, name));
        let added = if name == "env" { env_flags(m) } else { added };
        // An empty parent object would count as a change, and restart the tasks.
        if added.is_empty() && spec.pointer(&format!("/{path}")).is_none_or(Json::is_null) {
            removed.iter().for_each(|value| warn_absent(name, value));
            continue;
        }
        let place = path.split('/').fold(&mut *spec, |at, key| &mut at[key]);
        for value in &removed {
            let before = place.clone();
            kind.remove(place, value)
                .with_context(|| format!("invalid --{name}-rm"))?;
            if *place == before {
                warn_absent(name, value);
            }
        }
        if !added.is_empty() {
            kind.add(place, &added)
                .with_context(|| format!("invalid --{name}"))?;
        }
    }
    capabilities(m, &mut spec["TaskTemplate"]["ContainerSpec"]);
    Ok(())
}

impl Kind {
    fn remove(&self, place: &mut Json, value: &str) -> Result<()> {
        match (self, place) {
            (Map, Json::Object(map)) => map.retain(|key, _| key != name_of(value)),
            (Keyed(_, key), Json::Array(all)) => {
                all.retain(|entry| ![value, name_of(value)].contains(&key(entry).as_str()))
            }
            (Ports, Json::Array(all)) => {
                let ports = publish(value)?;
                all.retain(|old| !ports.iter().any(|port| port_key(port) == port_key(old)));
            }
            (Hosts, Json::Array(all)) => {
                let (name, address) = if value.contains([':', '=']) {
                    extra_host(value)?
                } else {
                    (value, "")
                };
                *all = all
                    .iter()
                    .filter_map(|line| without_host(line.text(), name, address))
                    .collect();
            }
            _ => {}
        }
        Ok(())
    }

    fn add(&self, place: &mut Json, values: &[String]) -> Result<()> {
        let mut all: Vec<Json> = place.items().cloned().collect();
        let mut put = |entry: Json, key: fn(&Json) -> String| match all
            .iter()
            .position(|old| key(old) == key(&entry))
        {
            Some(at) => {
                all.retain(|old| key(old) != key(&entry));
                all.insert(at, entry);
            }
            None => all.push(entry),
        };
        match self {
            Map | Reference => {
                pairs(values)
                    .into_iter()
                    .for_each(|(key, value)| place[key] = value);
                return Ok(());
            }
            Keyed(parse, key) => {
                let mut targets = BTreeSet::new();
                for value in values {
                    let entry = parse(value)?;
                    // The last value wins elsewhere, but a dropped mount would lose data.
                    if let Some(target) = entry["Target"].as_str() {
                        ensure!(
                            targets.insert(target.to_owned()),
                            "duplicate mount point: {target}"
                        );
                    }
                    put(entry, *key);
                }
            }
            Ports => {
                for value in values {
                    for port in publish(value)? {
                        put(port, |port| {
                            format!("{}:{}", port["PublishedPort"].number(), port_key(port))
                        });
                    }
                }
            }
            Hosts => {
                for value in values {
                    let (name, address) = extra_host(value)?;
                    put(format!("{address} {name}").into(), Json::to_string);
                }
            }
        }
        *place = all.into();
        Ok(())
    }
}

fn name_of(pair: &str) -> &str {
    pair.split_once('=').map_or(pair, |(name, _)| name)
}

fn port_key(port: &Json) -> String {
    let protocol = port["Protocol"].as_str().unwrap_or("tcp");
    let mode = port["PublishMode"].as_str().unwrap_or("ingress");
    format!("{}/{protocol}/{mode}", port["TargetPort"])
}

/// A line of `/etc/hosts` keeps its other names. An empty `address` matches any.
fn without_host(line: &str, name: &str, address: &str) -> Option<Json> {
    let mut words: Vec<&str> = line.split_whitespace().collect();
    match words.split_first() {
        Some((first, names)) if names.contains(&name) && ["", *first].contains(&address) => {
            words.retain(|word| *word != name);
            (words.len() > 1).then(|| words.join(" ").into())
        }
        _ => Some(line.into()),
    }
}

pub fn preference(text: &str) -> Result<Json> {
    match text.split_once('=') {
        Some(("spread", by)) => Ok(json!({"Spread": {"SpreadDescriptor": by}})),
        _ => bail!("unsupported placement preference {text} (only spread is supported)"),
    }
}

/// A capability is dropped, left to the default or added, and a flag moves it one step. `RESET` empties the flag's list.
fn capabilities(m: &ArgMatches, container: &mut Json) {
    if !m.contains_id("cap-add") && !m.contains_id("cap-drop") {
        return;
    }
    let [(add, mut added), (drop, mut dropped)] =
        [("cap-add", "CapabilityAdd"), ("cap-drop", "CapabilityDrop")].map(|(flag, field)| {
            let mut given: BTreeSet<String> = list(m, flag).iter().map(|name| capability(name)).collect();
            let reset = given.remove("RESET");
            let stored: BTreeSet<String> = container[field]
                .texts()
                .filter(|_| !reset)
                .map(capability)
                .collect();
            (given, stored)
        });
    dropped.extend(drop.difference(&add).filter(|name| !added.remove(*name)).cloned());
    added.extend(add.into_iter().filter(|name| !dropped.remove(name)));
    for (field, names) in [("CapabilityAdd", added), ("CapabilityDrop", dropped)] {
        container[field] = if names.contains("ALL") {
            json!(["ALL"])
        } else {
            json!(names)
        };
    }
}
