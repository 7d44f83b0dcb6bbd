//! The three files of a container that the engine writes: who it is, who its neighbours are, who resolves names.

use super::namespaces::Network;
use crate::error::{Result, io};
use crate::files;
use crate::host::Host;
use crate::state::{Record, Registry};
use shoal_node_core_host::ocispec::Mount;
use shoal_node_core_network::resolvconf::{self, Namespace};
use shoal_node_networks::{Endpoint, HOST_FILE, NetworkTable, dns_overrides, has_ipv6_loopback};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

pub const HOSTS: &str = "hosts";
pub const HOSTNAME: &str = "hostname";
pub const RESOLV_CONF: &str = "resolv.conf";

const LOCAL_V4: &str = "127.0.0.1\tlocalhost\n";
const LOCAL_V6: &str = "::1\tlocalhost ip6-localhost ip6-loopback\nfe00::\tip6-localnet\nff00::\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n";
/// systemd-resolved keeps the real servers here; `/etc/resolv.conf` then only names its own stub.
const RESOLVED: &str = "/run/systemd/resolve/resolv.conf";

/// Writes what this start needs; answers what is to be mounted where.
pub fn write(
    host: &Host,
    registry: &Registry,
    networks: &NetworkTable,
    record: &Record,
    dir: &Path,
    network: &Network,
    endpoints: &[Endpoint],
) -> Result<Vec<(PathBuf, &'static str)>> {
    if let Some(sandbox) = record.sandbox() {
        let shared = |name: &str| sandbox.dir.join(name);
        return Ok(targets(shared(HOSTS), shared(HOSTNAME), shared(RESOLV_CONF)));
    }
    let from = match network {
        // A shared network comes with the files of the container that it belongs to.
        Network::Of { id, .. } => {
            let other = registry.get(id)?;
            let of_other = |name: &str| other.dir().join(name);
            return Ok(targets(
                of_other(HOSTS),
                of_other(HOSTNAME),
                of_other(RESOLV_CONF),
            ));
        }
        network => network,
    };
    // Written anew at every start, while nobody reads them.
    let put = |name: &str, text: String| {
        let path = dir.join(name);
        files::overwrite(&path, text.as_bytes(), 0o644).map_err(io("write", path.display()))
    };
    put(HOSTNAME, format!("{}\n", record.config.hostname))?;
    put(HOSTS, hosts(registry, networks, record, from, endpoints))?;
    let namespace = match namespace(from, endpoints) {
        Namespace::Host if !host.shares_loopback() => Namespace::Own,
        namespace => namespace,
    };
    put(RESOLV_CONF, resolv_conf(record, namespace))?;
    Ok(targets(
        dir.join(HOSTS),
        dir.join(HOSTNAME),
        dir.join(RESOLV_CONF),
    ))
}

/// Replaces binds of the host's `resolv.conf` with a file in `dir` that names no server on the host's loopback interface.
pub fn replace_resolv_conf(mounts: &mut [Mount], dir: &Path) -> Result<()> {
    for mount in mounts {
        if let Mount::Given { source, .. } = mount
            && source == Path::new(HOST_FILE)
        {
            *source = dir.join(RESOLV_CONF);
            let text = resolv_conf(&Record::default(), Namespace::Own);
            files::overwrite(source, text.as_bytes(), 0o644).map_err(io("write", source.display()))?;
        }
    }
    Ok(())
}

fn targets(hosts: PathBuf, hostname: PathBuf, resolv_conf: PathBuf) -> Vec<(PathBuf, &'static str)> {
    vec![
        (resolv_conf, "/etc/resolv.conf"),
        (hostname, "/etc/hostname"),
        (hosts, "/etc/hosts"),
    ]
}

fn hosts(
    registry: &Registry,
    networks: &NetworkTable,
    record: &Record,
    network: &Network,
    endpoints: &[Endpoint],
) -> String {
    let host_text = || files::host_text("/etc/hosts").ok();
    let mut text = match network {
        Network::Host => host_text().unwrap_or_else(|| [LOCAL_V4, LOCAL_V6].concat()),
        _ if has_ipv6_loopback(record.endpoint_request()) => [LOCAL_V4, LOCAL_V6].concat(),
        _ => LOCAL_V4.to_owned(),
    };
    let given = || {
        record
            .host
            .extra_hosts
            .iter()
            .filter_map(|extra| extra.split_once(['=', ':']))
    };
    let defaults = networks
        .host_gateway_names()
        .iter()
        .filter(|name| !given().any(|(own, _)| own.eq_ignore_ascii_case(name)))
        .map(|name| (name.as_str(), "host-gateway"));
    for (name, address) in given().chain(defaults) {
        match address.trim_start_matches('[').trim_end_matches(']') {
            "host-gateway" => {
                let all = networks.host_gateways().into_iter();
                text.extend(all.map(|address| format!("{address}\t{name}\n")));
            }
            address => text.push_str(&format!("{address}\t{name}\n")),
        }
    }
    // Those whom it is linked to on the default bridge; elsewhere the resolver knows them.
    text.push_str(&super::links::hosts(registry, record));
    for endpoint in endpoints.iter().filter(|e| record.is_shown_on(&e.network)) {
        for address in endpoint.addresses() {
            text.push_str(&own_line(record, address));
        }
    }
    text
}

/// The whole name, and the short one if that is another. A user may have given the whole one as the host name.
fn own_line(record: &Record, address: IpAddr) -> String {
    let whole = match record.config.domainname.as_str() {
        "" => record.config.hostname.clone(),
        domain => format!("{}.{domain}", record.config.hostname),
    };
    match whole.split_once('.') {
        Some((short, _)) => format!("{address}\t{whole} {short}\n"),
        None => format!("{address}\t{whole}\n"),
    }
}

fn namespace(network: &Network, endpoints: &[Endpoint]) -> Namespace {
    match network {
        Network::Host => Namespace::Host,
        _ if endpoints.iter().any(Endpoint::has_names) => Namespace::Resolver,
        _ => Namespace::Own,
    }
}

/// Brings the files of a running container up to date with its networks. They are changed where they lie, for the container
/// has them mounted; what somebody changed by hand stays as it is.
pub fn networks_changed(record: &Record, dir: &Path, before: &[Endpoint], after: &[Endpoint]) -> Result<()> {
    let path = dir.join(HOSTS);
    fn fail(path: &Path) -> impl FnOnce(std::io::Error) -> crate::error::Error + use<> {
        io("write", path.display().to_string())
    }
    let old = std::fs::read_to_string(&path).map_err(fail(&path))?;
    let addresses = |all: &[Endpoint]| all.iter().flat_map(Endpoint::addresses).collect::<Vec<_>>();
    let (were, are) = (addresses(before), addresses(after));
    let mut text: String = old
        .lines()
        .filter(|line| {
            let first = line.split_whitespace().next().and_then(|word| word.parse().ok());
            !first.is_some_and(|address: IpAddr| were.contains(&address) && !are.contains(&address))
        })
        .map(|line| format!("{line}\n"))
        .collect();
    for address in are.into_iter().filter(|address| !were.contains(address)) {
        text.push_str(&own_line(record, address));
    }
    if text != old {
        files::overwrite(&path, text.as_bytes(), 0o644).map_err(fail(&path))?;
    }
    let path = dir.join(RESOLV_CONF);
    let namespace = |endpoints: &[Endpoint]| namespace(&Network::Bridged, endpoints);
    // Docker leaves the resolver in place when the last network that had one goes.
    if namespace(before) == Namespace::Own && namespace(after) == Namespace::Resolver {
        let old = std::fs::read_to_string(&path).map_err(fail(&path))?;
        if old == resolv_conf(record, Namespace::Own) {
            let text = resolv_conf(record, Namespace::Resolver);
            files::overwrite(&path, text.as_bytes(), 0o644).map_err(fail(&path))?;
        }
    }
    Ok(())
}

fn resolv_conf(record: &Record, namespace: Namespace) -> String {
    let overrides = dns_overrides(record.endpoint_request());
    let mut path = HOST_FILE;
    let mut host = files::host_text(path).unwrap_or_default();
    let stub_only = host
        .lines()
        .filter_map(|l| l.trim().strip_prefix("nameserver"))
        .all(|s| s.trim() == "127.0.0.53");
    if namespace == Namespace::Own
        && stub_only
        && let Ok(real) = files::host_text(RESOLVED)
    {
        (path, host) = (RESOLVED, real);
    }
    let source = resolvconf::Source { path, text: &host };
    resolvconf::content(source, &overrides, namespace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_answers_to_its_short_name() {
        let line = |hostname: &str, domainname: &str| {
            let mut record = Record::default();
            record.config.hostname = hostname.into();
            record.config.domainname = domainname.into();
            own_line(&record, IpAddr::from([10, 0, 0, 2]))
        };
        assert_eq!(line("web", ""), "10.0.0.2\tweb\n");
        assert_eq!(line("mail.example.com", ""), "10.0.0.2\tmail.example.com mail\n");
        assert_eq!(line("mail", "example.com"), "10.0.0.2\tmail.example.com mail\n");
    }
}
