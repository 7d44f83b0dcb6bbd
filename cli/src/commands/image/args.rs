//! Image names, platforms and registry logins as parts of a request.

use crate::credentials;
use crate::parse::{list, many};
use crate::stand_in::is_docker;
use anyhow::{Result, bail};
use clap::{Arg, ArgMatches};
use http::HeaderMap;
use shoal_api_client::query;
use shoal_node_core_image::{Platform, Reference};

/// `name` → `name:latest`; digests and tags stay.
pub fn with_tag(name: &str) -> String {
    let last = name.rsplit('/').next().unwrap_or(name);
    if name.contains('@') || last.contains(':') {
        name.to_owned()
    } else {
        format!("{name}:latest")
    }
}

/// The name that `pull` and `push` print last. Docker's CLI adds the default registry.
pub fn printed_name(name: &str) -> String {
    let full = Reference::parse(name).ok().filter(|_| is_docker());
    full.map_or_else(|| name.to_owned(), |full| full.to_string())
}

/// `linux/arm64/v8` as the API wants it.
pub fn platform(text: &str) -> Result<String> {
    let parts: Vec<&str> = text.split('/').collect();
    let completed;
    let (os, architecture, variant) = match parts[..] {
        [_] => {
            completed = Platform::parse(text)?;
            (&*completed.os, &*completed.architecture, &*completed.variant)
        }
        [os, architecture] => (os, architecture, ""),
        [os, architecture, variant] => (os, architecture, variant),
        _ => bail!("{text:?} is not a valid platform: expected os/architecture[/variant]"),
    };
    let mut value = serde_json::json!({"os": os, "architecture": architecture});
    if !variant.is_empty() {
        value["variant"] = variant.into();
    }
    Ok(value.to_string())
}

/// `--platform`, of which there may be several, each as a query has it under `key`.
pub fn platforms(matches: &ArgMatches, key: &str) -> Result<Vec<(String, String)>> {
    let each = list(matches, "platform");
    let each = each
        .iter()
        .flat_map(|text| text.split(','))
        .filter(|text| !(text.is_empty() && is_docker()));
    each.map(|text| Ok((key.to_owned(), platform(text)?))).collect()
}

pub fn platform_arg(help: &'static str) -> Arg {
    many("platform", help).value_name("stringSlice")
}

/// Appends parameters whose keys may repeat.
pub fn with_query(path: &str, more: &[(String, String)]) -> String {
    let append = |path: String, (key, value): &(String, String)| query(&path, &[(key, value)]);
    more.iter().fold(path.to_owned(), append)
}

/// `X-Registry-Auth` for an image's registry.
pub fn auth(image: &str) -> HeaderMap {
    credentials::header(&credentials::registry_of(image))
}
