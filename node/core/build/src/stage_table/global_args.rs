//! The ARGs before the first FROM, and those that are there without a declaration.

use crate::dockerfile::{Dockerfile, Kind};
use crate::environment::Environment;
use crate::error::Error;
use crate::expand::{Style, expand};
use crate::options::Options;
use shoal_node_core_image::Platform;

/// `given`: `--build-arg` counts, and not only the defaults.
pub(super) fn global_args(
    dockerfile: &Dockerfile,
    options: &Options,
    platform: &Platform,
    given: bool,
) -> Result<Environment, Error> {
    let mut args = Environment::default();
    for (prefix, platform) in [("BUILD", &options.build_platform), ("TARGET", platform)] {
        args.set(&format!("{prefix}PLATFORM"), &platform.to_string());
        args.set(&format!("{prefix}OS"), &platform.os);
        args.set(&format!("{prefix}ARCH"), &platform.architecture);
        args.set(&format!("{prefix}VARIANT"), &platform.variant);
    }
    let target = if options.target.is_empty() {
        "default"
    } else {
        &options.target
    };
    args.set("TARGETSTAGE", target);
    for instruction in &dockerfile.args {
        let Kind::Arg(list) = &instruction.kind else {
            continue;
        };
        for (name, default) in list {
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
