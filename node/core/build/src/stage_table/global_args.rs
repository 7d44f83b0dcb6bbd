//! The ARGs before the first FROM, and those that are there without a declaration.

use crate::dockerfile::{Dockerfile, Kind};
use crate::environment::Environment;
use crate::error::Error;
use crate::expand::{Style, expand};
use crate::options::Options;
use shoal_node_core_image::Platform;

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
    for instruction in &dockerfile.args {
        let Kind::Arg(list) = &instruction.kind else {
            continue;
        };
        for (name, default) in list {
            args.declare(name);
            let own = options.args.get(name).filter(|_| given);
            let value = match (own, default) {
                (Some(value), _) => value.clone(),
                (None, Some(default)) => {
                    let word = expand(default, &args, dockerfile.directives.escape, Style::Word);
                    word.map_err(|why| Error::new(why).at(instruction.lines))?.text
                }
                (None, None) => continue,
            };
            args.set(name, &value);
            if args.size() > crate::expand::LENGTH_MAX {
                return Err(Error::new("the ARGs have more than 1 MiB").at(instruction.lines));
            }
        }
    }
    Ok(args)
}
