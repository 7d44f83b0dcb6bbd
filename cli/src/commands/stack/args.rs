//! The arguments that the stack commands share.

use crate::commands::volume::records::leave_data_arg;
use crate::parse::*;
use clap::{Arg, ArgMatches, Command};
use std::time::Duration;

pub fn stack_arg(command: Command) -> Command {
    command.arg(
        Arg::new("name")
            .value_name("STACK")
            .help("The stack (default: the name of the Compose project)"),
    )
}

pub fn project_args(command: Command) -> Command {
    stack_arg(command).args([
        Arg::new("services")
            .value_name("SERVICE")
            .num_args(1..)
            .help("Only these services, with their networks, secrets, configs and files; the others are not built, changed or started"),
        many(
            "compose-file",
            "Compose file, or - for standard input (default: as for docker compose)",
        )
        .short('c')
        .visible_short_alias('f')
        .alias("file")
        .value_delimiter(','),
        many(
            "env-file",
            "File with variables for interpolation (default: .env)",
        ),
        many("profile", "Also deploy the services of this profile"),
        one(
            "project-directory",
            "string",
            "Base directory for relative paths (default: the first Compose file's directory)",
        ),
        one(
            "data-node",
            "string",
            "Node for the stack's volumes and writable host paths; the stack remembers it",
        ),
        many("in-place", "Use this folder of the project as it is on the connected node, and do not send it"),
        switch("send-ignored", "Also send the files that git ignores to writable folders that are already deployed"),
        leave_data_arg(),
        switch("prune", "Remove services of the stack that are not in the file"),
        switch("no-build", "Skip the build and use existing images"),
        one(
            "resolve-image",
            "string",
            "When to look up image tags: 'always' (every deploy), or 'changed' or 'never' (only if the name or tag changed). Default: like 'changed', but also follows pull_policy: always and local rebuilds. Images that this command builds are always used",
        )
        .value_parser(["always", "changed", "never"]),
        switch("allow-pending", "Allow tasks that no node can run yet"),
        switch("allow-unset", "Deploy even if variables or env files have lost the values that are deployed"),
        switch("quiet", "Hide progress and informational messages").short('q'),
    ])
}

pub fn wait_args(command: Command) -> Command {
    command.arg(detach()).arg(timeout_arg(
        "Fail if waiting for another deploy, a running job or the services takes longer than this, such as 10m",
    ))
}

pub fn timeout_arg(help: &'static str) -> Arg {
    let duration =
        |text: &str| shoal_api_types::durations::parse(text).ok_or("it should be a duration such as 10m");
    one("timeout", "duration", help).value_parser(duration)
}

pub fn timeout(m: &ArgMatches) -> Option<Duration> {
    let given = m.try_get_one::<Duration>("timeout").ok().flatten();
    given.copied().filter(|timeout| !timeout.is_zero())
}

pub fn detach() -> Arg {
    switch("detach", "Return without waiting for the tasks").short('d')
}
