//! What stands behind each instruction's name.

use super::flags::Flags;
use super::heredoc::{self, Heredoc};
use super::instruction::{Command, Files, Instruction, Kind, Pair};
use super::statements::Statement;
use super::words;
use crate::device::Device;
use crate::error::Error;
use crate::options::Network;
use shoal_api_types::container::HealthConfig;
use shoal_node_core_host::durations;

const INSTRUCTIONS: [&str; 18] = [
    "ADD",
    "ARG",
    "CMD",
    "COPY",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "FROM",
    "HEALTHCHECK",
    "LABEL",
    "MAINTAINER",
    "ONBUILD",
    "RUN",
    "SHELL",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
];

pub(crate) fn parse(statement: Statement, escape: char) -> Result<Instruction, Error> {
    let (name, rest) = words::first(&statement.text);
    let upper = name.to_ascii_uppercase();
    let name = name.to_owned();
    let (flags, untrimmed) = words::flags(rest);
    let rest = untrimmed.trim_end();
    let mut flags = Flags::new(flags);
    let heredocs = statement.heredocs;
    let one = || match rest.is_empty() {
        true => Err(Error::new(format!("{upper} requires exactly one argument"))),
        false => Ok(rest.to_owned()),
    };
    let some = || match rest.is_empty() {
        true => Err(Error::new(format!("{upper} requires at least one argument"))),
        false => Ok(rest),
    };
    let kind = match &*upper {
        "ADD" | "COPY" => Kind::Copy(files(&upper, rest, heredocs, &mut flags)?),
        "ARG" => Kind::Arg(args(some()?, escape)?),
        "CMD" => Kind::Cmd(command(rest)?),
        "ENTRYPOINT" => Kind::Entrypoint(command(rest)?),
        "ENV" => Kind::Env(pairs(&upper, some()?, escape)?),
        "LABEL" => Kind::Label(pairs(&upper, some()?, escape)?),
        "EXPOSE" => Kind::Expose(list(some()?)),
        "FROM" => from(&list(rest), &mut flags)?,
        "HEALTHCHECK" => Kind::Healthcheck(health(some()?, &mut flags)?),
        "MAINTAINER" => Kind::Maintainer(one()?),
        "ONBUILD" => Kind::Onbuild(trigger(some().map(|_| untrimmed)?, &heredocs, escape)?),
        "RUN" => Kind::Run {
            command: command(rest)?,
            heredocs,
            mounts: flags.all("mount")?,
            network: network(&flags.text("network")?)?,
            insecure: is_insecure(&flags.text("security")?)?,
            devices: (flags.all("device")?.iter().map(|text| Device::parse(text)))
                .collect::<Result<_, _>>()?,
        },
        "SHELL" => match words::json(some()?)? {
            Some(shell) if !shell.is_empty() => Kind::Shell(shell),
            Some(_) => return Err(Error::new("SHELL requires at least one argument")),
            None => return Err(Error::new("SHELL requires the arguments to be in JSON form")),
        },
        "STOPSIGNAL" => Kind::Stopsignal(one()?),
        "USER" => Kind::User(one()?),
        "VOLUME" => match words::json(some()?)?.unwrap_or_else(|| list(rest)) {
            paths if paths.is_empty() => {
                return Err(Error::new("VOLUME requires at least one argument"));
            }
            paths => Kind::Volume(paths.iter().map(|path| path.trim().to_owned()).collect()),
        },
        "WORKDIR" => Kind::Workdir(one()?),
        _ => return Err(Error::new(format!("unknown instruction: {name}")).suggest(&name, INSTRUCTIONS)),
    };
    flags.done()?;
    Ok(Instruction {
        name,
        text: statement.text.trim().to_owned(),
        lines: statement.lines,
        comments: statement.comments,
        kind,
    })
}

fn list(text: &str) -> Vec<String> {
    text.split_whitespace().map(String::from).collect()
}

fn command(text: &str) -> Result<Command, Error> {
    Ok(match words::json(text)? {
        Some(words) => Command { words, shell: false },
        None => Command {
            words: vec![text.to_owned()],
            shell: true,
        },
    })
}

fn network(mode: &str) -> Result<Option<Network>, Error> {
    match mode {
        "" | "default" => Ok(None),
        "none" | "host" => Ok(Some(Network::parse(mode))),
        _ => {
            Err(Error::new(format!("invalid network mode {mode:?}"))
                .suggest(mode, ["default", "none", "host"]))
        }
    }
}

fn is_insecure(mode: &str) -> Result<bool, Error> {
    match mode {
        "" | "sandbox" => Ok(false),
        "insecure" => Ok(true),
        _ => {
            Err(Error::new(format!("security {mode:?} is not valid")).suggest(mode, ["sandbox", "insecure"]))
        }
    }
}

fn args(text: &str, escape: char) -> Result<Vec<(String, Option<String>)>, Error> {
    let word = |word: &str| {
        let (key, value) = match word.split_once('=') {
            Some((key, value)) => (key, Some(value.to_owned())),
            None => (word, None),
        };
        match key.is_empty() {
            true => Err(Error::new("ARG names can not be blank")),
            false => Ok((key.to_owned(), value)),
        }
    };
    words::split(text, escape).into_iter().map(word).collect()
}

/// `key=value key="other value"`, or the old `key value`.
fn pairs(instruction: &str, text: &str, escape: char) -> Result<Vec<Pair>, Error> {
    let words = words::split(text, escape);
    if !words.first().is_some_and(|word| word.contains('=')) {
        let (key, value) = words::first(text);
        if value.is_empty() {
            return Err(Error::new(format!("{instruction} must have two arguments")));
        }
        return Ok(vec![Pair {
            key: key.to_owned(),
            value: value.to_owned(),
            legacy: true,
        }]);
    }
    let pair = |word: &str| match word.split_once('=') {
        Some(("", _)) => Err(Error::new(format!("{instruction} names can not be blank"))),
        Some((key, value)) => Ok(Pair {
            key: key.to_owned(),
            value: value.to_owned(),
            legacy: false,
        }),
        None => Err(Error::new(format!(
            "Syntax error - can't find = in {word:?}. Must be of the form: name=value"
        ))),
    };
    words.into_iter().map(pair).collect()
}

fn from(words: &[String], flags: &mut Flags) -> Result<Kind, Error> {
    let (image, written) = match words {
        [image] => (image, None),
        [image, word, name] if word.eq_ignore_ascii_case("as") => (image, Some((name.clone(), word.clone()))),
        _ => return Err(Error::new("FROM requires either one or three arguments")),
    };
    let name = written
        .as_ref()
        .map(|(name, _)| name.to_lowercase())
        .unwrap_or_default();
    let valid = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(c);
    if let Some((written, _)) = &written
        && !(name.starts_with(|c: char| c.is_ascii_lowercase()) && name.chars().all(valid))
    {
        return Err(Error::new(format!(
            "invalid name for build stage: {written:?}, name can't start with a number or contain symbols"
        )));
    }
    Ok(Kind::From {
        image: image.clone(),
        name,
        written,
        platform: flags.text("platform")?,
    })
}

fn files(instruction: &str, text: &str, heredocs: Vec<Heredoc>, flags: &mut Flags) -> Result<Files, Error> {
    let add = instruction == "ADD";
    let mut words = words::json(text)?.unwrap_or_else(|| heredoc::join_operators(text.split_whitespace()));
    let destination = words.pop().filter(|_| !words.is_empty()).ok_or_else(|| {
        Error::new(format!(
            "{instruction} requires at least two arguments, but only one was provided. Destination could not be determined"
        ))
    })?;
    if Heredoc::parse(&destination).is_some() {
        return Err(Error::new(format!(
            "{instruction} cannot accept a heredoc as a destination"
        )));
    }
    if let Some(heredoc) = heredocs.iter().find(|heredoc| heredoc.name.contains('/')) {
        return Err(Error::new(format!(
            "the heredoc {} is not the name of a file",
            heredoc.name
        )));
    }
    if !heredocs.is_empty() {
        words.retain(|word| Heredoc::parse(word).is_none());
    }
    let mut files = Files {
        add,
        sources: words,
        heredocs,
        destination,
        chown: flags.text("chown")?,
        chmod: flags.text("chmod")?,
        link: flags.switch("link")?.unwrap_or_default(),
        exclude: flags.all("exclude")?,
        ..Files::default()
    };
    if add {
        files.keep_git_dir = flags.switch("keep-git-dir")?;
        files.checksum = flags.text("checksum")?;
        files.unpack = flags.switch("unpack")?;
    } else {
        files.from = flags.text("from")?;
        files.parents = flags.switch("parents")?.unwrap_or_default();
        if files.from.contains('$') {
            return Err(no_variable());
        }
    }
    Ok(files)
}

/// Which image or stage is meant has to be known before variables are.
fn no_variable() -> Error {
    Error::new(
        "variable expansion is not supported for --from, define a new stage with FROM using ARG from global scope as a \
         workaround",
    )
}

/// The image stores the text. Only its pairs and JSON are checked now, as in Docker: the builder that runs it may know more
/// instructions and flags.
fn trigger(text: &str, heredocs: &[Heredoc], escape: char) -> Result<String, Error> {
    let (name, rest) = words::first(text);
    let (name, rest) = (name.to_ascii_uppercase(), words::flags(rest).1.trim_end());
    match &*name {
        "ONBUILD" => return Err(Error::new("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")),
        "FROM" | "MAINTAINER" => {
            return Err(Error::new(format!("{name} isn't allowed as an ONBUILD trigger")));
        }
        "ENV" | "LABEL" if !rest.is_empty() => drop(pairs(&name, rest, escape)?),
        "ADD" | "CMD" | "COPY" | "ENTRYPOINT" | "RUN" | "SHELL" | "VOLUME" => drop(words::json(rest)?),
        _ => {}
    }
    let mut trigger = text.to_owned();
    for heredoc in heredocs {
        trigger = trigger + "\n" + &heredoc.content + &heredoc.name;
    }
    Ok(trigger)
}

/// `[--interval=… --retries=…] NONE|CMD …`.
fn health(text: &str, flags: &mut Flags) -> Result<HealthConfig, Error> {
    let mut time = |name: &'static str| {
        let text = flags.text(name)?;
        match durations::nanoseconds(&text) {
            _ if text.is_empty() => Ok(0),
            Some(0) => Ok(0),
            Some(ns) if ns >= 1_000_000 => Ok(ns),
            Some(_) => Err(Error::new(format!("Interval {name:?} cannot be less than 1ms"))),
            None => Err(Error::new(format!("time: invalid duration {text:?}"))),
        }
    };
    let mut health = HealthConfig {
        interval: time("interval")?,
        timeout: time("timeout")?,
        start_period: time("start-period")?,
        start_interval: time("start-interval")?,
        ..HealthConfig::default()
    };
    let retries = flags.text("retries")?;
    if !retries.is_empty() {
        health.retries = match retries.parse::<i32>() {
            Ok(count) if count >= 0 => count.into(),
            Ok(count) => return Err(Error::new(format!("--retries cannot be negative ({count})"))),
            Err(_) => return Err(Error::new(format!("--retries is not a number: {retries:?}"))),
        };
    }
    let (kind, rest) = words::first(text);
    let test = match &*kind.to_ascii_uppercase() {
        "NONE" if rest.is_empty() => {
            health = HealthConfig::default();
            vec!["NONE".to_owned()]
        }
        "NONE" => return Err(Error::new("HEALTHCHECK NONE takes no arguments")),
        "CMD" => match words::json(rest)? {
            Some(words) if !words.is_empty() => std::iter::once("CMD".to_owned()).chain(words).collect(),
            None if !rest.is_empty() => vec!["CMD-SHELL".to_owned(), rest.to_owned()],
            _ => return Err(Error::new("Missing command after HEALTHCHECK CMD")),
        },
        kind => {
            return Err(Error::new(format!(
                "Unknown type {kind:?} in HEALTHCHECK (try CMD)"
            )));
        }
    };
    health.test = test.into();
    Ok(health)
}
