//! Global options, and the way from a command line to a command.

use crate::commands::parse::{one, switch};
use crate::{commands, compat, help, settings};
use anyhow::{Result, anyhow};
use clap::{Arg, ArgAction, ArgMatches, Command};
use shoal_api_client::{Client, Target, TlsFiles, resolve};
use std::future::Future;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use tokio::signal::unix::{SignalKind, signal};

/// What a command's `run` gives: the process's exit code.
pub type Run<'a> = Pin<Box<dyn Future<Output = Result<u8>> + 'a>>;

/// One command: where it stands, how it is spelled, what it does.
pub struct Leaf {
    /// `["container", "ls"]`.
    pub path: &'static [&'static str],
    /// Other paths of the same command, such as `["ps"]`.
    pub also: &'static [&'static [&'static str]],
    pub about: &'static str,
    pub args: fn(Command) -> Command,
    pub run: for<'a> fn(&'a Session, &'a ArgMatches) -> Run<'a>,
}

/// What every command gets.
pub struct Session {
    pub client: Client,
}

/// An exit code to end with, after its words were said.
#[derive(Debug)]
pub struct Exit(pub u8, pub String);

impl std::fmt::Display for Exit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.1)
    }
}

impl std::error::Error for Exit {}

pub fn failure_code(error: &anyhow::Error) -> u8 {
    error.downcast_ref::<Exit>().map_or(1, |e| e.0)
}

/// Everything that an error has to say, each thing once: some errors name their cause themselves.
pub fn said(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    shoal_api_types::os_error::reword(&text).into_owned()
}

/// The reader of our output has gone (`shoal logs x | head`). A broken connection to the daemon is another matter.
pub fn is_closed_output(error: &anyhow::Error) -> bool {
    let closed = |e: &std::io::Error| e.kind() == std::io::ErrorKind::BrokenPipe;
    let on_the_way = |cause: &(dyn std::error::Error + 'static)| cause.is::<shoal_api_client::Error>();
    !error.chain().any(on_the_way)
        && error
            .chain()
            .any(|cause| cause.downcast_ref::<std::io::Error>().is_some_and(closed))
}

/// Waits for Ctrl-C or SIGTERM, and returns the exit code that a shell would show. From its first poll on, these signals
/// no longer end the process.
pub async fn interruption() -> u8 {
    let kinds = [SignalKind::interrupt(), SignalKind::terminate()];
    let [Ok(mut int), Ok(mut term)] = kinds.map(signal) else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = int.recv() => 130,
        _ = term.recv() => 143,
    }
}

/// What only Docker's own command line does. It talks to the same daemon.
const DOCKER_ONLY: [&str; 5] = ["builder", "buildx", "compose", "context", "manifest"];

/// Ends the program as clap would, but does not take Docker's words for misspelled ones of ours.
pub fn wrong_words(error: &clap::Error) -> ! {
    use clap::error::{ContextKind, ContextValue};
    if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand)
        && DOCKER_ONLY.contains(&word.as_str())
    {
        eprintln!("shoal has no command '{word}': use the docker CLI for this, it talks to the same daemon");
        std::process::exit(error.exit_code());
    }
    error.exit()
}

pub fn command() -> Command {
    let mut root = Command::new("shoal")
        .about("Docker for any number of machines")
        .version(concat!(
            env!("CARGO_PKG_VERSION"),
            ", commit ",
            env!("SHOAL_COMMIT")
        ))
        .disable_help_subcommand(true)
        .args_override_self(true)
        .disable_version_flag(true)
        .arg(
            Arg::new("version")
                .long("version")
                .short('V')
                .visible_short_alias('v')
                .action(ArgAction::Version)
                .help("Print version"),
        )
        .arg_required_else_help(true)
        .subcommand_required(true)
        .arg(
            one(
                "host",
                "list",
                "Address of the daemon: unix://PATH, tcp://HOST:PORT or ssh://USER@HOST",
            )
            .short('H'),
        )
        .arg(one(
            "config",
            "string",
            "Directory with config.json, contexts and logins (default ~/.docker)",
        ))
        .arg(one("context", "string", "Connect through this Docker context").short('c'))
        .arg(switch(
            "tls",
            "Connect over TLS without verifying the daemon's certificate",
        ))
        .arg(switch(
            "tlsverify",
            "Connect over TLS and verify the daemon's certificate",
        ))
        .arg(one(
            "tlscacert",
            "string",
            "CA certificate file for verifying the daemon's certificate",
        ))
        .arg(one("tlscert", "string", "Client certificate file"))
        .arg(one(
            "tlskey",
            "string",
            "Private key file of the client certificate",
        ));
    for leaf in commands::all() {
        for path in std::iter::once(&leaf.path).chain(leaf.also) {
            root = insert(root, path, leaf);
        }
    }
    help::with_overview(compat::args(root, &[]))
}

/// Puts a leaf under its nouns, making those that are not there yet.
fn insert(parent: Command, path: &[&'static str], leaf: &Leaf) -> Command {
    match path {
        [] => parent,
        [name] => {
            let command = (leaf.args)(Command::new(*name).about(leaf.about));
            let command = help::with_examples(compat::args(command, leaf.path), leaf.path);
            let is_h_free = command.get_arguments().all(|arg| arg.get_short() != Some('h'));
            parent.subcommand(
                command.disable_help_flag(true).arg(
                    Arg::new("help")
                        .long("help")
                        .short(is_h_free.then_some('h'))
                        .action(ArgAction::Help)
                        .help("Show this help"),
                ),
            )
        }
        [noun, rest @ ..] => {
            if parent.find_subcommand(noun).is_none() {
                let group = Command::new(*noun)
                    .about(commands::noun(noun))
                    .subcommand_required(true)
                    .arg_required_else_help(true)
                    .disable_help_subcommand(true);
                return insert(parent.subcommand(group), path, leaf);
            }
            parent.mut_subcommand(*noun, |group| insert(group, rest, leaf))
        }
    }
}

pub async fn run(matches: &ArgMatches) -> Result<u8> {
    let mut path = Vec::new();
    let mut at = matches;
    while let Some((name, inner)) = at.subcommand() {
        path.push(name);
        at = inner;
    }
    let leaf = commands::all()
        .iter()
        .find(|l| l.path == path || l.also.iter().any(|a| **a == path))
        .ok_or_else(|| anyhow!("shoal: {:?} is not a command", path.join(" ")))?;
    compat::check(matches, &[])?;
    compat::check(at, leaf.path)?;
    commands::trust::refuse_content_trust(leaf.path, at)?;
    if let Some(folder) = matches.get_one::<String>("config") {
        settings::set_folder(folder.into());
    }
    let target = target(matches)?;
    let mut client = Client::new(target)?.carrying(settings::headers());
    match settings::env("DOCKER_API_VERSION") {
        Some(version) => client.speak(version.trim_start_matches('v')),
        // `version` shows our half even where no daemon answers.
        None if matches!(path[..], ["version" | "completion" | "man" | "help"]) => {}
        // These check the host first, and some work while the daemon is down.
        None if matches!(path[..], ["doctor"] | ["kubernetes", _]) => {}
        None => drop(client.negotiate().await?),
    }
    (leaf.run)(&Session { client }, at).await
}

fn target(matches: &ArgMatches) -> Result<Target> {
    let env = settings::env;
    let path = |name: &str| matches.get_one::<String>(name).map(PathBuf::from);
    let verify = matches.get_flag("tlsverify") || env("DOCKER_TLS_VERIFY").is_some_and(|v| !v.is_empty());
    let tls =
        (verify || matches.get_flag("tls") || env("DOCKER_TLS").is_some_and(|v| !v.is_empty())).then(|| {
            let dir = env("DOCKER_CERT_PATH")
                .filter(|d| !d.is_empty())
                .map(PathBuf::from)
                .unwrap_or_else(|| Path::new(&env("HOME").unwrap_or_default()).join(".docker"));
            let found = TlsFiles::in_dir(&dir, verify);
            TlsFiles {
                ca: path("tlscacert").or(found.ca),
                cert: path("tlscert").or(found.cert),
                key: path("tlskey").or(found.key),
                verify,
            }
        });
    let host = matches.get_one::<String>("host").map(String::as_str);
    let context = matches.get_one::<String>("context").map(String::as_str);
    Ok(resolve(host, context, tls, env)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;

    fn broken() -> std::io::Error {
        std::io::ErrorKind::BrokenPipe.into()
    }

    #[test]
    fn a_cause_is_told_once() {
        let source = std::io::Error::other("no such socket");
        let target = "unix:///x".into();
        let error: Result<()> = Err(shoal_api_client::Error::Connect { target, source }.into());
        let text = said(&error.context("listing").unwrap_err());
        assert_eq!(text.matches("no such socket").count(), 1, "{text}");
        assert!(text.starts_with("listing: Cannot connect"), "{text}");
    }

    #[test]
    fn only_our_own_output_ends_us_quietly() {
        let error: Result<()> = Err(broken().into());
        assert!(is_closed_output(&error.context("writing").unwrap_err()));
        assert!(!is_closed_output(&shoal_api_client::Error::Io(broken()).into()));
    }
}
