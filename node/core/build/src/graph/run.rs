//! RUN: its command, its environment, its mounts.

use super::stage::{Builder, StageCursor, State};
use super::words::Words;
use crate::config::below;
use crate::dockerfile::{Command, Heredoc, Kind};
use crate::error::{Error, Lines};
use crate::mount::{self, Written};
use crate::options::{Network, Sandbox};
use crate::stage_table::{Base, ResolvedInstruction};
use crate::step::{Input, Mount, MountKind, Op, Run, Source, Step};
use shoal_node_core_host::binds::clean;
use std::collections::BTreeMap;
use std::sync::Arc;

const PROXIES: [&str; 5] = ["http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy"];
/// Settings of BuildKit's SBOM scanner, which RUN does not see.
const SBOM_ARGS: [&str; 2] = ["BUILDKIT_SBOM_SCAN_CONTEXT=", "BUILDKIT_SBOM_SCAN_STAGE="];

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
        insecure,
        devices,
    } = &instruction.kind
    else {
        return Ok(());
    };
    let (command, script, summary) = with_heredocs(command, heredocs);
    let config = &state.file.config;
    let mut args = command.args(&config.shell);
    if args.is_empty() && builder.options.classic {
        // Its step is a container, which takes the image's command if it has none.
        args = match config.entrypoint.is_empty() {
            true => config.cmd.to_vec(),
            false => config.entrypoint.to_vec(),
        };
    }
    if args.is_empty() {
        return Err(Error::new("RUN requires at least one argument"));
    }

    let mut inputs = Vec::new();
    let mut made: Vec<Mount> = script.into_iter().collect();
    let mut sockets = 0;
    for (text, from) in mounts.iter().zip(&resolved.from) {
        let mut words = Words::new(builder, &state.scope, instruction);
        let written = mount::parse(text, &mut |text| words.expand(text))?;
        builder.spend(written.source.len() + written.target.len() + written.id.len() + written.env.len())?;
        let source = match from {
            Some(base) => Some(builder.source(base, cursor, instruction.lines)?),
            None => None,
        };
        let cwd = &state.file.config.working_dir;
        let namespace = builder
            .options
            .args
            .get("BUILDKIT_CACHE_MOUNT_NS")
            .map_or("", |name| name);
        let mount = mounted(written, source, cwd, namespace, sockets, &mut inputs)?;
        sockets += usize::from(matches!(mount.kind, MountKind::Ssh { .. }));
        builder.graph.outline.mount(&mount.kind, instruction.lines);
        made.push(mount);
    }

    let network = network.clone().unwrap_or_else(|| default_network(builder));
    let mut sandbox = Sandbox {
        network: Network::Default,
        ..builder.options.sandbox.clone()
    };
    let hostname = builder.options.args.get("BUILDKIT_SANDBOX_HOSTNAME");
    if let Some(name) = hostname.filter(|_| sandbox.hostname.is_empty()) {
        sandbox.hostname.clone_from(name);
    }
    let (env, declared) = match &state.list {
        Some(lists) => lists.clone(),
        None => {
            let declared: Arc<[String]> = state.scope.declared().map(String::from).collect();
            builder.spend(state.scope.size() + declared.iter().map(String::len).sum::<usize>())?;
            let mut env = state.scope.list();
            env.retain(|entry| !SBOM_ARGS.iter().any(|prefix| entry.starts_with(prefix)));
            state.list.insert((env.into(), declared)).clone()
        }
    };
    builder.spend(args.iter().map(String::len).sum())?;
    let history = history(&args, state);
    let step = Step {
        name: builder.expanded_name(state, cursor, &instruction.text) + &summary,
        inputs,
        op: Op::Run(Run {
            args,
            env,
            declared,
            proxies: proxies(builder),
            cwd: below("/", &state.file.config.working_dir),
            user: state.file.config.user.clone(),
            mounts: made,
            volumes: Vec::new(),
            network,
            insecure: *insecure,
            devices: devices.clone(),
            sandbox,
        }),
        ..builder.step(state, cursor, instruction.lines)
    };
    builder.add(state, step, history)
}

/// `RUN |1 A=1 /bin/sh -c make # buildkit`.
fn history(args: &[String], state: &State) -> String {
    let value = |name: &str| format!("{name}={}", state.scope.get(name).unwrap_or_default());
    let mut words: Vec<String> = state.scope.declared().map(value).collect();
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
    if Heredoc::parse(text).is_none() {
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

/// In both cases, since programs differ. They override ENV and ARG, as in BuildKit. A name in lower case wins.
fn proxies(builder: &Builder) -> Vec<String> {
    let given = builder.options.args.iter().filter(|(name, _)| is_proxy(name));
    let values: BTreeMap<String, &String> = given.map(|(name, value)| (name.to_uppercase(), value)).collect();
    let set = values.into_iter().filter(|(_, value)| !value.is_empty());
    set.flat_map(|(name, value)| {
        [
            format!("{name}={value}"),
            format!("{}={value}", name.to_lowercase()),
        ]
    })
    .collect()
}

fn mounted(
    written: Written,
    source: Option<Source>,
    cwd: &str,
    namespace: &str,
    sockets: usize,
    inputs: &mut Vec<Input>,
) -> Result<Mount, Error> {
    // Files are mounted on the working directory by default. Secrets and sockets have their own defaults.
    let target = match &*written.kind {
        "secret" | "ssh" if written.target.is_empty() => String::new(),
        _ => below(cwd, &written.target),
    };
    if target == "/" {
        return Err(Error::new("invalid mount target \"/\""));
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
            kind: MountKind::Tmpfs {
                size: written.size,
                read_only: written.read_only.unwrap_or(false),
            },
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
