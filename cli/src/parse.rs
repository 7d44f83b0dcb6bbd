//! Pieces that several commands read from a command line, and turn into the API's JSON.

use crate::json::JsonExt;
use crate::leaf::Session;
use crate::stand_in::is_docker;
use anyhow::{Context, Result, anyhow, bail};
use clap::{Arg, ArgAction, ArgMatches, Command};
use http::Method;
use serde_json::{Map, Value as Json, json};
use shoal_api_client::{Body, query};

/// A flag that may be repeated.
pub fn many(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name)
        .long(name)
        .action(ArgAction::Append)
        .value_name("list")
        .allow_hyphen_values(true)
        .help(help)
}

/// A flag with one value.
pub fn one(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name)
        .long(name)
        .value_name(value)
        .help(help)
        .allow_hyphen_values(true)
}

/// A switch; `--flag=false` switches it off.
pub fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name)
        .long(name)
        .num_args(0..=1)
        .require_equals(true)
        .value_name("bool")
        .default_missing_value("true")
        .default_value("false")
        .hide_default_value(true)
        .hide_possible_values(true)
        .value_parser(clap::builder::BoolishValueParser::new())
        .help(help)
}

/// A switch that takes no `=false`; read it with `get_flag`.
pub fn bare(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// A required positional argument.
pub fn positional(id: &'static str, shown: &'static str) -> Arg {
    Arg::new(id).value_name(shown).required(true)
}

/// A switch as a query value: `1`, or empty, which leaves the parameter out.
pub fn flag(matches: &ArgMatches, name: &str) -> &'static str {
    if on(matches, name) { "1" } else { "" }
}

pub fn on(matches: &ArgMatches, name: &str) -> bool {
    matches.get_one::<bool>(name).copied().unwrap_or(false)
}

/// Whether the flag is on the command line, with any value.
pub fn given(matches: &ArgMatches, name: &str) -> bool {
    matches.value_source(name) == Some(clap::parser::ValueSource::CommandLine)
}

/// Splits `memory m` into a flag's name and letter.
pub fn spelled(flag: &'static str) -> (&'static str, Option<char>) {
    flag.split_once(' ')
        .map_or((flag, None), |(long, short)| (long, short.chars().next()))
}

/// Flags whose empty value, as from an unset variable, means the default in Docker's CLI.
const DEFAULT_IF_EMPTY: &str = "cidfile config config-from context detach-keys driver file format from host iidfile input log-driver mac-address output platform port pull signal template-driver type";

pub fn text<'a>(matches: &'a ArgMatches, name: &str) -> Option<&'a str> {
    let value = matches.get_one::<String>(name)?;
    let is_unset = value.is_empty() && is_docker() && DEFAULT_IF_EMPTY.split(' ').any(|flag| flag == name);
    (!is_unset).then_some(value.as_str())
}

pub fn list(matches: &ArgMatches, name: &str) -> Vec<String> {
    matches
        .get_many::<String>(name)
        .unwrap_or_default()
        .cloned()
        .collect()
}

pub fn required<'a>(matches: &'a ArgMatches, name: &str) -> Result<&'a str> {
    text(matches, name).ok_or_else(|| anyhow!("{name} is required"))
}

/// An object's name as a part of a URL's path. `inspect` prints a container's name with a leading `/`.
pub fn segment(name: &str) -> shoal_api_client::Result<String> {
    let name = name.trim().trim_matches('/');
    if name.is_empty() {
        let message = "invalid name or ID: value is empty";
        return Err(shoal_api_client::Error::Target(message.into()));
    }
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._/:@".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    Ok(name.bytes().map(escape).collect())
}

/// The [`segment`] of a positional argument.
pub fn object(matches: &ArgMatches, name: &str) -> Result<String> {
    Ok(segment(required(matches, name)?)?)
}

pub fn number<T: std::str::FromStr>(matches: &ArgMatches, name: &str) -> Result<Option<T>>
where
    T::Err: std::error::Error + Send + Sync + 'static,
{
    text(matches, name)
        .map(|v| {
            v.parse()
                .with_context(|| format!("invalid argument {v:?} for --{name}"))
        })
        .transpose()
}

/// Positional arguments `NAME...`.
pub fn names(command: Command, what: &'static str) -> Command {
    command.arg(Arg::new("names").value_name(what).num_args(1..).required(true))
}

/// One positional argument.
pub fn name(command: Command, what: &'static str) -> Command {
    command.arg(positional("name", what))
}

/// `IMAGE [COMMAND] [ARG...]`: everything after the image belongs to the container.
pub fn image_and_command(command: Command) -> Command {
    // One argument: after a separate one for the image, clap would take the container's `-v` for ours.
    command.arg(
        positional("image", "IMAGE")
            .value_names(["IMAGE", "COMMAND"])
            .num_args(1..)
            .trailing_var_arg(true),
    )
}

/// `CONTAINER WORD...`. Under the name `docker`, no word after the container is a flag of ours.
pub fn container_and_words(command: Command, words: Arg) -> Command {
    if !is_docker() {
        return name(command, "CONTAINER").arg(words.id("words"));
    }
    let least = 1 + usize::from(words.is_required_set());
    command.arg(
        positional("name", "CONTAINER")
            .value_names(["CONTAINER", "ARG"])
            .num_args(least..)
            .trailing_var_arg(true),
    )
}

pub fn words_after_container(matches: &ArgMatches) -> Vec<String> {
    match is_docker() {
        true => list(matches, "name").into_iter().skip(1).collect(),
        false => list(matches, "words"),
    }
}

/// The words after the image. `shoal` drops a leading `--`.
pub fn container_command(matches: &ArgMatches) -> Vec<String> {
    // Set by `compat::flags_after_image`.
    if let Ok(Some(words)) = matches.try_get_many::<String>("command") {
        return words.cloned().collect();
    }
    let mut words = list(matches, "image").into_iter().skip(1).peekable();
    words.next_if(|word| word == "--" && !is_docker());
    words.collect()
}

/// `k=v` pairs; a bare key has an empty value.
pub fn pairs(items: &[String]) -> Map<String, Json> {
    items
        .iter()
        .map(|item| {
            let (key, value) = item.split_once('=').unwrap_or((item, ""));
            (key.to_owned(), Json::from(value))
        })
        .collect()
}

/// Applies `--label-add` and `--label-rm` to a spec.
pub fn edit_labels(matches: &ArgMatches, spec: &mut Json) {
    for (key, value) in pairs(&list(matches, "label-add")) {
        spec["Labels"][key] = value;
    }
    if let Some(Json::Object(labels)) = spec.get_mut("Labels") {
        let removed = list(matches, "label-rm");
        labels.retain(|key, _| !removed.contains(key));
    }
}

/// Parses each value of a repeated option.
pub fn parsed(matches: &ArgMatches, name: &str, parse: fn(&str) -> Result<Json>) -> Result<Vec<Json>> {
    list(matches, name).iter().map(|value| parse(value)).collect()
}

/// Environment: a bare name takes the value of our own environment, and is left out where we have none.
pub fn environment(items: &[String]) -> Vec<String> {
    items
        .iter()
        .filter_map(|item| match item.contains('=') {
            true => Some(item.clone()),
            false => std::env::var(item).ok().map(|value| format!("{item}={value}")),
        })
        .collect()
}

/// The values of `--env`. Docker's CLI sends the name of an unset variable, which removes the image's value.
pub fn env_flags(matches: &ArgMatches) -> Vec<String> {
    let resolve = |item: String| {
        environment(std::slice::from_ref(&item))
            .pop()
            .or(is_docker().then_some(item))
    };
    list(matches, "env").into_iter().filter_map(resolve).collect()
}

/// `--filter k=v` → the API's JSON of lists.
pub fn filters(matches: &ArgMatches) -> Result<String> {
    filters_of(&list(matches, "filter"))
}

/// `path` with the filters `items` as its query.
pub fn filtered(path: &str, items: &[String]) -> Result<String> {
    Ok(query(path, &[("filters", &filters_of(items)?)]))
}

pub fn filters_of(items: &[String]) -> Result<String> {
    let mut map: Map<String, Json> = Map::new();
    for item in items.iter().filter(|item| !(item.is_empty() && is_docker())) {
        let (key, value) = item
            .split_once('=')
            .ok_or_else(|| anyhow!("invalid argument {item:?} for \"-f, --filter\" flag: bad format of filter (expected name=value)"))?;
        let entry = map.entry(key.trim().to_lowercase()).or_insert_with(|| json!([]));
        if let Json::Array(values) = entry {
            values.push(Json::from(value.trim()));
        }
    }
    Ok(if map.is_empty() {
        String::new()
    } else {
        Json::Object(map).to_string()
    })
}

/// `--cpus 1.5` → nano CPUs.
pub fn nano_cpus(value: &str) -> Result<i64> {
    let cpus: f64 = value
        .parse()
        .map_err(|_| anyhow!("invalid argument {value:?} for \"--cpus\" flag"))?;
    let nanos = (cpus * 1e9).round();
    // What cannot be said must not come out as "no limit".
    if !nanos.is_finite() || nanos.abs() >= i64::MAX as f64 {
        bail!("invalid argument {value:?} for \"--cpus\" flag");
    }
    Ok(nanos as i64)
}

/// `[ip:][hostPort:]containerPort[/proto]` → (`"80/tcp"`, ip, host port).
pub fn port(spec: &str) -> Result<(String, String, String)> {
    let bad = || anyhow!("invalid publish value {spec:?}");
    let (rest, protocol) = spec.rsplit_once('/').unwrap_or((spec, "tcp"));
    let mut parts = rest.rsplitn(3, ':');
    let container = parts.next().filter(|p| !p.is_empty()).ok_or_else(bad)?;
    let host = parts.next().unwrap_or_default();
    let ip = parts.next().unwrap_or_default().trim_matches(['[', ']']);
    let protocol = if protocol.is_empty() { "tcp" } else { protocol };
    let is_known = ["tcp", "udp", "sctp"]
        .iter()
        .any(|known| known.eq_ignore_ascii_case(protocol));
    if !is_known || !(ip.is_empty() || ip.parse::<std::net::IpAddr>().is_ok()) {
        return Err(bad());
    }
    for number in [container, host] {
        if !number.is_empty() && number.split('-').any(|n| n.parse::<u16>().is_err()) {
            bail!("invalid containerPort: {number}");
        }
    }
    Ok((
        format!("{container}/{}", protocol.to_lowercase()),
        ip.to_owned(),
        host.to_owned(),
    ))
}

pub fn warn_ignored(flag: &str, why: &str) {
    eprintln!("WARNING: --{flag} has no effect: {why}");
}

/// Prints the `Warnings` of a response to standard error.
pub fn print_warnings(response: &Json, prefix: &str) {
    for warning in response["Warnings"].texts() {
        eprintln!("{prefix}{warning}");
    }
}

/// Sends a request without a body for each of `NAME...`, as [`each`] does.
pub async fn each_path(
    s: &Session,
    m: &ArgMatches,
    method: Method,
    path: impl Fn(&str) -> String,
) -> Result<u8> {
    let request = async |name: &str| {
        s.client
            .plain(method.clone(), &path(&segment(name)?), Body::Empty)
            .await
    };
    each(&list(m, "names"), request).await
}

/// Runs a call per name, prints each name that succeeded, and fails at the end if any did not.
pub async fn each<'a, F, Fut>(names: impl IntoIterator<Item = &'a String>, call: F) -> Result<u8>
where
    F: Fn(&'a str) -> Fut,
    Fut: Future<Output = shoal_api_client::Result<()>>,
{
    let mut code = 0;
    for name in names {
        match call(name).await {
            Ok(()) => println!("{name}"),
            Err(e) => {
                eprintln!("{e}");
                code = 1;
            }
        }
    }
    Ok(code)
}

/// Deletes each of `NAME...`. With `--force`, one that does not exist counts as deleted.
pub async fn delete_each(s: &Session, m: &ArgMatches, path: impl Fn(&str) -> String) -> Result<u8> {
    let mut code = 0;
    for name in list(m, "names") {
        match async { s.client.delete(&path(&segment(&name)?)).await }.await {
            Err(error) if !on(m, "force") || error.status() != Some(404) => {
                eprintln!("{error}");
                code = 1;
            }
            Err(_) if is_docker() => {}
            _ => println!("{name}"),
        }
    }
    Ok(code)
}

pub fn each_of(m: &ArgMatches, flag: &str, read: fn(&str) -> Result<Json>) -> Result<Json> {
    Ok(Json::Array(
        list(m, flag).iter().map(|x| read(x)).collect::<Result<_>>()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpus_that_are_no_number_are_not_no_limit() {
        assert_eq!(nano_cpus("1.5").unwrap(), 1_500_000_000);
        for bad in ["NaN", "inf", "1e300", "-1e300", "x", ""] {
            assert!(nano_cpus(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn ports_and_filters() {
        let p = |s: &str| port(s).unwrap();
        assert_eq!(p("80"), ("80/tcp".into(), "".into(), "".into()));
        assert_eq!(p("8080:80/udp"), ("80/udp".into(), "".into(), "8080".into()));
        assert_eq!(
            p("127.0.0.1:8080:80"),
            ("80/tcp".into(), "127.0.0.1".into(), "8080".into())
        );
        assert!(port("x:80").is_err() && port("").is_err());
        assert_eq!(
            filters_of(&["label=a=b".into(), "label=c".into()]).unwrap(),
            r#"{"label":["a=b","c"]}"#
        );
        assert!(filters_of(&["x".into()]).is_err());
    }
}
