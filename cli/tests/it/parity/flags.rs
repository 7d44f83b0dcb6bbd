//! The flags in the help of the docker CLI and buildx, against `shoal`'s table of commands.

use super::cases;
use super::mock::{Mock, docker};
use clap::Command;
use shoal_tests_harness::{Tool, require};

/// The newest versions that were compared. A flag that only a later one has is printed, and fails no test.
const DOCKER_VERSION: [u32; 2] = [29, 5];
const BUILDX_VERSION: [u32; 2] = [0, 29];
/// Flags that need no case, because they change only what the client prints or waits for.
const LOCAL: &str =
    "help format quiet no-trunc no-resolve no-task-ids raw pretty human digests detach sig-proxy";

pub struct Flag {
    pub long: String,
    short: Option<char>,
    is_switch: bool,
}

pub fn flag_name(word: &str) -> Option<&str> {
    word.strip_prefix("--")?.split('=').next()
}

fn flags_in(help: &str) -> Vec<Flag> {
    let flag = |line: &str| {
        let (short, rest) = line.strip_prefix("  ")?.split_at_checked(4)?;
        let (long, after) = rest.strip_prefix("--")?.split_once(' ')?;
        Some(Flag {
            long: long.into(),
            short: short.strip_prefix('-').and_then(|rest| rest.chars().next()),
            is_switch: after.starts_with(' '),
        })
    };
    help.lines().filter_map(flag).collect()
}

/// None if the docker CLI has no such command.
pub fn docker_flags(mock: &Mock, command: &str) -> Option<Vec<Flag>> {
    let line: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
    let help = mock.run(&docker(), &line).stdout;
    help.contains(&format!("Usage:  docker {command}"))
        .then(|| flags_in(&help))
}

fn missing(name: &str, command: &Command, flags: &[Flag]) -> Vec<String> {
    let is_offered = |flag: &Flag| {
        command.get_arguments().any(|arg| {
            let mut names = arg
                .get_all_aliases()
                .unwrap_or_default()
                .into_iter()
                .chain(arg.get_long());
            let letters = arg.get_short_and_visible_aliases().unwrap_or_default();
            names.any(|long| long == flag.long)
                && flag.short.is_none_or(|letter| letters.contains(&letter))
                && flag.is_switch == (arg.get_num_args().unwrap().min_values() == 0)
        })
    };
    flags
        .iter()
        .filter(|flag| !is_offered(flag))
        .map(|flag| format!("{name} lacks --{} or its letter", flag.long))
        .collect()
}

fn conclude(findings: &[String], version: &str, compared: [u32; 2]) {
    let numbers = version
        .split(|c: char| !c.is_ascii_digit())
        .filter_map(|number| number.parse::<u32>().ok());
    println!("{version}{}", findings.join("\n"));
    assert!(findings.is_empty() || numbers.take(2).gt(compared));
}

fn root() -> Command {
    let mut root = shoal_cli::command();
    root.build();
    root
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs the docker CLI")]
fn every_docker_flag_exists_and_has_a_case() {
    let (mock, root, cases) = (Mock::start(), root(), cases());
    let (mut findings, mut count) = (Vec::new(), 0);
    let mut pending = vec![(String::new(), &root)];
    let mut seen = std::collections::BTreeSet::new();
    while !pending.is_empty() {
        let (name, command) = pending.remove(0);
        let Some(flags) = docker_flags(&mock, &name) else {
            continue;
        };
        pending.extend(
            command
                .get_subcommands()
                .flat_map(|inner| {
                    inner
                        .get_name_and_visible_aliases()
                        .into_iter()
                        .map(move |word| (word, inner))
                })
                .map(|(word, inner)| (format!("{name} {word}").trim().to_owned(), inner)),
        );
        count += flags.len();
        findings.extend(missing(&name, command, &flags));
        // The spellings of a command, such as `ps` and `container ls`, share its description and its cases.
        let about = |path: &str| {
            path.split(' ')
                .try_fold(&root, |at, word| at.find_subcommand(word))
                .and_then(Command::get_about)
        };
        // `stack` has its own deployment, `context` sends no requests, and `run` has the flags of `create`.
        // The conformance tests compare `builder prune`.
        if name.is_empty()
            || name.starts_with("stack")
            || name.starts_with("context")
            || name == "builder prune"
            || !seen.insert(about(&name))
        {
            continue;
        }
        let own = cases.iter().filter(|case| {
            about(&case.command) == about(&name) || (name == "run" && case.command == "create")
        });
        let used: Vec<&str> = own
            .flat_map(|case| &case.args)
            .filter_map(|word| flag_name(word))
            .chain(LOCAL.split(' '))
            .collect();
        let unused = flags.iter().filter(|flag| !used.contains(&flag.long.as_str()));
        findings.extend(unused.map(|flag| format!("cases.txt lacks {name} --{}", flag.long)));
    }
    assert!(count > 700, "only {count} flags were read from the help");
    conclude(
        &findings,
        &mock.run(&docker(), &["--version"]).stdout,
        DOCKER_VERSION,
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs buildx")]
fn build_has_every_flag_of_buildx() {
    let mock = Mock::start();
    let buildx = require(Tool::Buildx);
    let flags = flags_in(&mock.run(&buildx, &["build", "--help"]).stdout);
    assert!(flags.len() > 25);
    let findings = missing("build", root().find_subcommand("build").unwrap(), &flags);
    conclude(&findings, &mock.run(&buildx, &["version"]).stdout, BUILDX_VERSION);
}
