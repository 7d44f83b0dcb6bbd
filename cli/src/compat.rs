//! Flags that scripts for `docker` or for an earlier `shoal` pass, and that do nothing here. The help does not list them.
//! Also the flags that earlier releases read after the image.

use crate::commands::flag_values;
use crate::exit::error_message;
use crate::leaf::{Leaf, Session};
use crate::parse::{given, list, many, on, spelled, switch, warn_ignored};
use crate::stand_in::is_docker;
use anyhow::{Result, bail};
use clap::{Arg, ArgMatches, Command};

enum Effect {
    /// Asks for what happens anyway.
    Implied,
    Ignored(&'static str),
    Refused(&'static str),
}
use Effect::*;

const CONTENT_TRUST: &str = "container run,container create,image build,image pull,image push,plugin install,plugin upgrade,plugin push";
const NO_CSI: &str = "Shoal has no cluster volumes (CSI); use a local volume or a volume plugin";

/// Commands and their flags, each separated by commas. A flag is `NAME` or `NAME LETTER`, with `=` at its end if it takes a value.
#[rustfmt::skip]
const FLAGS: &[(&str, &str, Effect)] = &[
    ("", "debug D,log-level l=", Ignored("shoal has no log of its own")),
    ("image history,network ports,system df,checkpoint ls", "filter f=", Ignored("this list has no filters")),
    ("image inspect,network inspect,volume inspect,plugin inspect,node inspect,service inspect,secret inspect,config inspect", "size s",
        Ignored("it applies only to containers")),
    // `trust::refuse_content_trust` handles its `=false`.
    (CONTENT_TRUST, "disable-content-trust", Implied),
    ("container update", "kernel-memory=", Ignored("Linux no longer limits kernel memory separately")),
    ("image build", "rm,force-rm", Ignored("a build leaves no containers")),
    ("image build", "debug D", Ignored("use --progress plain or --explain")),
    ("image build", "security-opt=", Refused("builds have security options only on Windows")),
    ("image build", "policy=", Refused("use a trust policy (shoal trust policy set)")),
    ("service create,service update", "credential-spec=", Refused("it is for Windows containers; use --secret")),
    ("volume create", "availability=,group=,limit-bytes=,required-bytes=,scope=,secret=,sharing=,topology-preferred=,topology-required=,type=",
        Refused(NO_CSI)),
    ("volume ls", "cluster", Refused("Shoal has no cluster volumes (CSI); --filter node=all lists the volumes of all nodes")),
];

struct Flag {
    long: &'static str,
    short: Option<char>,
    has_value: bool,
    effect: &'static Effect,
}

fn flags_of(path: &[&str]) -> impl Iterator<Item = Flag> {
    let path = path.join(" ");
    let rows = FLAGS
        .iter()
        .filter(move |(commands, ..)| commands.split(',').any(|command| command == path));
    rows.flat_map(|(_, flags, effect)| {
        flags.split(',').map(move |flag| {
            let (long, short) = spelled(flag.trim_end_matches('='));
            Flag {
                long,
                short,
                has_value: flag.ends_with('='),
                effect,
            }
        })
    })
}

pub fn args(command: Command, path: &[&str]) -> Command {
    command.args(flags_of(path).map(|flag| {
        let arg = if flag.has_value {
            many(flag.long, "")
        } else {
            switch(flag.long, "")
        };
        arg.short(flag.short).hide(true)
    }))
}

/// Warns of each such flag that was given, or refuses it.
pub fn check(m: &ArgMatches, path: &[&str]) -> Result<()> {
    for flag in flags_of(path).filter(|flag| given(m, flag.long)) {
        match flag.effect {
            Ignored(why) => warn_ignored(flag.long, why),
            Refused(why) if flag.has_value || on(m, flag.long) => {
                bail!("--{} is not supported: {why}", flag.long)
            }
            Refused(_) | Implied => {}
        }
    }
    Ok(())
}

/// Flags that 0.3.0 lacked, and so passed to the container when they followed the image.
fn is_newer(noun: &str, flag: &str) -> bool {
    let newer = match noun {
        "service" => {
            "credential-spec dns-option dns-search env-file health- isolation max-concurrent no-healthcheck oom-score-adj sysctl ulimit"
        }
        _ => "use-api-socket umask net-alias",
    };
    newer.split(' ').any(|start| flag.starts_with(start))
}

/// Earlier releases took their own flags also between the image and the command, as in `service create IMAGE --name web`.
/// Returns the command's arguments in that reading, or None if the words after the image belong to the container.
pub async fn flags_after_image(s: &Session, leaf: &Leaf, matches: &ArgMatches) -> Result<Option<ArgMatches>> {
    if is_docker() || !matches!(leaf.path, ["container", "run" | "create"] | ["service", "create"]) {
        return Ok(None);
    }
    let Some((flag, earlier)) = parse_as_earlier(s.root_command, matches) else {
        return Ok(None);
    };
    if let Err(error) = flag_values::check_with_daemon(s, leaf, &earlier).await {
        eprintln!(
            "note: the words after the image go to the container, since shoal cannot use them ({})",
            error_message(&error)
        );
        return Ok(None);
    }
    eprintln!(
        "WARNING: {flag} follows the image and is read as a flag of shoal: put it before the image, or after `--` for the container"
    );
    check(&earlier, leaf.path)?;
    Ok(Some(earlier))
}

/// Also returns the first flag after the image.
fn parse_as_earlier(root: fn() -> Command, matches: &ArgMatches) -> Option<(&str, ArgMatches)> {
    fn leaf(matches: &ArgMatches) -> &ArgMatches {
        matches.subcommand().map_or(matches, |(_, inner)| leaf(inner))
    }
    fn split_image(command: Command, matches: &ArgMatches) -> Command {
        match matches.subcommand() {
            Some((name, inner)) => command.mut_subcommand(name, |command| split_image(command, inner)),
            None => command.mut_arg("image", |_| Arg::new("image")).arg(
                Arg::new("command")
                    .num_args(0..)
                    .trailing_var_arg(true)
                    .allow_hyphen_values(true),
            ),
        }
    }
    let mut words = leaf(matches).try_get_many::<String>("image").ok()??.skip(1);
    let flag = words.next()?.split('=').next()?;
    if !flag.starts_with('-')
        || flag == "--"
        || given(leaf(matches), "entrypoint")
        || is_newer(matches.subcommand_name()?, flag.trim_start_matches('-'))
    {
        return None;
    }
    let earlier = split_image(root(), matches).try_get_matches().ok()?;
    if list(leaf(&earlier), "command").len() > words.len() {
        return None;
    }
    Some((flag, leaf(&earlier).clone()))
}
