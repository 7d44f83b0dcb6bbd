//! Global options, and the way from a command line to a command.

use crate::exit::{Exit, error_message};
use crate::failover::{self, Scope};
use crate::leaf::{Leaf, Session};
use crate::parse::{one, switch, text};
use crate::stand_in::is_docker;
use crate::{commands, compat, help, settings};
use anyhow::{Result, anyhow};
use clap::{Arg, ArgAction, ArgMatches, Command};
use shoal_api_client::{Client, Context, Error, Target, TlsFiles, context_in_use, resolve};
use std::path::PathBuf;

pub fn command() -> Command {
    let mut root = Command::new("shoal")
        .about("Docker for any number of machines")
        .version(env!("CARGO_PKG_VERSION"))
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
                "Address of the daemon: unix://PATH, npipe:////./pipe/NAME, tcp://HOST:PORT or ssh://USER@HOST",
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
        for path in std::iter::once(&leaf.path).chain(leaf.also.iter().filter(|path| !is_alias(leaf, path))) {
            let aliases = leaf
                .also
                .iter()
                .filter(|other| *path == leaf.path && is_alias(leaf, other));
            let aliases: Vec<_> = aliases.filter_map(|other| other.last().copied()).collect();
            root = insert(root, path, &aliases, leaf);
        }
    }
    help::with_overview(compat::args(root, &[]))
}

/// Whether `path` is another name under the same noun, whose help then lists the command once.
fn is_alias(leaf: &Leaf, path: &[&str]) -> bool {
    path.len() > 1 && path[..path.len() - 1] == leaf.path[..leaf.path.len() - 1]
}

/// Puts a leaf under its nouns, making those that are not there yet.
fn insert(parent: Command, path: &[&'static str], aliases: &[&'static str], leaf: &Leaf) -> Command {
    match path {
        [] => parent,
        [name] => {
            let command = (leaf.args)(Command::new(*name).about(leaf.about).visible_aliases(aliases));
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
                return insert(parent.subcommand(group), path, aliases, leaf);
            }
            parent.mut_subcommand(*noun, |group| insert(group, rest, aliases, leaf))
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
    if is_docker() {
        commands::flag_values::check(leaf, at).map_err(|error| Exit(125, error_message(&error)))?;
    }
    compat::check(matches, &[])?;
    compat::check(at, leaf.path)?;
    commands::trust::refuse_content_trust(leaf.path, at)?;
    if let Some(folder) = text(matches, "config") {
        settings::set_folder(folder.into());
    }
    let (host, context) = (text(matches, "host"), text(matches, "context"));
    let target = match path[..] {
        // These must work while the context in use is missing or damaged.
        ["context" | "machine" | "rootless", _] if host.is_none() => target(matches, Some(Context::DEFAULT))?,
        ["swarm", "up" | "probe"] if host.or(context).is_none() => target(matches, Some(Context::DEFAULT))?,
        _ => target(matches, context)?,
    };
    let mut client = Client::new(target)?.carrying(settings::headers()?);
    let context = context_in_use(host, context, settings::env);
    let version = settings::env("DOCKER_API_VERSION");
    let scope = Scope::of(leaf.path, at);
    match path[..] {
        ["completion" | "man" | "help"] | ["context" | "kubernetes" | "machine" | "rootless", _] => {}
        ["logout"] | ["stack", "config"] => {}
        // These reach their hosts by themselves.
        ["swarm", "up" | "probe"] => {}
        ["swarm", "upgrade"] if at.contains_id("names") => {}
        // These do a part of their work while no daemon responds.
        ["version" | "doctor"] | ["swarm", "upgrade"] => {
            if let Err(error) = failover::connect(&mut client, &context, scope).await
                && !matches!(error.downcast_ref(), Some(Error::Connect { .. }))
            {
                return Err(error);
            }
        }
        _ => {
            let connected: Result<()> = async {
                if !failover::connect(&mut client, &context, scope).await? && version.is_none() {
                    client.negotiate().await?;
                }
                Ok(())
            }
            .await;
            connected.map_err(|error| match leaf.path {
                ["container", "run"] if is_docker() => Exit(125, error_message(&error)).into(),
                _ => error,
            })?;
        }
    }
    if let Some(version) = version {
        client.speak(version.trim_start_matches('v'));
    }
    let session = Session {
        client,
        context,
        root_command: command,
    };
    let earlier = compat::flags_after_image(&session, leaf, matches).await?;
    (leaf.run)(&session, earlier.as_ref().unwrap_or(at))
        .await
        .inspect_err(|error| {
            if let Some(loss) = session
                .client
                .take_loss()
                .filter(|loss| !error_message(error).contains(loss))
            {
                eprintln!("{loss}");
            }
        })
}

fn target(matches: &ArgMatches, context: Option<&str>) -> Result<Target> {
    let env = settings::env;
    let path = |name: &str| matches.get_one::<String>(name).map(PathBuf::from);
    let verify = matches.get_flag("tlsverify") || env("DOCKER_TLS_VERIFY").is_some_and(|v| !v.is_empty());
    let tls =
        (verify || matches.get_flag("tls") || env("DOCKER_TLS").is_some_and(|v| !v.is_empty())).then(|| {
            let dir = env("DOCKER_CERT_PATH")
                .or_else(|| env("DOCKER_CONFIG").filter(|_| is_docker()))
                .map(PathBuf::from)
                .unwrap_or_else(|| shoal_cli_platform::home().unwrap_or_default().join(".docker"));
            let found = TlsFiles::in_dir(&dir, verify);
            TlsFiles {
                ca: path("tlscacert").or(found.ca),
                cert: path("tlscert").or(found.cert),
                key: path("tlskey").or(found.key),
                verify,
            }
        });
    let with_scheme = |host: &str| match host.contains(':') && !host.contains('/') {
        true => format!("tcp://{host}"),
        false => host.to_owned(),
    };
    let host = text(matches, "host").map(with_scheme);
    let env = |name: &str| {
        env(name).map(|value| {
            if name == "DOCKER_HOST" {
                with_scheme(&value)
            } else {
                value
            }
        })
    };
    Ok(resolve(host.as_deref(), context, tls, env)?)
}
