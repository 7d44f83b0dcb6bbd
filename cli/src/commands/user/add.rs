//! `shoal user add`: adds a user, tests its access, and writes a context for the docker CLI.

use super::output::{describe, warn};
use crate::leaf::Session;
use crate::parse::{list, many, name, on, one, required, switch, text};
use anyhow::{Context, Result, anyhow, bail};
use clap::{ArgMatches, Command};
use shoal_api_client::{Error, Target, UserCredentials};
use shoal_api_types::access::Grant;
use shoal_api_types::durations;
use shoal_api_types::users::{AddUser, User, canonical_host};
use shoal_cli_platform::file::Draft;
use std::io::{ErrorKind, IsTerminal, Write};
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

/// For a name lookup, and for the test connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const DAY_NANOSECONDS: u64 = 24 * 3600 * 1_000_000_000;
pub const PORT_HELP: &str =
    "Let a deployer publish a port below 1024, or a port on an address (443, 10.0.0.5:8080)";
pub const FOLDER_HELP: &str =
    "Let a deployer bind a host path, or each entry of a folder (/srv/db, '/srv/shop/*', /media:ro)";

pub fn args(command: Command) -> Command {
    name(command, "USER")
        .arg(
            one(
                "role",
                "string",
                "Role: discovery, viewer, operator, deployer or admin",
            )
            .required(true),
        )
        .arg(many(
            "stack",
            "Limit the user to the stacks and Compose projects that match this pattern (shop, team-*)",
        ))
        .arg(many(
            "domain",
            "Limit a deployer's host names to this domain and the names below it (default: any)",
        ))
        .arg(many("port", PORT_HELP))
        .arg(many("folder", FOLDER_HELP))
        .arg(switch(
            "exec",
            "Allow exec and attach for an operator or deployer; this exposes container secrets",
        ))
        .arg(switch(
            "allow-build",
            "Allow a deployer to build the images of its stacks",
        ))
        .arg(one(
            "expires",
            "duration",
            "End the access after this time (12h, 90d; default: never)",
        ))
        .arg(one(
            "host",
            "address",
            "Name or IP address by which the user reaches this node, with an optional port",
        ))
        .arg(
            one(
                "output",
                "file",
                "Write the context to a file instead of standard output",
            )
            .short('o'),
        )
}

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (given_host, given_port) = text(m, "host").map(split_host).transpose()?.unzip();
    let mut request = AddUser {
        name: required(m, "name")?.to_owned(),
        grant: Grant {
            role: required(m, "role")?.parse().map_err(anyhow::Error::msg)?,
            stacks: list(m, "stack"),
            exec: on(m, "exec"),
            build: on(m, "allow-build"),
            domains: list(m, "domain"),
            ports: list(m, "port"),
            folders: list(m, "folder"),
        },
        ttl: text(m, "expires").map(nanoseconds).transpose()?,
        ..AddUser::default()
    };
    request.check().map_err(anyhow::Error::msg)?;
    let name = request.name.clone();
    let output = open_output(text(m, "output"), &name)?;
    let endpoint = s.client.user_endpoint(0).await?;
    if endpoint.port == 0 {
        bail!("this daemon does not listen for users (users-addr is off): change that, or use another node");
    }
    request.node_id = endpoint.node_id;
    request.host = match given_host {
        Some(host) => host,
        None => remote_host(s.client.target()).await.unwrap_or(endpoint.host),
    };
    let target = Target::Tcp {
        host: request.host.clone(),
        port: given_port.flatten().unwrap_or(endpoint.port),
        tls: None,
    };
    let description = format!("{name} ({})", describe(&request.grant));
    let (added, credentials) = s.client.add_user(request).await?;
    let delivered = async {
        test_access(s, added.revision, &target, &credentials).await?;
        // An older leader ignores the field.
        let builds = |user: &User| user.name == name && user.grant.build;
        if on(m, "allow-build") && !s.client.users().await?.iter().any(builds) {
            bail!("--allow-build needs a newer version of Shoal on this node and on every manager");
        }
        confirm_domains(s, &name, &list(m, "domain")).await?;
        confirm_grants(s, &name, &list(m, "port"), &list(m, "folder")).await?;
        write_output(
            output,
            &context_tar(s, &name, &description, &target, &credentials).await?,
        )
    };
    if let Err(error) = delivered.await {
        // Its key is lost, so the user would only occupy the name.
        let outcome = match s.client.remove_user(&name).await {
            Ok(_) => format!("could not add user {name}"),
            Err(_) => format!("user {name} has no context: remove it with \"shoal user rm {name}\""),
        };
        return Err(error.context(outcome));
    }
    warn(&added.warnings);
    eprintln!("Added user {description} at {target}. The context holds the only copy of the user's key.");
    Ok(0)
}

/// An older daemon ignores the field, which would leave the user without the limit.
pub async fn confirm_domains(s: &Session, name: &str, domains: &[String]) -> Result<()> {
    let is_limited = |user: &User| user.name == name && user.grant.domains == domains;
    if !domains.is_empty() && !s.client.users().await?.iter().any(is_limited) {
        bail!("--domain needs a newer version of Shoal on every node");
    }
    Ok(())
}

/// An older daemon ignores the fields.
pub async fn confirm_grants(s: &Session, name: &str, ports: &[String], folders: &[String]) -> Result<()> {
    let has_all = |User { name: own, grant, .. }: &User| {
        own == name
            && ports.iter().all(|port| grant.ports.contains(port))
            && folders.iter().all(|folder| grant.folders.contains(folder))
    };
    let grants_any = !ports.is_empty() || !folders.is_empty();
    if grants_any && !s.client.users().await?.iter().any(has_all) {
        bail!("granting ports or folders needs a newer version of Shoal on this node and on every manager");
    }
    Ok(())
}

/// `HOST`, `HOST:PORT` or `[IPV6]:PORT`.
fn split_host(given: &str) -> Result<(String, Option<u16>)> {
    let address = given.strip_prefix("tcp://").unwrap_or(given);
    let host = |text: &str| canonical_host(text.trim_matches(['[', ']']));
    let with_port = || {
        let (text, port) = address.rsplit_once(':')?;
        Some((
            host(text)?,
            Some(port.parse::<u16>().ok().filter(|port| *port != 0)?),
        ))
    };
    let found = host(address).map(|host| (host, None)).or_else(with_port);
    found.ok_or_else(|| {
        anyhow!("invalid --host {given:?}: use a DNS name or an IP address, with an optional port")
    })
}

/// A duration as in Go, or whole days.
fn nanoseconds(given: &str) -> Result<u64> {
    let parsed = match given.strip_suffix('d') {
        Some(days) => days
            .parse::<u64>()
            .ok()
            .map(|days| days.saturating_mul(DAY_NANOSECONDS)),
        None => durations::nanoseconds(given).and_then(|count| u64::try_from(count).ok()),
    };
    parsed.ok_or_else(|| anyhow!("invalid --expires {given:?}: use a duration such as 30m, 12h or 90d"))
}

/// The host of this connection, unless it is loopback. An alias in the SSH configuration becomes its address.
async fn remote_host(target: &Target) -> Option<String> {
    match (resolvable_host(target).await, target) {
        (None, Target::Ssh { .. }) => {
            let dialed = shoal_cli_provision::resolve(&target.to_string().parse().ok()?).await;
            dialed
                .iter()
                .find(|ip| !ip.is_loopback())
                .map(ToString::to_string)
        }
        (host, _) => host,
    }
}

async fn resolvable_host(target: &Target) -> Option<String> {
    let host = canonical_host(match target {
        Target::Unix(_) | Target::Pipe(_) => return None,
        Target::Tcp { host, .. } => host,
        Target::Ssh { destination, .. } => destination.rsplit('@').next()?,
    })?;
    let found = timeout(PROBE_TIMEOUT, tokio::net::lookup_host((host.clone(), 0))).await;
    let ip: IpAddr = found.ok()?.ok()?.next()?.ip();
    (!ip.is_loopback()).then_some(host)
}

/// Done before the user is added, so that a wrong path changes nothing. None is standard output.
fn open_output(path: Option<&str>, user: &str) -> Result<Option<Draft>> {
    let Some(path) = path else {
        if std::io::stdout().is_terminal() {
            bail!(
                "refusing to write a context to a terminal: append \"| docker context import NAME -\", or use -o {user}.tar"
            );
        }
        return Ok(None);
    };
    // A draft replaces its target, which must not happen to /dev/stdout or a directory.
    if std::fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
        bail!("could not create {path}: it exists and is not a regular file");
    }
    Draft::new(path.as_ref())
        .map(Some)
        .with_context(|| format!("could not create {path}"))
}

fn write_output(output: Option<Draft>, bytes: &[u8]) -> Result<()> {
    let written = match output {
        Some(mut draft) => draft.write_all(bytes).and_then(|()| draft.commit()),
        None => std::io::stdout()
            .write_all(bytes)
            .and_then(|()| std::io::stdout().flush()),
    };
    // As text, because the program exits silently on a broken pipe.
    written.map_err(|error| anyhow!("could not write the context: {error}"))
}

/// An address that is unreachable from here is only a warning: it may be meant for another network.
async fn test_access(
    s: &Session,
    revision: u64,
    target: &Target,
    credentials: &UserCredentials,
) -> Result<()> {
    let endpoint = s.client.user_endpoint(revision).await?;
    if !endpoint.error.is_empty() {
        bail!(endpoint.error);
    }
    if endpoint.revision < revision {
        bail!("this node has not received the user from the managers: try again, or use another node");
    }
    let client = credentials.client(target.clone())?;
    let reason = match timeout(PROBE_TIMEOUT, client.whoami()).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(Error::Connect { source, .. })) if source.kind() == ErrorKind::InvalidData => {
            bail!("the TLS handshake with {target} failed: {source}; --host must be an address of this node")
        }
        Ok(Err(Error::Connect { source, .. })) => source.to_string(),
        Ok(Err(error)) => {
            return Err(error).with_context(|| format!("could not use the context at {target}"));
        }
        Err(_) => "timed out".to_owned(),
    };
    eprintln!(
        "WARNING: could not reach {target} from here ({reason}): check the address and the firewall. For another address, remove the user and add it with --host"
    );
    Ok(())
}

/// The format of `docker context export`.
async fn context_tar(
    s: &Session,
    name: &str,
    description: &str,
    target: &Target,
    credentials: &UserCredentials,
) -> Result<Vec<u8>> {
    let mut context = shoal_api_client::Context::new(name, description, &target.to_string());
    let files =
        [&credentials.ca, &credentials.certificate, &credentials.key].map(|text| text.clone().into_bytes());
    context.tls = shoal_api_client::Context::TLS_FILES
        .into_iter()
        .zip(files)
        .collect();
    crate::failover::describe_cluster(&s.client, &mut context).await;
    crate::commands::context::archive::pack(&context)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_and_durations_are_parsed() {
        for (given, host, port) in [
            ("Prod.example", "prod.example", None),
            ("tcp://10.0.0.1:443", "10.0.0.1", Some(443)),
            ("fd00::1", "fd00::1", None),
            ("[fd00::1]:443", "fd00::1", Some(443)),
        ] {
            assert_eq!(split_host(given).unwrap(), (host.to_owned(), port));
        }
        for given in ["", "*.example", "host:0", "host:port", "ssh://host"] {
            assert!(split_host(given).is_err(), "{given}");
        }
        assert_eq!(nanoseconds("2d").unwrap(), nanoseconds("48h").unwrap());
        assert!(
            ["d", "-1h", "soon"]
                .iter()
                .all(|given| nanoseconds(given).is_err())
        );
    }
}
