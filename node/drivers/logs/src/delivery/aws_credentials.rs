//! AWS credentials and request signing. Credentials come from the daemon's environment or its shared credentials file, never
//! from the instance metadata service.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::SystemTime;

use nix::unistd::{Uid, User};
use ring::{digest, hmac};

use crate::stamp::civil_parts;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Keys {
    id: String,
    secret: String,
    pub token: String,
}

/// From the environment, else from the shared file.
pub(super) fn keys() -> io::Result<Keys> {
    let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    if let (Some(id), Some(secret)) = (set("AWS_ACCESS_KEY_ID"), set("AWS_SECRET_ACCESS_KEY")) {
        let token = set("AWS_SESSION_TOKEN").unwrap_or_default();
        return Ok(Keys { id, secret, token });
    }
    let read = shared_file(set).and_then(|path| std::fs::read(path).ok());
    let text = read
        .and_then(|bytes| shoal_api_types::text::decode(bytes).ok())
        .unwrap_or_default();
    let profile = set("AWS_PROFILE").unwrap_or_else(|| "default".into());
    keys_in(&text, &profile).ok_or_else(|| {
        io::Error::other(
            "no credentials for AWS: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the daemon, or write them into its \
             ~/.aws/credentials",
        )
    })
}

/// systemd sets no `HOME` for a system service, so the user database is the fallback.
fn shared_file(variable: impl Fn(&str) -> Option<String>) -> Option<PathBuf> {
    if let Some(path) = variable("AWS_SHARED_CREDENTIALS_FILE") {
        return Some(path.into());
    }
    let home = variable("HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(User::from_uid(Uid::effective()).ok()??.dir))?;
    Some(home.join(".aws/credentials"))
}

/// The credentials file: sections in brackets, `name = value`.
pub(super) fn keys_in(text: &str, profile: &str) -> Option<Keys> {
    let mut section = "";
    let mut found = BTreeMap::new();
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            section = name.trim();
        } else if let (true, Some((key, value))) = (section == profile, line.split_once('=')) {
            found.insert(key.trim().to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    Some(Keys {
        id: found.remove("aws_access_key_id")?,
        secret: found.remove("aws_secret_access_key")?,
        token: found.remove("aws_session_token").unwrap_or_default(),
    })
}

pub(super) struct Signed {
    pub date: String,
    pub authorization: String,
}

/// AWS's signature, version 4, of a request with these headers to `/`.
pub(super) fn sign(
    keys: &Keys,
    region: &str,
    host: &str,
    target: &str,
    body: &str,
    now: SystemTime,
) -> Signed {
    let (year, month, day, hour, minute, second) = civil_parts(now);
    let today = format!("{year:04}{month:02}{day:02}");
    let date = format!("{today}T{hour:02}{minute:02}{second:02}Z");
    let hash = |text: &str| hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref());
    let mut headers = vec![
        ("content-type", "application/x-amz-json-1.1"),
        ("host", host),
        ("x-amz-date", &date),
        ("x-amz-target", target),
    ];
    if !keys.token.is_empty() {
        headers.insert(3, ("x-amz-security-token", &keys.token));
    }
    let names = headers
        .iter()
        .map(|(name, _)| *name)
        .collect::<Vec<_>>()
        .join(";");
    let lines: String = headers
        .iter()
        .map(|(name, value)| format!("{name}:{value}\n"))
        .collect();
    let request = format!("POST\n/\n\n{lines}\n{names}\n{}", hash(body));
    let scope = format!("{today}/{region}/logs/aws4_request");
    let text = format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{}", hash(&request));
    let mac = |key: &[u8], text: &str| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key);
        hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
    };
    let mut key = format!("AWS4{}", keys.secret).into_bytes();
    for part in [&today, region, "logs", "aws4_request"] {
        key = mac(&key, part);
    }
    let signature = hex(&mac(&key, &text));
    Signed {
        authorization: format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={signature}",
            keys.id
        ),
        date,
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    #[test]
    fn the_shared_file_has_a_path_without_home() {
        let path = shared_file(|_| None).expect("a home directory");
        assert!(
            path.is_absolute() && path.ends_with(".aws/credentials"),
            "{path:?}"
        );
        let home = |name: &str| (name == "HOME").then(|| "/h".to_owned());
        assert_eq!(shared_file(home), Some("/h/.aws/credentials".into()));
    }

    #[test]
    fn keys_are_found_in_the_shared_file() {
        let text = "[other]\r\naws_access_key_id = no\r\n\r\n[default]\r\naws_access_key_id=AK\r\naws_secret_access_key = S/k=\r\n";
        let keys = keys_in(text, "default").expect("there");
        assert_eq!((keys.id.as_str(), keys.secret.as_str()), ("AK", "S/k="));
        assert_eq!(keys_in(text, "other"), None);
    }

    /// The signature was worked out by a script of its own.
    #[test]
    fn requests_are_signed_as_the_service_checks_it() {
        let keys = Keys {
            id: "AK".into(),
            secret: "S".into(),
            token: String::new(),
        };
        let now = UNIX_EPOCH + Duration::from_secs(1_709_210_096);
        let one = sign(&keys, "eu-west-1", "h", "T", "{}", now);
        assert_eq!(one.date, "20240229T123456Z");
        assert_eq!(
            one.authorization,
            "AWS4-HMAC-SHA256 Credential=AK/20240229/eu-west-1/logs/aws4_request, \
             SignedHeaders=content-type;host;x-amz-date;x-amz-target, \
             Signature=76e79dc9979c73e64b01a87e2d0bc52ae19bddce72030677d9163abc4f4484fe"
        );
    }
}
