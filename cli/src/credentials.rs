//! The credentials for each registry, from Docker's `config.json` or the helper that it names.

use crate::json::JsonExt;
use crate::settings::{read, write};
use crate::stand_in::is_docker;
use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use http::{HeaderMap, HeaderValue};
use serde_json::{Map, Value as Json, json};
use std::io::Write;
use std::process::{Command, Stdio};

pub const HUB: &str = "https://index.docker.io/v1/";

/// What is known of one registry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    pub username: String,
    pub password: String,
    pub identity: String,
}

/// The key under which a registry stands in the file: the Hub has an old address of its own.
pub fn key(server: &str) -> String {
    let host = host(server);
    match host {
        "" | "docker.io" | "index.docker.io" | "registry-1.docker.io" => HUB.to_owned(),
        host => host.to_owned(),
    }
}

/// Other clients write more than that: `https://reg.lan/v1/`.
fn host(server: &str) -> &str {
    let host = server
        .trim_start_matches("https://")
        .trim_start_matches("http://");
    host.split('/').next().unwrap_or_default()
}

/// What the file has of a registry, under whichever of its addresses; its own key first.
fn entry<'a>(config: &'a Json, registry: &str) -> Option<&'a Json> {
    let auths = config["auths"].as_object()?;
    let same = || auths.iter().find(|(address, _)| key(address) == registry);
    auths.get(registry).or_else(|| same().map(|(_, entry)| entry))
}

/// The registry that an image's name leads to.
pub fn registry_of(image: &str) -> String {
    let first = image.split('/').next().unwrap_or_default();
    let named = image.contains('/') && (first.contains(['.', ':']) || first == "localhost");
    key(if named { first } else { "" })
}

/// `X-Registry-Auth` for a registry; empty without credentials.
pub fn header(registry: &str) -> HeaderMap {
    login(registry).map_or_else(HeaderMap::new, |login| encoded("X-Registry-Auth", &login))
}

/// `X-Registry-Config`: every login, since only the daemon learns which images a build needs.
pub fn header_of_all() -> HeaderMap {
    encoded("X-Registry-Config", &Json::Object(all_logins()))
}

/// A `config.json` with every login, which needs no credential helper. None without logins.
pub fn portable_config() -> Option<Json> {
    let mut logins = all_logins();
    for login in logins.values_mut() {
        let pair = format!("{}:{}", login["username"].text(), login["password"].text());
        *login = json!({"auth": STANDARD.encode(pair), "identitytoken": login["identitytoken"]});
    }
    (!logins.is_empty()).then(|| json!({"auths": logins}))
}

fn all_logins() -> Map<String, Json> {
    let config = read().unwrap_or_default();
    let listed = ["auths", "credHelpers"]
        .into_iter()
        .filter_map(|member| config[member].as_object());
    let stored = helper(&config, "")
        .and_then(|helper| serde_json::from_str::<Map<String, Json>>(&ask(&helper, "list", "").ok()?).ok());
    let variable = from_variable();
    let listed = listed.chain(stored.as_ref()).chain(variable["auths"].as_object());
    let registries: std::collections::BTreeSet<String> =
        listed.flat_map(Map::keys).map(|address| key(address)).collect();
    let logins = registries
        .into_iter()
        .filter_map(|registry| login(&registry).map(|login| (registry, login)));
    logins.collect()
}

fn login(registry: &str) -> Option<Json> {
    let found = find(registry)?;
    Some(json!({
        "username": found.username, "password": found.password, "serveraddress": registry, "identitytoken": found.identity,
    }))
}

fn encoded(name: &'static str, value: &Json) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Ok(value) = HeaderValue::from_str(&URL_SAFE.encode(value.to_string())) {
        headers.insert(name, value);
    }
    headers
}

/// The logins of `DOCKER_AUTH_CONFIG`, which CI systems set. They take precedence.
fn from_variable() -> Json {
    let text = crate::settings::env("DOCKER_AUTH_CONFIG").filter(|_| is_docker());
    text.map_or(Json::Null, |text| {
        serde_json::from_str(&text).unwrap_or_else(|_| {
            eprintln!("WARNING: DOCKER_AUTH_CONFIG is ignored: it is not valid JSON");
            Json::Null
        })
    })
}

/// What the file, or the helper that it names, knows of a registry.
pub fn find(registry: &str) -> Option<Credentials> {
    if let Some(found) = entry(&from_variable(), registry) {
        return credentials(found);
    }
    let config = read().ok()?;
    if let Some(helper) = helper(&config, registry) {
        return from_helper(&helper, registry);
    }
    credentials(entry(&config, registry)?)
}

/// Name and password are one member, or have one each; one of them is enough for a token to go with.
fn credentials(entry: &Json) -> Option<Credentials> {
    let text = |member: &str| entry[member].text().to_owned();
    let decoded = STANDARD.decode(text("auth")).ok()?;
    let pair = String::from_utf8(decoded).ok()?;
    let (username, password) = pair.split_once(':').unwrap_or((&pair, ""));
    let own = |joint: &str, member: &str| match joint.trim_end_matches('\0') {
        "" => text(member),
        joint => joint.to_owned(),
    };
    let found = Credentials {
        username: own(username, "username"),
        password: own(password, "password"),
        identity: text("identitytoken"),
    };
    // With a helper the stock CLI leaves an empty entry here.
    (found != Credentials::default()).then_some(found)
}

pub fn store(registry: &str, credentials: &Credentials) -> Result<()> {
    let mut entry = Map::new();
    let mut config = read()?;
    if let Some(helper) = helper(&config, registry) {
        let secret = json!({
            "ServerURL": registry,
            "Username": if credentials.identity.is_empty() { &credentials.username } else { "<token>" },
            "Secret": if credentials.identity.is_empty() { &credentials.password } else { &credentials.identity },
        });
        // The entry stays empty, and replaces any password in the file.
        ask(&helper, "store", &secret.to_string())?;
    } else {
        let password = if credentials.identity.is_empty() {
            &credentials.password
        } else {
            ""
        };
        let pair = format!("{}:{password}", credentials.username);
        entry.insert("auth".into(), json!(STANDARD.encode(pair)));
        if !credentials.identity.is_empty() {
            entry.insert("identitytoken".into(), json!(credentials.identity));
        }
    }
    let Some(members) = config.as_object_mut() else {
        bail!("the configuration file is not a JSON object");
    };
    let auths = members.entry("auths").or_insert_with(|| json!({}));
    match auths.as_object_mut() {
        Some(auths) => drop(auths.insert(registry.to_owned(), Json::Object(entry))),
        None => bail!("\"auths\" in the configuration file is not an object"),
    }
    write(&config)
}

/// False if there was nothing to forget.
pub fn erase(registry: &str) -> Result<bool> {
    let mut config = read()?;
    let erased = match helper(&config, registry).map(|helper| ask(&helper, "erase", registry)) {
        Some(Err(error)) if error.to_string().contains("credentials not found") => None,
        erased => erased.transpose()?,
    };
    let known = |auths: &mut Map<String, Json>| {
        let before = auths.len();
        auths.retain(|address, _| key(address) != registry);
        auths.len() < before
    };
    match config["auths"].as_object_mut().is_some_and(known) {
        true => write(&config).map(|()| true),
        false => Ok(erased.is_some()),
    }
}

fn helper(config: &Json, registry: &str) -> Option<String> {
    let own = config["credHelpers"].get(registry).and_then(Json::as_str);
    let name = own
        .or(config["credsStore"].as_str())
        .filter(|name| !name.is_empty())?;
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    name.chars()
        .all(plain)
        .then(|| format!("docker-credential-{name}"))
}

fn from_helper(helper: &str, registry: &str) -> Option<Credentials> {
    let answer: Json = serde_json::from_str(&ask(helper, "get", registry).ok()?).ok()?;
    let text = |key: &str| answer[key].text().to_owned();
    Some(match answer["Username"].as_str() {
        Some("<token>") => Credentials {
            identity: text("Secret"),
            ..Credentials::default()
        },
        _ => Credentials {
            username: text("Username"),
            password: text("Secret"),
            identity: String::new(),
        },
    })
}

fn ask(helper: &str, verb: &str, input: &str) -> Result<String> {
    let program = shoal_cli_platform::program::find(helper).unwrap_or_else(|| helper.into());
    let mut child = Command::new(program)
        .arg(verb)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn()
        .with_context(|| format!("could not run {helper}"))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes())?;
    }
    let out = child.wait_with_output()?;
    let text = String::from_utf8_lossy(&out.stdout).trim().to_owned();
    match out.status.success() {
        true => Ok(text),
        false => bail!("{helper} {verb}: {text}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_found_as_other_clients_wrote_them() {
        let pair = STANDARD.encode("me:pw");
        let config = json!({"auths": {
            "https://reg.lan/v1/": {"auth": pair},
            "plain.lan": {"username": "me", "password": "pw"},
            "index.docker.io": {"identitytoken": "t"},
        }});
        let known = |registry: &str| entry(&config, registry).and_then(credentials);
        let me = Some(Credentials {
            username: "me".into(),
            password: "pw".into(),
            identity: String::new(),
        });
        assert_eq!((known("reg.lan"), known("plain.lan")), (me.clone(), me));
        assert_eq!(known(HUB).map(|found| found.identity), Some("t".into()));
        assert_eq!(known("other.lan"), None);
    }

    #[test]
    fn registries_have_one_key_each() {
        for (server, wanted) in [
            ("", HUB),
            ("docker.io", HUB),
            ("https://index.docker.io/v1/", HUB),
            ("http://reg.lan:5000/v2/", "reg.lan:5000"),
        ] {
            assert_eq!(key(server), wanted);
        }
        for (image, wanted) in [
            ("busybox", HUB),
            ("a/b:1", HUB),
            ("localhost/a", "localhost"),
            ("reg.lan:5000/a/b", "reg.lan:5000"),
        ] {
            assert_eq!(registry_of(image), wanted);
        }
    }
}
