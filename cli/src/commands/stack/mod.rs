//! `shoal stack …`. The decisions are in `node/core/compose`; `node/cluster/stacks` applies them. These modules run Compose, call the API and print.

pub(super) mod api;
mod args;
mod build_order;
mod builds;
mod compose;
mod compose_program;
mod config;
mod console;
mod contexts;
mod deletion;
mod deploy;
mod diff;
mod files;
mod git;
mod images;
mod inputs;
mod local_images;
mod lock;
mod logs;
mod manage;
mod notes;
mod project;
mod revisions;
mod rollback;
mod run;
mod selinux;
mod stopping;
mod volumes;

use crate::commands::container::logs as log_options;
use crate::commands::volume::records::leave_data_arg;
use crate::format::Listing;
use crate::leaf::Leaf;
use crate::parse::*;
use args::{detach, project_args, stack_arg, wait_args};
use clap::Arg;
use shoal_api_types::swarm::ServiceCommand;

pub fn leaves() -> Vec<Leaf> {
    vec![
        config::leaf(),
        run::leaf(),
        Leaf {
            path: &["stack", "deploy"],
            also: &[&["stack", "up"]],
            about: "Build a Compose project, deploy it to the cluster and wait for the result",
            args: |c| {
                let large = switch(
                    "allow-large-files",
                    "Send more than 100 MiB of project files without asking",
                );
                let skip = switch(
                    "skip-conflicting-files",
                    "Deploy even if changed project files are skipped because tasks have changed them too",
                );
                let keep = switch(
                    "keep-failed",
                    "Leave a failed version deployed, for debugging, and do not return to the last good revision",
                );
                wait_args(project_args(c).args([large, skip, keep])).arg(switch(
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
            path: &["stack", "history"],
            also: &[],
            about: "List the revisions of a stack, with their authors and outcomes",
            args: |c| {
                let diff = switch("diff", "Print the settings that each revision changed");
                stack_arg(Listing::unfiltered_args(c))
                    .mut_arg("quiet", |arg| arg.help("Print numbers only"))
                    .arg(diff.conflicts_with_all(["format", "quiet"]))
            },
            run: |s, m| Box::pin(revisions::history(s, m)),
        },
        Leaf {
            path: &["stack", "rollback"],
            also: &[],
            about: "Return a stack to its last good revision, without restoring data",
            args: |c| {
                let to = one(
                    "to",
                    "number",
                    "The revision to return to, from `shoal stack history`",
                );
                wait_args(stack_arg(c)).args([to.value_parser(clap::value_parser!(u64)), leave_data_arg()])
            },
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
            about: "Delete the services, secrets, configs and networks of stacks; volumes stay without --volumes",
            args: |c| {
                let volumes = "Also delete the stack's volumes on all nodes, after listing them and asking. Host folders, external volumes, backups and volumes that other services use stay";
                names(c, "STACK").args([
                    detach(),
                    switch("volumes", volumes).short('v'),
                    switch(
                        "yes",
                        "Delete the volumes without asking; needed without a terminal",
                    )
                    .short('y'),
                ])
            },
            run: |s, m| Box::pin(manage::rm(s, m)),
        },
    ]
}
