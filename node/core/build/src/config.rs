//! What instructions without a layer do to an image's configuration. For Dockerfiles and for `docker commit --change`.

use crate::dockerfile::{Kind, Pair};
use crate::error::Error;
use shoal_api_types::image::ImageConfig;
use shoal_api_types::{Empty, Slice, durations};
use shoal_node_core_host::{binds, ports, signals};
use std::time::Duration;

/// Every port of TCP, UDP and SCTP.
const PORTS_MAX: usize = 3 << 16;

/// What is left to the caller: only he knows where variables and history are kept.
#[derive(Debug, Default)]
pub struct Change {
    /// `EXPOSE [80/tcp]`.
    pub history: String,
    /// Variables of ENV.
    pub env: Vec<(String, String)>,
}

/// Applies an instruction. `expand` replaces variables; `own_command` tells whether CMD was set since the base image, whose
/// command goes when there is another entrypoint.
pub fn apply(
    kind: &Kind,
    config: &mut ImageConfig,
    own_command: &mut bool,
    expand: &mut dyn FnMut(&str) -> Result<String, Error>,
) -> Result<Change, Error> {
    let mut change = Change::default();
    change.history = match kind {
        Kind::Cmd(command) => {
            config.cmd = nil_if_empty(command.args(&config.shell));
            *own_command = true;
            format!("CMD {}", quoted(&config.cmd))
        }
        Kind::Entrypoint(command) => {
            config.entrypoint = nil_if_empty(command.args(&config.shell));
            if !*own_command {
                config.cmd = Slice::nil();
            }
            format!("ENTRYPOINT {}", quoted(&config.entrypoint))
        }
        Kind::Env(pairs) => {
            // All of them see the variables from before.
            change.env = expanded(pairs, expand)?;
            history("ENV", &change.env)
        }
        Kind::Label(pairs) => {
            let labels = expanded(pairs, expand)?;
            let text = history("LABEL", &labels);
            config.labels.to_mut().extend(labels);
            text
        }
        Kind::Expose(words) => {
            // The history has the order of the words as written, sorted.
            let mut words: Vec<&String> = words.iter().collect();
            words.sort();
            let mut all = Vec::new();
            for word in words {
                for port in expand(word)?.split_whitespace() {
                    exposed(port, &mut all)?;
                    if all.len() > PORTS_MAX {
                        return Err(Error::new(format!("EXPOSE names more than {PORTS_MAX} ports")));
                    }
                }
            }
            for port in &all {
                config.exposed_ports.insert(port.clone(), Empty);
            }
            format!("EXPOSE [{}]", all.join(" "))
        }
        Kind::Volume(paths) => {
            let paths = paths
                .iter()
                .map(|path| expand(path))
                .collect::<Result<Vec<_>, _>>()?;
            for path in &paths {
                if path.is_empty() {
                    return Err(Error::new("VOLUME specified can not be an empty string"));
                }
                config.volumes.insert(path.clone(), Empty);
            }
            format!("VOLUME [{}]", paths.join(" "))
        }
        Kind::User(user) => {
            config.user = expand(user)?;
            format!("USER {}", config.user)
        }
        Kind::Workdir(path) => {
            config.working_dir = below(&config.working_dir, &expand(path)?);
            format!("WORKDIR {}", config.working_dir)
        }
        Kind::Stopsignal(signal) => {
            let signal = expand(signal)?;
            if signals::number(&signal).is_none() {
                return Err(Error::new(format!("invalid signal: {signal}")));
            }
            config.stop_signal = signal;
            format!("STOPSIGNAL {}", config.stop_signal)
        }
        Kind::Shell(shell) => {
            config.shell = shell.clone().into();
            format!("SHELL [{}]", shell.join(" "))
        }
        Kind::Healthcheck(health) => {
            let times = [
                health.interval,
                health.timeout,
                health.start_period,
                health.start_interval,
            ];
            let times = times
                .map(|time| {
                    format!(
                        "{:?}",
                        durations::format(Duration::from_nanos(time.unsigned_abs()))
                    )
                })
                .join(" ");
            let text = format!(
                "HEALTHCHECK &{{{} {times} {}}}",
                quoted(&health.test),
                rune(health.retries)
            );
            config.healthcheck = Some(health.clone());
            text
        }
        Kind::Onbuild(trigger) => {
            config.on_build.push(trigger.clone());
            String::new()
        }
        _ => String::new(),
    };
    Ok(change)
}

/// A path as seen from a directory of an image.
pub fn below(directory: &str, path: &str) -> String {
    match path.starts_with('/') {
        true => binds::clean(path),
        false => binds::clean(&format!("/{directory}/{path}")),
    }
}

fn nil_if_empty(args: Vec<String>) -> Slice<String> {
    match args.is_empty() {
        true => Slice::nil(),
        false => args.into(),
    }
}

fn expanded(
    pairs: &[Pair],
    expand: &mut dyn FnMut(&str) -> Result<String, Error>,
) -> Result<Vec<(String, String)>, Error> {
    pairs
        .iter()
        .map(|pair| Ok((expand(&pair.key)?, expand(&pair.value)?)))
        .collect()
}

fn history(instruction: &str, pairs: &[(String, String)]) -> String {
    let pairs: Vec<String> = pairs
        .iter()
        .map(|(key, value)| format!(" {key}={value}"))
        .collect();
    instruction.to_owned() + &pairs.concat()
}

/// As Go prints a list of quoted strings.
fn quoted(words: &[String]) -> String {
    let escaped = |c: char| match c {
        '"' => "\\\"".to_owned(),
        '\'' => "'".to_owned(),
        c if c.is_ascii() => rune(i64::from(u32::from(c))).trim_matches('\'').to_owned(),
        c if c.is_control() || c.is_whitespace() => format!("\\u{:04x}", u32::from(c)),
        c => c.to_string(),
    };
    let word = |word: &String| format!("\"{}\"", word.chars().map(escaped).collect::<String>());
    let words: Vec<String> = words.iter().map(word).collect();
    format!("[{}]", words.join(" "))
}

/// `80`, `8000-8010/udp`; an address and a port of the host before it are read and dropped, as Docker does.
fn exposed(text: &str, all: &mut Vec<String>) -> Result<(), Error> {
    let own = text.rsplit(':').next().unwrap_or(text);
    let (range, protocol) = own.split_once('/').unwrap_or((own, "tcp"));
    let protocol = protocol.to_ascii_lowercase();
    let (first, last) = ports::parse_host(range)
        .ok()
        .filter(|_| !range.is_empty())
        .ok_or_else(|| Error::new(format!("invalid containerPort: {range}")))?;
    ports::parse(&format!("{first}/{protocol}"))
        .map_err(|_| Error::new(format!("invalid proto: {protocol}")))?;
    let protocol = if protocol.is_empty() { "tcp" } else { &protocol };
    all.extend((first..=last).map(|port| format!("{port}/{protocol}")));
    Ok(())
}

/// A number as Go prints it when it takes it for a character: 2 is `'\x02'`. Histories of images have it so.
fn rune(number: i64) -> String {
    match u32::try_from(number).ok().and_then(char::from_u32) {
        Some('\x07') => r"'\a'".into(),
        Some('\x08') => r"'\b'".into(),
        Some('\x0b') => r"'\v'".into(),
        Some('\x0c') => r"'\f'".into(),
        Some(c @ ('\t' | '\n' | '\r' | '\'' | '\\')) => format!("{c:?}"),
        Some(c) if (c as u32) < 0x20 || c as u32 == 0x7f => format!("'\\x{:02x}'", c as u32),
        Some(c) => format!("'{c}'"),
        None => r"'\ufffd'".into(),
    }
}
