//! RUN: its command, its environment, its mounts.

use super::stage::{Builder, StageCursor, State};
use crate::config::below;
use crate::dockerfile::{Command, Heredoc, Kind};
use crate::error::{Error, Lines};
use crate::expand::{Style, expand};
use crate::mount::{self, Written};
use crate::options::{Network, Sandbox};
use crate::stage_table::{Base, ResolvedInstruction};
use crate::step::{Input, Mount, MountKind, Op, Run, Source, Step};
use shoal_node_core_host::binds::clean;
use std::sync::Arc;

const PROXIES: [&str; 5] = ["http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy"];

/// In small or in capital letters.
pub fn is_proxy(name: &str) -> bool {
    PROXIES.iter().any(|proxy| proxy.eq_ignore_ascii_case(name))
}

pub fn run(
    builder: &mut Builder,
    state: &mut State,
    resolved: &ResolvedInstruction,
    cursor: &mut StageCursor,
) -> Result<(), Error> {
    let instruction = &*resolved.instruction;
    let Kind::Run {
        command,
        heredocs,
        mounts,
        network,
        security,
    } = &instruction.kind
    else {
        return Ok(());
    };
    let (command, script, summary) = with_heredocs(command, heredocs);
    let args = command.args(&state.file.config.shell);
    if args.is_empty() {
        return Err(Error::new("RUN requires at least one argument"));
    }

    let mut inputs = Vec::new();
    let mut made: Vec<Mount> = script.into_iter().collect();
    for (text, from) in mounts.iter().zip(&resolved.from) {
        let escape = builder.dockerfile.directives.escape;
        let (lint, scope) = (&mut builder.lint, &state.scope);
        let mut word = |text: &str| match expand(text, scope, escape, Style::Word) {
            Ok(word) => {
                lint.undefined("UndefinedVar", &word.unknown, scope, instruction);
                Ok(word.text)
            }
            Err(why) => Err(Error::new(why)),
        };
        let written = mount::parse(text, &mut word)?;
        builder.graph.outline.mount(&written, instruction);
        let source = match from {
            Some(base) => Some(builder.source(base, cursor, instruction.lines)?),
            None => None,
        };
        let cwd = &state.file.config.working_dir;
        let sockets = made
            .iter()
            .filter(|mount| matches!(mount.kind, MountKind::Ssh { .. }))
            .count();
        let namespace = builder
            .options
            .args
            .get("BUILDKIT_CACHE_MOUNT_NS")
            .map_or("", |name| name);
        made.push(mounted(written, source, cwd, namespace, sockets, &mut inputs)?);
    }

    let insecure = match &**security {
        "" | "sandbox" => false,
        "insecure" => true,
        other => {
            let error = Error::new(format!("security {other:?} is not valid"));
            return Err(error.suggest(other, ["sandbox", "insecure"]));
        }
    };
    let network = match &**network {
        "" => default_network(builder),
        known @ ("default" | "none" | "host") => Network::parse(known),
        other => {
            let error = Error::new(format!("invalid network mode {other:?}"));
            return Err(error.suggest(other, ["default", "none", "host"]));
        }
    };
    let mut sandbox = Sandbox {
        network: Network::Default,
        ..builder.options.sandbox.clone()
    };
    let hostname = builder.options.args.get("BUILDKIT_SANDBOX_HOSTNAME");
    if let Some(name) = hostname.filter(|_| sandbox.hostname.is_empty()) {
        sandbox.hostname.clone_from(name);
    }
    let env = match &state.list {
        Some(list) => list.clone(),
        None => {
            builder.spend(state.scope.size())?;
            let list: Arc<[String]> = state.scope.list().into();
            state.list = Some(list.clone());
            list
        }
    };
    builder.spend(args.iter().map(String::len).sum::<usize>() + state.declared.len() * 20)?;
    let history = history(&args, state);
    let step = Step {
        name: builder.expanded_name(state, cursor, &instruction.text) + &summary,
        inputs,
        op: Op::Run(Run {
            args,
            env,
            declared: state.declared.clone().into(),
            proxies: proxies(builder, state),
            cwd: below("/", &state.file.config.working_dir),
            user: state.file.config.user.clone(),
            mounts: made,
            network,
            insecure,
            sandbox,
        }),
        ..builder.step(state, cursor, instruction.lines)
    };
    builder.add(state, step, history)
}

/// `RUN |1 A=1 /bin/sh -c make # buildkit`.
fn history(args: &[String], state: &State) -> String {
    let value = |name: &String| format!("{name}={}", state.scope.get(name).unwrap_or_default());
    let mut words: Vec<String> = state.declared.iter().map(value).collect();
    if !words.is_empty() {
        words.insert(0, format!("|{}", words.len()));
    }
    words.extend(args.iter().cloned());
    format!("RUN {} # buildkit", words.join(" "))
}

/// One heredoc alone is the command itself, or a program if it begins with `#!`. Otherwise the shell reads them.
fn with_heredocs(command: &Command, heredocs: &[Heredoc]) -> (Command, Option<Mount>, String) {
    let text = command.words.first().map_or("", |text| text);
    let shell = |text: String| Command {
        words: vec![text],
        shell: true,
    };
    let Some(first) = heredocs.first().filter(|_| command.shell) else {
        return (command.clone(), None, String::new());
    };
    if text.contains(char::is_whitespace) || Heredoc::parse(text).is_none() {
        let mut whole = text.to_owned();
        for heredoc in heredocs {
            whole = whole + "\n" + &heredoc.content + &heredoc.name;
        }
        return (shell(whole), None, String::new());
    }
    let body = first.text();
    let mut lines = body.trim().lines();
    let line = lines.next().unwrap_or_default();
    let more = if lines.next().is_some() { "..." } else { "" };
    let summary = format!(" ({line}{more})");
    if !body.starts_with("#!") {
        return (shell(body), None, summary);
    }
    let target = format!("/dev/pipes/{}", first.name.replace('/', "_"));
    let script = Mount {
        target: target.clone(),
        kind: MountKind::Script(body.into()),
    };
    (shell(target), Some(script), summary)
}

fn default_network(builder: &Builder) -> Network {
    match (
        &builder.options.sandbox.network,
        builder.options.args.get("SHOAL_NETWORK"),
    ) {
        (Network::Default, Some(name)) => Network::parse(name),
        (network, _) => network.clone(),
    }
}

/// In both cases, since programs differ. One that is declared as ARG is a variable as every other.
fn proxies(builder: &Builder, state: &State) -> Vec<String> {
    let given = builder
        .options
        .args
        .iter()
        .filter(|(name, value)| is_proxy(name) && !value.is_empty());
    let both = given.flat_map(|(name, value)| [(name.to_uppercase(), value), (name.to_lowercase(), value)]);
    let own = both.filter(|(name, _)| state.scope.get(name).is_none());
    let mut proxies: Vec<String> = own.map(|(name, value)| format!("{name}={value}")).collect();
    proxies.sort();
    proxies.dedup();
    proxies
}

fn mounted(
    written: Written,
    source: Option<Source>,
    cwd: &str,
    namespace: &str,
    sockets: usize,
    inputs: &mut Vec<Input>,
) -> Result<Mount, Error> {
    let target = match written.target.is_empty() {
        true => String::new(),
        false => below(cwd, &written.target),
    };
    if target == "/" {
        return Err(Error::new(format!("invalid mount target {:?}", written.target)));
    }
    let mut input = |source: Source| {
        inputs.push(Input {
            from: source,
            path: clean(&format!("/{}", written.source)),
            kept: None,
            unpack: false,
        });
        inputs.len() - 1
    };
    let (uid, gid) = (written.uid.unwrap_or_default(), written.gid.unwrap_or_default());
    let id = if written.id.is_empty() {
        written.source.clone()
    } else {
        written.id.clone()
    };
    let last = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
    Ok(match &*written.kind {
        "cache" => {
            let id = if written.id.is_empty() {
                &target
            } else {
                &written.id
            };
            Mount {
                kind: MountKind::Cache {
                    id: if namespace.is_empty() {
                        id.clone()
                    } else {
                        format!("{namespace}/{id}")
                    },
                    input: source.filter(|source| *source != Source::Empty).map(&mut input),
                    sharing: written.sharing.unwrap_or_default(),
                    read_only: written.read_only.unwrap_or(false),
                    uid,
                    gid,
                    mode: written.mode.unwrap_or(0o755),
                },
                target,
            }
        }
        "tmpfs" => Mount {
            target,
            kind: MountKind::Tmpfs { size: written.size },
        },
        "secret" => {
            let id = if id.is_empty() { last(&target) } else { id };
            let env = Some(written.env).filter(|env| !env.is_empty());
            Mount {
                target: match target.is_empty() {
                    true if env.is_some() => String::new(),
                    true => format!("/run/secrets/{}", last(&id)),
                    false => target,
                },
                kind: MountKind::Secret {
                    id,
                    env,
                    required: written.required,
                    uid,
                    gid,
                    mode: written.mode.unwrap_or(0o400),
                },
            }
        }
        "ssh" => Mount {
            target: match target.is_empty() {
                true => format!("/run/buildkit/ssh_agent.{sockets}"),
                false => target,
            },
            kind: MountKind::Ssh {
                id: if id.is_empty() { "default".into() } else { id },
                required: written.required,
                uid,
                gid,
                mode: written.mode.unwrap_or(0o600),
            },
        },
        _ => Mount {
            target,
            kind: MountKind::Bind {
                input: input(source.unwrap_or(Source::Context)),
                writable: written.read_only == Some(false),
            },
        },
    })
}

impl Builder<'_> {
    /// Where the files of a stage or image are.
    pub fn source(&mut self, base: &Base, cursor: &StageCursor, lines: Lines) -> Result<Source, Error> {
        let step = match base {
            Base::Scratch => None,
            Base::Files(name) => return Ok(Source::Named(name.clone())),
            Base::Stage(number) => cursor.tops[*number],
            Base::Image(name) => {
                let shown = format!("FROM {}", self.image(name)?.shown);
                self.image_step(name, shown, lines)?
            }
        };
        Ok(step.map_or(Source::Empty, Source::Step))
    }
}
