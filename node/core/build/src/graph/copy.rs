//! COPY and ADD: where files come from and where they go.

use super::stage::{Builder, StageCursor, State};
use crate::config::below;
use crate::dockerfile::{Files, Instruction};
use crate::error::Error;
use crate::expand::Style;
use crate::ignore::Patterns;
use crate::remote::{Git, Remote, Url, without_passwords};
use crate::stage_table::ResolvedInstruction;
use crate::step::{Copy, Input, Mode, Op, Source, Step, Text};
use shoal_node_core_host::binds::clean;

pub fn copy(
    builder: &mut Builder,
    state: &mut State,
    resolved: &ResolvedInstruction,
    files: &Files,
    cursor: &mut StageCursor,
) -> Result<(), Error> {
    let instruction = &*resolved.instruction;
    let name = if files.add { "ADD" } else { "COPY" };
    let mut words = super::words::Words::new(builder, &state.scope, instruction);
    let mut word = |text: &str, style: Style| words.expand_as(text, style);
    let mut sources = Vec::new();
    for source in &files.sources {
        sources.push(word(source, Style::Word)?);
    }
    let destination = word(&files.destination, Style::Word)?;
    let owner = word(&files.chown, Style::Word)?;
    let chmod = word(&files.chmod, Style::Word)?;
    let checksum = word(&files.checksum, Style::Word)?;
    let mut exclude = Vec::new();
    for line in &files.exclude {
        exclude.push(word(line, Style::Word)?);
    }
    let mut texts = Vec::new();
    for heredoc in &files.heredocs {
        let text = heredoc.text();
        texts.push(Text {
            name: heredoc.name.clone(),
            content: if heredoc.expand {
                word(&text, Style::Text)?
            } else {
                text
            }
            .into(),
        });
    }
    let mode = match chmod.is_empty() {
        true => None,
        false => Some(Mode::parse(&chmod).map_err(Error::new)?),
    };
    // Told here, not when files are copied.
    Patterns::new(&exclude)?;

    let from = match resolved.from.first() {
        Some(Some(base)) => builder.source(base, cursor, instruction.lines)?,
        _ => Source::Context,
    };
    // An instruction that Docker's classic builder does not have follows BuildKit's rules.
    let extended = files.link || files.parents || mode.is_some() || !exclude.is_empty() || !texts.is_empty();
    let classic = builder.options.classic && !extended;
    let has_clean_source = sources.iter().any(|source| is_clean(source));
    let mut inputs = Vec::new();
    for source in &sources {
        inputs.push(match Remote::parse(source).map_err(Error::new)? {
            None => {
                if from == Source::Context {
                    check_ignored(builder, source, instruction);
                }
                let input = local(source, files, from.clone())?;
                if classic && input.is_pattern() && !is_clean(source) && has_clean_source {
                    continue;
                }
                input
            }
            Some(Remote::Url(_)) if !files.add => return Err(Error::new("source can't be a URL for COPY")),
            Some(Remote::Git(_)) if !files.add => {
                return Err(Error::new("source can't be a git ref for COPY"));
            }
            Some(Remote::Url(url)) if classic => {
                fetched(Remote::Url(url.with_classic_name()), files, &checksum)?
            }
            Some(remote) => fetched(remote, files, &checksum)?,
        });
    }
    let fetched = |input: &Input| matches!(input.from, Source::Url(_) | Source::Git(_));
    let one = inputs.len() == 1 && inputs.iter().all(fetched);
    if !one && !checksum.is_empty() {
        return Err(Error::new("checksum requires one HTTP(S) or Git source"));
    }

    let mut history = name.to_owned();
    if files.parents {
        history += " --parents";
    }
    for (flag, value) in [("--chown", &owner), ("--chmod", &chmod)] {
        if !value.is_empty() {
            history = history + " " + flag + "=" + value;
        }
    }
    for source in &sources {
        history = history + " " + &without_passwords(source);
    }
    for text in &texts {
        history = history + " <<" + &text.name;
    }
    history = history + " " + &destination + " # buildkit";
    builder.spend(history.len() + texts.iter().map(|text| text.content.len()).sum::<usize>())?;

    let into = destination.ends_with('/')
        || matches!(&*destination, "" | ".")
        || destination.ends_with("/.") && !classic;
    let step = Step {
        name: without_passwords(&builder.expanded_name(state, cursor, &instruction.text)),
        inputs,
        op: Op::Copy(Copy {
            texts,
            into,
            destination: below(&state.file.config.working_dir, &destination),
            owner,
            mode,
            exclude,
            link: files.link,
            add: files.add,
            classic,
        }),
        ..builder.step(state, cursor, instruction.lines)
    };
    builder.add(state, step, history)
}

/// The classic builder matches a pattern as written, so one with `..` or a trailing slash selects nothing. It fails if that
/// leaves no source; we clean the patterns then.
fn is_clean(source: &str) -> bool {
    let source = source.strip_prefix('/').unwrap_or(source);
    let source = source.strip_prefix("./").unwrap_or(source);
    !source.contains(['*', '?', '['])
        || source.contains("://")
        || source.split('/').all(|name| !matches!(name, "" | "." | ".."))
}

/// A path cannot lead out of where it starts.
fn local(source: &str, files: &Files, from: Source) -> Result<Input, Error> {
    let (path, kept) = match (files.parents, source.split_once("/./")) {
        (false, _) => (source, None),
        (true, Some((path, kept))) => (path, Some(kept)),
        (true, None) => ("", Some(source)),
    };
    let rooted = |path: &str| clean(&format!("/{path}"));
    let input = Input {
        from,
        path: rooted(path),
        kept: kept.map(|kept| rooted(kept).trim_start_matches('/').to_owned()),
        unpack: files.add && files.unpack.unwrap_or(true),
    };
    if input.is_pattern() && source.contains('[') && Patterns::all_but(source).is_err() {
        return Err(Error::new(format!("syntax error in pattern: {source}")));
    }
    Ok(input)
}

pub(crate) fn fetched(remote: Remote, files: &Files, checksum: &str) -> Result<Input, Error> {
    let given = Some(checksum.to_owned()).filter(|checksum| !checksum.is_empty());
    let source = match remote {
        Remote::Url(url) => {
            let digest = |text: &String| {
                let hex = text.strip_prefix("sha256:").unwrap_or_default();
                hex.len() == 64 && hex.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
            };
            if given.as_ref().is_some_and(|text| !digest(text)) {
                return Err(Error::new(format!("invalid checksum digest format: {checksum}")));
            }
            Source::Url(Url {
                checksum: given,
                ..url
            })
        }
        Remote::Git(git) => {
            if let (Some(given), Some(own)) = (&given, &git.checksum)
                && given != own
            {
                return Err(Error::new(format!("checksum mismatch {given:?} != {own:?}")));
            }
            Source::Git(Git {
                keep_git_dir: files.keep_git_dir.unwrap_or(git.keep_git_dir),
                checksum: given.or(git.checksum.clone()),
                ..git
            })
        }
    };
    Ok(Input {
        unpack: matches!(source, Source::Url(_)) && files.unpack.unwrap_or(false),
        from: source,
        path: "/".into(),
        kept: None,
    })
}

fn check_ignored(builder: &mut Builder, source: &str, instruction: &Instruction) {
    let Some(patterns) = &builder.options.ignore else {
        return;
    };
    let path = clean(&format!("/{source}"));
    // What returns below an excluded directory cannot be told from its name.
    if path != "/" && !patterns.has_exceptions() && patterns.exclude(&path) {
        let message = format!("{source} is excluded by .dockerignore");
        builder.lint.warn(
            "CopyIgnoredFile",
            message,
            instruction.lines,
            &instruction.comments,
        );
    }
}
