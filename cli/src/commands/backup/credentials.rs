//! S3 credentials, from the environment or a file. They are never arguments, which other users of the host can read.

use crate::commands::key_file;
use crate::parse::{given, one, text};
use anyhow::{Context, Result, bail, ensure};
use clap::{ArgMatches, Command};
use shoal_api_types::backup::{S3Credentials, Secret};
use std::collections::BTreeMap;

const OPTIONS: [&str; 3] = ["credentials-file", "region", "cacert"];

pub fn args(c: Command) -> Command {
    c.arg(one(
        "credentials-file",
        "string",
        "File with AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=..., or in the format of ~/.aws/credentials (default: those variables)",
    ))
    .arg(one("region", "string", "Region of the bucket (default: AWS_REGION or AWS_DEFAULT_REGION)"))
    .arg(one("cacert", "string", "File with the CA certificate of the S3 server"))
}

pub fn has_options(m: &ArgMatches) -> bool {
    OPTIONS.iter().any(|option| given(m, option))
}

/// The target's full URL, and no credentials for a directory. The daemon validates the URL.
pub fn for_url(m: &ArgMatches, url: &str) -> Result<(String, Option<S3Credentials>)> {
    if url.starts_with("s3:") {
        let (credentials, endpoint) = read(m)?;
        return Ok((at_endpoint(url, endpoint)?, Some(credentials)));
    }
    ensure!(
        url.starts_with('/'),
        "invalid target URL: expected s3://BUCKET/PREFIX, s3:https://HOST/BUCKET/PREFIX or an absolute path"
    );
    ensure!(
        !has_options(m),
        "--credentials-file, --region and --cacert apply only to S3: omit them for a directory"
    );
    Ok((url.into(), None))
}

/// The server that the variables name for `s3://` URLs, as for Amazon's CLI.
pub fn endpoint(lookup: impl Fn(&str) -> Option<String>) -> Option<String> {
    let get = |name: &str| lookup(name).filter(|value| !value.is_empty());
    let is_ignored =
        get("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    // The last is its name in a profile.
    let names = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "ENDPOINT_URL"];
    names.into_iter().filter(|_| !is_ignored).find_map(get)
}

pub fn at_endpoint(url: &str, endpoint: Option<String>) -> Result<String> {
    let Some((path, endpoint)) = url.strip_prefix("s3://").zip(endpoint) else {
        return Ok(url.into());
    };
    let server = endpoint.trim_end_matches('/');
    let host = server.strip_prefix("https://").or(server.strip_prefix("http://"));
    ensure!(
        host.is_some_and(|host| !host.contains(['/', '@'])),
        "invalid AWS_ENDPOINT_URL: set it to https://HOST, or write the target as s3:https://HOST/BUCKET/PREFIX"
    );
    Ok(format!("s3:{server}/{path}"))
}

pub fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok().filter(|_| name.starts_with("AWS_"));
    value.map(|value| value.trim().to_owned())
}

/// The endpoint comes from the same place as the credentials.
pub fn read(m: &ArgMatches) -> Result<(S3Credentials, Option<String>)> {
    let (mut credentials, endpoint) = match text(m, "credentials-file") {
        Some(name) => {
            let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".into());
            parse(&key_file::read("credentials", name)?, &profile)
                .with_context(|| format!("invalid credentials file {name}"))?
        }
        None => collect(variable).context(
            "no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (sudo drops them), or pass --credentials-file",
        )?,
    };
    if let Some(region) = text(m, "region") {
        credentials.region = region.into();
    }
    if let Some(name) = text(m, "cacert") {
        let pem = key_file::read("CA certificate", name)?;
        ensure!(
            pem.contains("-----BEGIN CERTIFICATE-----"),
            "invalid CA certificate {name}: expected the PEM format"
        );
        credentials.ca_certificate = pem + "\n";
    }
    if !credentials.session_token.0.is_empty() {
        eprintln!(
            "WARNING: these credentials have an AWS_SESSION_TOKEN, so backups will fail when it expires, usually within hours. \
             Store a permanent key with: shoal backup target update --credentials-file FILE TARGET"
        );
    }
    Ok((credentials, endpoint))
}

/// Reads `NAME=VALUE` lines before any section and in `[profile]`. Errors never quote a line.
fn parse(text: &str, profile: &str) -> Result<(S3Credentials, Option<String>)> {
    let (mut values, mut applies) = (BTreeMap::new(), true);
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if let Some(section) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            applies = section.trim() == profile;
        } else if applies && !line.is_empty() && !line.starts_with(['#', ';']) {
            let Some((name, value)) = line.trim_start_matches("export ").split_once('=') else {
                bail!("line {} should be NAME=VALUE", index + 1);
            };
            let value = value.trim();
            let unquoted = ['"', '\'']
                .into_iter()
                .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
            values.insert(
                name.trim().to_ascii_uppercase(),
                unquoted.unwrap_or(value).to_owned(),
            );
        }
    }
    collect(|name| values.get(name).cloned()).with_context(|| {
        format!("it should set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, at its top or under [{profile}]")
    })
}

fn collect(lookup: impl Fn(&str) -> Option<String>) -> Option<(S3Credentials, Option<String>)> {
    let get = |name: &str| lookup(name).filter(|value| !value.is_empty());
    let credentials = S3Credentials {
        access_key_id: Secret(get("AWS_ACCESS_KEY_ID")?),
        secret_access_key: Secret(get("AWS_SECRET_ACCESS_KEY")?),
        session_token: Secret(get("AWS_SESSION_TOKEN").unwrap_or_default()),
        region: get("AWS_REGION")
            .or_else(|| get("AWS_DEFAULT_REGION"))
            .unwrap_or_default(),
        ca_certificate: String::new(),
    };
    Some((credentials, endpoint(lookup)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [&str; 3] = [
        "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=hidden=",
        "# backups\r\nexport AWS_ACCESS_KEY_ID='id' \r\n\r\nexport AWS_SECRET_ACCESS_KEY=\"hidden=\"\t\r\n",
        "[default]\naws_access_key_id = id\naws_secret_access_key = hidden=\n[other]\naws_access_key_id = other",
    ];

    #[test]
    fn all_forms_of_a_file_read_the_same() {
        for text in FILES {
            let (read, _) = parse(text, "default").unwrap();
            assert_eq!(
                [read.access_key_id.0, read.secret_access_key.0],
                ["id", "hidden="]
            );
        }
        assert!(parse(FILES[2], "other").is_err());
    }

    #[test]
    fn a_short_url_leads_to_the_configured_endpoint() {
        let url = |given: &str, lines: &str| {
            let (_, endpoint) = parse(&format!("{}\n{lines}", FILES[0]), "default").unwrap();
            at_endpoint(given, endpoint).ok()
        };
        for (lines, expected) in [
            ("", Some("s3://b/p")),
            ("AWS_ENDPOINT_URL=https://a.test/", Some("s3:https://a.test/b/p")),
            (
                "endpoint_url = http://a.test:9000",
                Some("s3:http://a.test:9000/b/p"),
            ),
            (
                "AWS_ENDPOINT_URL=https://a.test\nAWS_ENDPOINT_URL_S3=https://s.test",
                Some("s3:https://s.test/b/p"),
            ),
            (
                "AWS_ENDPOINT_URL=https://a.test\nAWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true",
                Some("s3://b/p"),
            ),
            ("AWS_ENDPOINT_URL=https://a.test/bucket", None),
            ("AWS_ENDPOINT_URL=a.test", None),
        ] {
            assert_eq!(url("s3://b/p", lines).as_deref(), expected, "{lines}");
            assert_eq!(
                url("s3:https://own.test/b", lines).unwrap(),
                "s3:https://own.test/b"
            );
        }
    }

    #[test]
    fn no_error_quotes_a_damaged_file() {
        shoal_tests_mutate::mutations(&FILES, 2000, |bytes| {
            let read = parse(&String::from_utf8_lossy(bytes), "default");
            assert!(!read.is_err_and(|error| format!("{error:#}").contains("hidden")));
        });
    }
}
