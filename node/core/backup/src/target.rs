//! A target's address and key, and its repositories. No error quotes its input, which may hold a credential.

use crate::history::with_defaults;
use sha2::{Digest, Sha256};
use shoal_api_types::backup::{Policy, Repository, S3Credentials, Secret};
use shoal_api_types::labels::{BACKUP, BACKUP_KEEP, BACKUP_SCHEDULE, BACKUP_TIMEZONE, Retention};
use shoal_node_core_schedule::cron::Schedule;
use shoal_raft_objects::BackupTarget;
use std::collections::BTreeMap;

pub use shoal_api_types::backup::CLUSTER_REPOSITORY as CLUSTER;

const URL_BYTES_MAX: usize = 1024;
const CREDENTIAL_BYTES_MAX: usize = 8 << 10;
const CERTIFICATE_BYTES_MAX: usize = 64 << 10;

/// Returns the address in restic's form, without a trailing slash.
pub fn parse_url(text: &str) -> Result<String, String> {
    normalize(text).map_err(|why| format!("invalid backup target address: {why}"))
}

fn normalize(text: &str) -> Result<String, &'static str> {
    const FORM: &str = "use s3://BUCKET/PREFIX for Amazon S3, s3:https://HOST/BUCKET/PREFIX for another server, or an absolute path";
    let (server, path) = if is_directory(text) {
        (String::new(), text)
    } else if text.starts_with("s3:") && text.contains('@') {
        return Err(
            "it must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead",
        );
    } else if let Some(path) = text.strip_prefix("s3://") {
        ("s3:https://s3.amazonaws.com".to_owned(), path)
    } else {
        let (scheme, rest) = text.split_once("://").ok_or(FORM)?;
        let (host, path) = rest.split_once('/').ok_or(FORM)?;
        if !matches!(scheme, "s3:https" | "s3:http") || !consists_of(host, "-_.:[]") {
            return Err(FORM);
        }
        (format!("{scheme}://{}", host.to_ascii_lowercase()), path)
    };
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let first = parts.first().ok_or("it names no bucket or directory")?;
    let url = format!("{server}/{}", parts.join("/"));
    if url.len() > URL_BYTES_MAX || url.contains(char::is_control) {
        Err("it is too long, or contains a control character")
    } else if parts.iter().any(|part| matches!(*part, "." | "..")) {
        Err("it must not contain . or ..")
    } else if is_directory(&url) {
        Ok(url)
    } else if !consists_of(first, "-_.") {
        Err(FORM)
    } else if !parts.iter().all(|part| consists_of(part, "-_.=")) {
        Err("a prefix consists of letters, digits, '-', '_', '.', '=' and '/'")
    } else {
        Ok(url)
    }
}

pub(crate) fn consists_of(text: &str, punctuation: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

pub fn is_directory(url: &str) -> bool {
    url.starts_with('/')
}

/// Whether the addresses are equal, or one is inside the other.
pub fn overlaps(a: &str, b: &str) -> bool {
    a.split('/').zip(b.split('/')).all(|(a, b)| a == b)
}

pub fn check_key(key: &str) -> Result<(), String> {
    match (16..=256).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic()) {
        true => Ok(()),
        false => Err(
            "invalid recovery key: it should be one line of 16 to 256 ASCII characters without spaces".into(),
        ),
    }
}

/// Checks the values that a request gives for a target.
pub fn check_policy(given: &Policy, is_default: bool) -> Result<(), String> {
    if !is_default && !given.is_empty() {
        return Err("a schedule, time zone or retention applies only to a default target: add --default, or set them as labels".into());
    }
    let policy = with_defaults(given);
    Schedule::of_backup(&policy.schedule, &policy.timezone)
        .map_err(|why| why.replace(&format!("label {BACKUP}."), "--"))?;
    let keep = policy.keep.parse::<Retention>();
    keep.map(drop).map_err(|why| format!("invalid --keep: {why}"))
}

/// The labels that a default target stands for.
pub fn labels(target: &BackupTarget) -> BTreeMap<String, String> {
    let policy = with_defaults(&target.policy);
    let all = [
        (BACKUP, target.name.clone()),
        (BACKUP_SCHEDULE, policy.schedule),
        (BACKUP_TIMEZONE, policy.timezone),
        (BACKUP_KEEP, policy.keep),
    ];
    all.map(|(key, value)| (key.to_owned(), value)).into()
}

/// Returns those to store. S3 always needs them: without any, restic would query the cloud's metadata service.
pub fn credentials(url: &str, given: Option<S3Credentials>) -> Result<Option<S3Credentials>, String> {
    if is_directory(url) {
        return Ok(None);
    }
    let given = given.unwrap_or_default();
    let values = [
        &given.access_key_id.0,
        &given.secret_access_key.0,
        &given.session_token.0,
        &given.region,
    ];
    if values[..2].iter().any(|value| value.is_empty()) {
        return Err("an S3 target needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".into());
    }
    let is_invalid = |value: &String| value.len() > CREDENTIAL_BYTES_MAX || value.contains(char::is_control);
    if values.into_iter().any(is_invalid) {
        return Err("invalid S3 credentials: a value is too long, or contains a control character".into());
    }
    if given.ca_certificate.len() > CERTIFICATE_BYTES_MAX {
        return Err(format!(
            "the CA certificate exceeds {CERTIFICATE_BYTES_MAX} bytes"
        ));
    }
    Ok(Some(given))
}

/// Users compute the same with `sha256sum` to restore without Shoal, so it must never change.
pub fn password(repository: &str, key: &Secret) -> Secret {
    Secret(hex::encode(Sha256::digest(format!("{repository}:{}", key.0))))
}

/// What a node needs to use an existing repository.
pub fn repository(target: &BackupTarget, name: &str) -> Repository {
    Repository {
        location: target.url.clone(),
        name: name.to_owned(),
        password: password(name, &target.key),
        credentials: target.credentials.clone().unwrap_or_default(),
        read_only: target.paused.is_some(),
        may_init: false,
    }
}
