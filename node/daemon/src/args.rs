//! The command line, turned into the same keys and values that `daemon.json` has.

use crate::options::{Shape, known};
use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::{Map, Value, json};

/// What the command line said: options by their `daemon.json` key, and those that only exist as flags.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Args {
    pub options: Map<String, Value>,
    pub config_file: Option<String>,
    pub validate: bool,
    pub stop_containers: bool,
}

pub fn command() -> Command {
    let mut command = Command::new("shoald")
        .about(
            "A Docker engine for one host or many: serves the Docker API, runs containers, forms a cluster",
        )
        // `shoal swarm upgrade` reads the level before it goes back to this build.
        .version(format!(
            "{}, commit {}, API 1.57, feature level {}",
            env!("CARGO_PKG_VERSION"),
            env!("SHOAL_COMMIT"),
            shoal_node_membership::FeatureLevel::CURRENT.0
        ))
        .disable_version_flag(true)
        .arg(
            Arg::new("version")
                .short('v')
                .long("version")
                .action(ArgAction::Version)
                .help("Print the version and exit"),
        )
        .after_help(
            "Options can also be set in the configuration file, with the same keys as in the daemon.json of dockerd.",
        );
    for known in known().filter(|known| !known.in_file_only) {
        let mut arg = Arg::new(known.flag).long(known.flag).help(known.help);
        if let Some(short) = known.short {
            arg = arg.short(short);
        }
        arg = match known.shape {
            // A later flag wins, as with dockerd; `--flag=false` switches off.
            Shape::Bool => arg
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true")
                .value_parser(["true", "false", "1", "0"])
                .action(ArgAction::Set)
                .overrides_with(known.flag),
            Shape::Number => arg
                .value_parser(clap::value_parser!(i64))
                .allow_negative_numbers(true)
                .action(ArgAction::Set)
                .overrides_with(known.flag),
            Shape::Text | Shape::Size => arg.action(ArgAction::Set).overrides_with(known.flag),
            Shape::List | Shape::Map => arg.action(ArgAction::Append),
        };
        command = command.arg(arg.hide(known.used == crate::options::Use::NoMeaning));
    }
    command
}

/// Reads matched flags. `Map` values without `=` are refused.
pub fn read(matches: &ArgMatches) -> Result<Args, String> {
    let mut args = Args::default();
    for known in known().filter(|known| !known.in_file_only) {
        if matches.value_source(known.flag) != Some(clap::parser::ValueSource::CommandLine) {
            continue;
        }
        let value = match known.shape {
            Shape::Bool => Value::Bool(
                matches
                    .get_one::<String>(known.flag)
                    .is_some_and(|v| v == "true" || v == "1"),
            ),
            Shape::Text | Shape::Size => {
                Value::String(matches.get_one::<String>(known.flag).cloned().unwrap_or_default())
            }
            Shape::Number => Value::from(matches.get_one::<i64>(known.flag).copied().unwrap_or_default()),
            Shape::List => Value::from(
                matches
                    .get_many::<String>(known.flag)
                    .unwrap_or_default()
                    .cloned()
                    .collect::<Vec<_>>(),
            ),
            Shape::Map => {
                let mut map = Map::new();
                for pair in matches.get_many::<String>(known.flag).unwrap_or_default() {
                    let bad =
                        |want: &str| format!("invalid value {pair:?} for --{}: expected {want}", known.flag);
                    let (key, value) = match pair.split_once('=') {
                        Some(both) => both,
                        // A feature's name alone switches it on.
                        None if known.key == "features" => (pair.as_str(), "true"),
                        None => return Err(bad("key=value")),
                    };
                    if known.key == "default-network-opts" {
                        nested(&mut map, key, value).ok_or_else(|| bad("driver=option=value"))?;
                        continue;
                    }
                    let value = match known.key {
                        "runtimes" => json!({"path": value}),
                        "features" => match value {
                            "1" | "t" | "T" | "true" | "TRUE" | "True" => Value::Bool(true),
                            "0" | "f" | "F" | "false" | "FALSE" | "False" => Value::Bool(false),
                            _ => return Err(bad("name or name=true or name=false")),
                        },
                        _ => Value::String(value.to_owned()),
                    };
                    map.insert(key.to_owned(), value);
                }
                Value::Object(map)
            }
        };
        match known.flag {
            "config-file" => args.config_file = value.as_str().map(str::to_owned),
            "stop-containers" => args.stop_containers = value == Value::Bool(true),
            "validate" => args.validate = value == Value::Bool(true),
            _ => {
                args.options.insert(known.key.to_owned(), value);
            }
        }
    }
    Ok(args)
}

/// `option=value` into the map of this key.
fn nested(map: &mut Map<String, Value>, key: &str, pair: &str) -> Option<()> {
    let (option, value) = pair.split_once('=')?;
    let inner = map.entry(key).or_insert_with(|| json!({}));
    inner.as_object_mut()?.insert(option.to_owned(), value.into());
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Args, String> {
        let matches = command()
            .try_get_matches_from(line.split_whitespace())
            .map_err(|e| e.to_string())?;
        read(&matches)
    }

    #[test]
    fn the_command_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn a_line_that_starts_dockerd_starts_us() {
        let args = parse(
            "shoald --config-file /x.json --data-root /d --exec-root /r --pidfile /p --host unix:///a.sock -H tcp://127.0.0.1:1 \
             --debug --storage-driver overlay2 --containerd /c.sock --containerd-namespace n --userland-proxy=false \
             --iptables=true --live-restore --live-restore=false --log-opt max-size=1m",
        )
        .unwrap();
        assert_eq!(args.config_file.as_deref(), Some("/x.json"));
        assert_eq!(
            args.options["hosts"],
            serde_json::json!(["unix:///a.sock", "tcp://127.0.0.1:1"])
        );
        assert_eq!(args.options["live-restore"], false);
        assert_eq!(args.options["debug"], true);
        assert_eq!(args.options["log-opts"]["max-size"], "1m");
        assert_eq!(args.options["userland-proxy"], false);
    }

    #[test]
    fn a_feature_is_switched_on_by_its_name() {
        let args = parse("shoald --feature cdi --feature x=0").unwrap();
        assert_eq!(args.options["features"], json!({"cdi": true, "x": false}));
        assert!(parse("shoald --feature cdi=maybe").is_err());
    }

    #[test]
    fn wrong_flags_are_refused() {
        assert!(
            parse("shoald --no-such-flag")
                .unwrap_err()
                .contains("--no-such-flag")
        );
        assert!(parse("shoald --mtu many").is_err());
        assert!(
            parse("shoald --log-opt nonsense")
                .unwrap_err()
                .contains("expected key=value")
        );
    }
}
