//! The container inside a service.

use super::{Invalid, invalid};
use shoal_api_types::volume::NO_CLUSTER_VOLUMES;
use shoal_raft_objects::service::{ContainerSpec, SecretFile};
use std::collections::{BTreeMap, BTreeSet};

pub fn check(spec: &ContainerSpec) -> Result<(), Invalid> {
    if spec.image.is_empty() {
        return invalid("ContainerSpec: image reference must be provided");
    }
    if !is_reference(&spec.image) {
        return invalid(format!(
            "ContainerSpec: {:?} is not a valid repository/tag",
            spec.image
        ));
    }
    if spec.stop_grace_period.is_some_and(|n| n < 0) {
        return invalid("ContainerSpec: stop-grace-period cannot be negative");
    }
    let credential_spec = spec.privileges.as_ref().and_then(|p| p.credential_spec.as_ref());
    if credential_spec.is_some() {
        return invalid(
            "ContainerSpec: credential specs are for Windows containers, and all nodes run Linux",
        );
    }
    if spec.secrets.iter().any(|secret| secret.file.is_none()) {
        return invalid("malformed secret reference, no target provided");
    }
    if (spec.hooks.iter().flat_map(|hooks| hooks.all())).any(|hook| hook.command.is_empty()) {
        return invalid("ContainerSpec: a hook needs a command");
    }
    health(spec)?;
    mounts(spec)?;
    let secrets = spec
        .secrets
        .iter()
        .map(|s| (&s.secret_id, &s.secret_name, &s.file));
    let configs = spec
        .configs
        .iter()
        .map(|c| (&c.config_id, &c.config_name, &c.file));
    targets("secret", secrets)?;
    targets("config", configs)
}

fn health(spec: &ContainerSpec) -> Result<(), Invalid> {
    let Some(check) = &spec.healthcheck else {
        return Ok(());
    };
    for (member, nanos) in [
        ("Interval", check.interval),
        ("Timeout", check.timeout),
        ("StartPeriod", check.start_period),
        ("StartInterval", check.start_interval),
    ] {
        if nanos != 0 && nanos < 1_000_000 {
            return invalid(format!(
                "ContainerSpec: {member} in HealthConfig cannot be less than 1ms"
            ));
        }
    }
    if check.retries < 0 {
        return invalid("ContainerSpec: Retries in HealthConfig cannot be negative");
    }
    Ok(())
}

fn mounts(spec: &ContainerSpec) -> Result<(), Invalid> {
    let mut targets = BTreeSet::new();
    for mount in &spec.mounts {
        let target = &mount.target;
        if mount.kind.as_str() == "cluster" {
            return invalid(format!("ContainerSpec: mount {target}: {NO_CLUSTER_VOLUMES}"));
        }
        if target.is_empty() {
            return invalid("ContainerSpec: mount target must not be empty");
        }
        if !targets.insert(target) {
            return invalid(format!("ContainerSpec: duplicate mount point: {target}"));
        }
    }
    Ok(())
}

/// References must be whole, and no two may put a file in the same place.
fn targets<'a>(
    kind: &str,
    references: impl Iterator<Item = (&'a String, &'a String, &'a Option<SecretFile>)>,
) -> Result<(), Invalid> {
    let mut targets = BTreeMap::new();
    for (id, name, file) in references {
        if id.is_empty() || name.is_empty() {
            return invalid(format!("malformed {kind} reference"));
        }
        let Some(file) = file else {
            continue;
        };
        let target = &file.name;
        if target.is_empty() {
            return invalid(format!(
                "malformed file {kind} reference, invalid target file name provided"
            ));
        }
        if let Some(owner) = [&file.uid, &file.gid]
            .iter()
            .find(|id| !id.is_empty() && id.parse::<u32>().is_err())
        {
            return invalid(format!(
                "{kind} {name}: uid and gid should be numbers, not {owner:?}"
            ));
        }
        if let Some(other) = targets.insert(target, name) {
            return invalid(format!(
                "{kind} references '{other}' and '{name}' have a conflicting target: '{target}'"
            ));
        }
    }
    Ok(())
}

/// `[host[:port]/]path[:tag][@digest]`, by form alone.
pub(super) fn is_reference(image: &str) -> bool {
    let (rest, digest) = match image.split_once('@') {
        Some((rest, digest)) => (rest, Some(digest)),
        None => (image, None),
    };
    let digest_ok = digest.is_none_or(|digest| {
        digest.split_once(':').is_some_and(|(algorithm, hex)| {
            !algorithm.is_empty() && hex.len() >= 32 && hex.bytes().all(|b| b.is_ascii_hexdigit())
        })
    });
    // A colon after the last slash begins the tag; one before it is a registry's port.
    let (name, tag) = match rest.rfind(':') {
        Some(at) if !rest[at..].contains('/') => (&rest[..at], Some(&rest[at + 1..])),
        _ => (rest, None),
    };
    let tag_ok = tag.is_none_or(|tag| {
        !tag.is_empty()
            && tag.len() <= 128
            && !tag.starts_with(['.', '-'])
            && tag
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-'))
    });
    let mut parts: Vec<&str> = name.split('/').collect();
    let host = parts[0];
    let has_host = parts.len() > 1
        && (host.contains(['.', ':']) || host == "localhost" || host.bytes().any(|b| b.is_ascii_uppercase()));
    if has_host {
        parts.remove(0);
    }
    let part_ok = |part: &&str| {
        let edge = |b: Option<&u8>| b.is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
        let bytes = part.as_bytes();
        edge(bytes.first())
            && edge(bytes.last())
            && bytes
                .iter()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'.' | b'_' | b'-'))
    };
    digest_ok && tag_ok && name.len() <= 255 && parts.iter().all(part_ok)
}
