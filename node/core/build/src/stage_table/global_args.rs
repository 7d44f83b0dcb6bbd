//! The ARGs before the first FROM, and those that are there without a declaration.

use crate::dockerfile::{Dockerfile, Kind};
use crate::environment::Environment;
use crate::error::Error;
use crate::expand::{LENGTH_MAX, Style, expand};
use crate::options::Options;
use shoal_node_core_image::Platform;
use std::collections::BTreeMap;

/// `given`: `--build-arg` counts, and not only the defaults.
pub(crate) fn global_args(
    dockerfile: &Dockerfile,
    options: &Options,
    platform: &Platform,
    given: bool,
) -> Result<Environment, Error> {
    let mut args = Environment::default();
    let mut predefine =
        |name: &str, value: &str| args.set(name, options.args.get(name).map_or(value, |given| given));
    for (prefix, platform) in [("BUILD", &options.build_platform), ("TARGET", platform)] {
        predefine(&format!("{prefix}PLATFORM"), &platform.to_string());
        predefine(&format!("{prefix}OS"), &platform.os);
        // Only Windows has one.
        predefine(&format!("{prefix}OSVERSION"), "");
        predefine(&format!("{prefix}ARCH"), &platform.architecture);
        predefine(&format!("{prefix}VARIANT"), &platform.variant);
    }
    let last = match dockerfile.stages.last().map(|stage| &stage.from.kind) {
        Some(Kind::From { name, .. }) if !name.is_empty() => name.as_str(),
        _ => "default",
    };
    let target = if options.target.is_empty() {
        last
    } else {
        &options.target
    };
    predefine("TARGETSTAGE", target);
    let word = |text: &str, args: &Environment| expand(text, args, dockerfile.directives.escape, Style::Word);
    for instruction in &dockerfile.args {
        let Kind::Arg(list) = &instruction.kind else {
            continue;
        };
        let too_large = || Error::new("the ARGs have more than 1 MiB").at(instruction.lines);
        // The classic builder expands a whole instruction before it applies any of it.
        let (mut early, mut bytes) = (BTreeMap::new(), 0);
        for (at, (_, default)) in list.iter().enumerate().filter(|_| options.classic) {
            let Some(default) = default else { continue };
            let word = word(default, &args);
            bytes += word.as_ref().map_or(0, |word| word.text.len());
            if bytes > LENGTH_MAX {
                return Err(too_large());
            }
            early.insert(at, word);
        }
        for (at, (name, default)) in list.iter().enumerate() {
            let redeclared = args.is_declared(name);
            args.declare(name);
            let own = options.args.get(name).filter(|_| given);
            let value = match (own, default) {
                (Some(value), _) => value.clone(),
                (None, Some(default)) => {
                    let word = early.remove(&at).unwrap_or_else(|| word(default, &args));
                    word.map_err(|why| Error::new(why).at(instruction.lines))?.text
                }
                (None, None) => {
                    if options.classic && redeclared {
                        args.unset(name);
                    }
                    continue;
                }
            };
            args.set(name, &value);
            if args.size() > LENGTH_MAX {
                return Err(too_large());
            }
        }
    }
    Ok(args)
}
