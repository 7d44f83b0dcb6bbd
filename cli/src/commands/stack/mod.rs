//! `shoal stack …`. The decisions are in `node/core/compose`; these modules run Compose, call the API and print.

pub(super) mod api;
mod compose_program;
mod deploy;
mod diff;
mod files;
mod images;
mod local_images;
mod lock;
mod logs;
mod manage;
mod project;
mod rollback;
mod stopping;
mod volumes;
mod watch;

use crate::app::Leaf;
use crate::commands::build::view::Colour;
use crate::commands::container_shared::logs as log_options;
use crate::commands::parse::*;
use crate::format::Listing;
use clap::{Arg, ArgMatches, Command};
use shoal_api_types::swarm::ServiceCommand;
use std::io::IsTerminal;
use std::time::Duration;

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["stack", "deploy"],
            also: &[&["stack", "up"]],
            about: "Build a Compose project, deploy it to the cluster and wait for the result",
            args: |c| {
                let large = switch(
                    "allow-large-files",
                    "Send more than 100 MiB of project files without asking",
                );
                wait_args(project_args(c).arg(large)).arg(switch(
                    "with-registry-auth",
                    "Store this client's registry logins with the services",
                ))
            },
            run: |s, m| Box::pin(deploy::run(s, m)),
        },
        Leaf {
            path: &["stack", "diff"],
            also: &[],
            about: "Preview a deploy: what would change, restart or stay pending",
            args: |c| project_args(c).arg(switch("exit-code", "Exit with status 2 if there are changes")),
            run: |s, m| Box::pin(diff::run(s, m)),
        },
        Leaf {
            path: &["stack", "ls"],
            also: &[&["stack", "list"]],
            about: "List stacks",
            args: |c| {
                Listing::untruncated(Listing::unfiltered_args(c))
                    .mut_arg("quiet", |arg| arg.help("Print names only"))
            },
            run: |s, m| Box::pin(manage::ls(s, m)),
        },
        Leaf {
            path: &["stack", "ps"],
            also: &[],
            about: "Show where the tasks of a stack run, and their state",
            args: |c| stack_arg(Listing::args(c)).arg(switch("no-resolve", "Print IDs instead of names")),
            run: |s, m| Box::pin(manage::ps(s, m)),
        },
        Leaf {
            path: &["stack", "services"],
            also: &[],
            about: "List the services of a stack",
            args: |c| stack_arg(Listing::args(c)),
            run: |s, m| Box::pin(manage::services(s, m)),
        },
        Leaf {
            path: &["stack", "logs"],
            also: &[],
            about: "Print the output of a stack's services, from all nodes",
            args: |c| {
                log_options::args(stack_arg(c)).arg(
                    Arg::new("services")
                        .value_name("SERVICE")
                        .num_args(1..)
                        .help("Only these services"),
                )
            },
            run: |s, m| Box::pin(logs::run(s, m)),
        },
        Leaf {
            path: &["stack", "rollback"],
            also: &[],
            about: "Roll back the services changed by the last deploy",
            args: |c| wait_args(stack_arg(c)),
            run: |s, m| Box::pin(rollback::run(s, m)),
        },
        Leaf {
            path: &["stack", "stop"],
            also: &[],
            about: "Stop the services and schedules of a stack, and keep their settings and named volumes",
            args: |c| stack_arg(c).arg(detach()),
            run: |s, m| Box::pin(stopping::run(s, m, ServiceCommand::Stop)),
        },
        Leaf {
            path: &["stack", "start"],
            also: &[],
            about: "Start a stopped stack in its start order",
            args: |c| wait_args(stack_arg(c)),
            run: |s, m| Box::pin(stopping::run(s, m, ServiceCommand::Start)),
        },
        Leaf {
            path: &["stack", "restart"],
            also: &[],
            about: "Replace the tasks of a stack's services in turn; jobs do not run again",
            args: |c| wait_args(stack_arg(c)),
            run: |s, m| Box::pin(stopping::run(s, m, ServiceCommand::Restart)),
        },
        Leaf {
            path: &["stack", "rm"],
            also: &[&["stack", "remove"], &["stack", "down"]],
            about: "Delete the services, secrets, configs and networks of stacks; volumes stay",
            args: |c| names(c, "STACK").arg(detach()),
            run: |s, m| Box::pin(manage::rm(s, m)),
        },
    ]
}

fn stack_arg(command: Command) -> Command {
    command.arg(
        Arg::new("name")
            .value_name("STACK")
            .help("The stack (default: the name of the Compose project)"),
    )
}

fn project_args(command: Command) -> Command {
    stack_arg(command).args([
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
        switch("prune", "Remove services of the stack that are not in the file"),
        switch("no-build", "Skip the build and use existing images"),
        one(
            "resolve-image",
            "string",
            "When to look up image tags: 'always' (every deploy), or 'changed' or 'never' (only if the name or tag changed). Default: like 'changed', but also follows pull_policy: always and local rebuilds. Images that this command builds are always used",
        )
        .value_parser(["always", "changed", "never"]),
        switch("allow-pending", "Allow tasks that no node can run yet"),
        switch("quiet", "Hide progress and informational messages").short('q'),
    ])
}

fn wait_args(command: Command) -> Command {
    let duration =
        |text: &str| shoal_api_types::durations::parse(text).ok_or("it should be a duration such as 10m");
    command.arg(detach()).arg(
        one(
            "timeout",
            "duration",
            "Fail if waiting for another deploy, a running job or the services takes longer than this, such as 10m",
        )
        .value_parser(duration),
    )
}

fn timeout(m: &ArgMatches) -> Option<Duration> {
    let given = m.try_get_one::<Duration>("timeout").ok().flatten();
    given.copied().filter(|timeout| !timeout.is_zero())
}

fn detach() -> Arg {
    switch("detach", "Return without waiting for the tasks").short('d')
}

/// For standard output.
pub(super) fn paint(colour: Colour, text: &str) -> String {
    match std::io::stdout().is_terminal() && crate::settings::env("NO_COLOR").is_none() {
        true => format!("\x1b[{}m{text}\x1b[0m", colour as u8),
        false => text.into(),
    }
}
