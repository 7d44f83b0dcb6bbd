//! Docker's `config.json` and environment, as far as every command minds them: written so that the stock CLI finds the file
//! as it left it.

use crate::csv::csv;
use crate::json::JsonExt;
use crate::stand_in::is_docker;
use anyhow::{Context, Result};
use http::{HeaderMap, HeaderName, HeaderValue};
use serde_json::Value as Json;
use shoal_api_client::{Contexts, Error, config_file};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::OnceLock;

/// What `--config` says.
static FOLDER: OnceLock<PathBuf> = OnceLock::new();

pub fn set_folder(folder: PathBuf) {
    let _ = FOLDER.set(folder);
}

/// A variable of the environment; empty ones count for nothing.
pub fn env(name: &str) -> Option<String> {
    let folder = FOLDER.get().filter(|_| name == "DOCKER_CONFIG");
    let own = folder.map(|folder| folder.to_string_lossy().into_owned());
    let value = own
        .or_else(|| std::env::var(name).ok())
        .filter(|value| !value.is_empty());
    match value {
        // A systemd service may have none, and still uses its user's logins.
        None if name == "HOME" && is_docker() => Some(std::env::home_dir()?.to_string_lossy().into_owned()),
        value => value,
    }
}

/// The platform of images where a command does not say one.
pub fn platform(said: Option<&str>) -> String {
    let said = said.map(str::to_owned).filter(|said| !said.is_empty());
    said.or_else(|| env("DOCKER_DEFAULT_PLATFORM"))
        .unwrap_or_default()
}

/// The keys of `--detach-keys`, or else those of the file. Empty for the daemon's default.
pub fn detach_keys(given: Option<&str>) -> String {
    given.map_or_else(
        || read().unwrap_or_default()["detachKeys"].text().to_owned(),
        str::to_owned,
    )
}

/// Adds the file's `pruneFilters`, except for a label of which `given` has the opposite.
pub fn prune_filters(given: &[String]) -> Result<Vec<String>> {
    let config = match config_file::folder(env).and_then(|folder| config_file::read(&folder)) {
        Err(Error::File { path, source, .. })
            if matches!(source.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) =>
        {
            anyhow::bail!(
                "nothing was deleted, because {} is damaged and may have pruneFilters: {source}",
                path.display()
            )
        }
        config => config.unwrap_or_default(),
    };
    let applies = |filter: &&str| match filter.split_once('=') {
        Some(("label", label)) => !given.contains(&format!("label!={label}")),
        Some(("label!", label)) => !given.contains(&format!("label={label}")),
        other => other.is_some(),
    };
    let stored = config["pruneFilters"].texts().filter(applies).map(str::to_owned);
    Ok(given.iter().cloned().chain(stored).collect())
}

/// The headers of every request: those of `DOCKER_CUSTOM_HEADERS`, or else of the file.
pub fn headers() -> Result<HeaderMap> {
    let mut config = read().unwrap_or_default();
    if let Some(record) = env("DOCKER_CUSTOM_HEADERS") {
        config = Json::Null;
        let invalid = "invalid DOCKER_CUSTOM_HEADERS: use NAME=VALUE,NAME=VALUE";
        for field in csv(&record).ok().context(invalid)? {
            let (name, value) = field.split_once('=').context(invalid)?;
            config["HttpHeaders"][name.trim()] = value.into();
        }
    }
    Ok(headers_of(&config))
}

fn headers_of(config: &Json) -> HeaderMap {
    let listed = config["HttpHeaders"].fields();
    listed
        .filter_map(|(name, value)| {
            let name: HeaderName = name.parse().ok()?;
            Some((name, HeaderValue::from_str(value.as_str()?).ok()?))
        })
        // This program names itself.
        .filter(|(name, _)| name != http::header::USER_AGENT)
        .collect()
}

/// Adds the proxies that the file has for containers on a daemon to a container's environment, where that does not name them.
pub fn add_proxies(body: &mut Json, daemon: &str) {
    if let Some(env) = body["Env"].as_array_mut() {
        let own: Vec<String> = env.iter().filter_map(Json::as_str).map(str::to_owned).collect();
        env.extend(proxies(daemon, &own).into_iter().map(Json::from));
    }
}

/// Those proxies as `NAME=VALUE`, without the names that `own` has.
pub fn proxies(daemon: &str, own: &[String]) -> Vec<String> {
    proxies_of(&read().unwrap_or_default(), daemon, own)
}

fn proxies_of(config: &Json, daemon: &str, own: &[String]) -> Vec<String> {
    let all = &config["proxies"];
    let proxies = all.get(daemon).unwrap_or(&all["default"]);
    let named = |name: &str| own.iter().any(|entry| entry.split('=').next() == Some(name));
    let members = [
        ("httpProxy", "HTTP_PROXY"),
        ("httpsProxy", "HTTPS_PROXY"),
        ("ftpProxy", "FTP_PROXY"),
        ("noProxy", "NO_PROXY"),
        ("allProxy", "ALL_PROXY"),
    ];
    let set = members.iter().filter_map(|(member, name)| {
        let value = proxies[member].as_str().filter(|value| !value.is_empty())?;
        Some((*name, value))
    });
    // Programs do not agree on how these are written.
    let both = set.flat_map(|(name, value)| [(name.to_owned(), value), (name.to_ascii_lowercase(), value)]);
    both.filter(|(name, _)| !named(name))
        .map(|(name, value)| format!("{name}={value}"))
        .collect()
}

pub fn contexts() -> Result<Contexts> {
    Ok(Contexts::new(config_file::folder(env)?))
}

/// The whole file; an empty object where there is none.
pub fn read() -> Result<Json> {
    Ok(config_file::read(&config_file::folder(env)?)?)
}

pub fn write(config: &Json) -> Result<()> {
    Ok(config_file::write(&config_file::folder(env)?, config)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_the_file_says_counts_for_containers_and_requests() {
        let config = json!({
            "proxies": {
                "default": {"httpProxy": "http://p:3128", "noProxy": "*.lan", "ftpProxy": ""},
                "tcp://other:2375": {"httpsProxy": "http://q"},
            },
            "HttpHeaders": {"X-Meta": "a", "User-Agent": "other", "bad name": "x"},
        });
        let own = ["http_proxy=http://mine".to_owned()];
        assert_eq!(
            proxies_of(&config, "unix:///var/run/docker.sock", &own),
            ["HTTP_PROXY=http://p:3128", "NO_PROXY=*.lan", "no_proxy=*.lan"]
        );
        assert_eq!(proxies_of(&config, "tcp://other:2375", &[]).len(), 2);
        assert_eq!(proxies_of(&json!({}), "", &[]).len(), 0);
        let headers = headers_of(&config);
        assert_eq!((headers.len(), headers["x-meta"].as_bytes()), (1, &b"a"[..]));
    }
}
