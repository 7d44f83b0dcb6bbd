//! `SOURCE_DATE_EPOCH`: seconds, or the name of a source whose time is used.

use crate::dockerfile::{Dockerfile, Kind, StageText};
use crate::environment::Environment;
use crate::error::Error;
use crate::expand::{Style, expand};
use crate::options::{Context, Options};
use crate::remote::Remote;
use crate::stage_table::global_args;
use crate::step::Source;

pub(crate) const ARG: &str = "SOURCE_DATE_EPOCH";

/// The source that `SOURCE_DATE_EPOCH` names: `context`, a named context, or a stage that only adds one URL or repository.
/// The caller passes its time as [`Options::source_time`].
pub fn epoch_source(dockerfile: &Dockerfile, options: &Options) -> Result<Option<Source>, Error> {
    let platform = options.platforms.first().unwrap_or(&options.build_platform);
    let args = global_args(dockerfile, options, platform, true)?;
    let value = options.args.get(ARG).map(String::as_str).or(args.get(ARG));
    let Some(name) = value.filter(|value| is_name(value)) else {
        return Ok(None);
    };
    if name == "context" {
        return Ok(Some(Source::Context));
    }
    match options.contexts.get(name) {
        Some(Context::Files) => return Ok(Some(Source::Named(name.to_owned()))),
        Some(Context::Image(_)) => return Ok(None),
        None => {}
    }
    let stage = dockerfile.stages.iter().find(
        |stage| matches!(&stage.from.kind, Kind::From { name: own, .. } if own.eq_ignore_ascii_case(name)),
    );
    let stage = stage.ok_or_else(|| Error::new(format!("invalid {ARG}: {name}")))?;
    let source = added_by(stage, args.clone(), dockerfile.directives.escape, options);
    source.map(Some).map_err(|error| error.at(stage.from.lines))
}

fn added_by(
    stage: &StageText,
    mut args: Environment,
    escape: char,
    options: &Options,
) -> Result<Source, Error> {
    let invalid = || {
        Error::new(format!(
            "the stage that {ARG} names may only have ARGs and one ADD of a URL"
        ))
    };
    let word = |text: &str, args: &Environment| {
        let word = expand(text, args, escape, Style::Word).map_err(Error::new)?;
        Ok::<_, Error>(word.text)
    };
    let mut added = None;
    for instruction in &stage.instructions {
        match &instruction.kind {
            Kind::Arg(list) => {
                for (name, default) in list {
                    match (options.args.get(name), default) {
                        (Some(value), _) => args.set(name, value),
                        (None, Some(default)) => args.set(name, &word(default, &args)?),
                        (None, None) => {}
                    }
                    if args.size() > crate::expand::LENGTH_MAX {
                        return Err(Error::new("the ARGs have more than 1 MiB"));
                    }
                }
            }
            Kind::Copy(files) if files.add && files.sources.len() == 1 && added.is_none() => {
                let remote = Remote::parse(&word(&files.sources[0], &args)?).map_err(Error::new)?;
                let checksum = word(&files.checksum, &args)?;
                added = Some(crate::graph::fetched(remote.ok_or_else(invalid)?, files, &checksum)?.from);
            }
            _ => return Err(invalid()),
        }
    }
    added.ok_or_else(invalid)
}

fn is_name(value: &str) -> bool {
    !value.is_empty() && value.parse::<i64>().is_err()
}

/// Replaces a source's name in `--build-arg` by its time. A source without a time leaves the variable unset.
pub(crate) fn resolve_given(options: &mut Options) {
    if options.args.get(ARG).is_some_and(|value| is_name(value)) {
        options.args.remove(ARG);
        let seconds = options.source_time.map(|seconds| seconds.to_string());
        options
            .args
            .extend(seconds.map(|seconds| (ARG.to_owned(), seconds)));
    }
}

/// The same for the default of an ARG before the first FROM.
pub(crate) fn resolve_global(args: &mut Environment, options: &Options) {
    if args.get(ARG).is_some_and(is_name) {
        match options.source_time {
            Some(seconds) => args.set(ARG, &seconds.to_string()),
            None => args.unset(ARG),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stories::{build, known_images};

    #[test]
    fn the_time_of_a_named_source_becomes_the_epoch() {
        let text =
            b"ARG SOURCE_DATE_EPOCH=src\nFROM scratch AS src\nARG V=1\nADD https://example.com/v$V.tgz /\n\
                     FROM base\nARG SOURCE_DATE_EPOCH\n";
        let options = Options {
            source_time: Some(86400),
            ..Options::default()
        };
        let dockerfile = Dockerfile::parse("Dockerfile", text, &options).expect("valid");
        let source = epoch_source(&dockerfile, &options).expect("valid");
        assert!(matches!(source, Some(Source::Url(url)) if url.url == "https://example.com/v1.tgz"));
        let file = build(text, &options, &known_images()).expect("a graph").results[0].finish(&[]);
        assert_eq!(file.created.as_deref(), Some("1970-01-02T00:00:00Z"));
        assert_eq!(file.history[1].created_by, "ARG SOURCE_DATE_EPOCH=86400");
    }
}
