//! `shoal context …`: named daemons, in the files that the docker CLI uses. No command here contacts a daemon.

pub mod archive;
mod read;
mod write;

use crate::format::Listing;
use crate::leaf::Leaf;
use crate::parse::{many, name, names, one, positional, switch};
use clap::{Arg, Command};

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["context", "ls"],
            also: &[&["context", "list"]],
            about: "List contexts",
            args: |c| {
                c.arg(Listing::format_arg())
                    .arg(switch("quiet", "Print names only").short('q'))
            },
            run: |s, m| Box::pin(async { read::ls(s, m) }),
        },
        Leaf {
            path: &["context", "show"],
            also: &[],
            about: "Print the name of the context in use",
            args: |c| c,
            run: |s, _| {
                Box::pin(async {
                    println!("{}", s.context);
                    Ok(0)
                })
            },
        },
        Leaf {
            path: &["context", "inspect"],
            also: &[],
            about: "Print contexts as JSON, without their keys",
            args: |c| {
                c.arg(Arg::new("names").value_name("CONTEXT").num_args(0..))
                    .arg(one("format", "string", "Output format: 'json' or a Go template").short('f'))
            },
            run: |s, m| Box::pin(async { read::inspect(s, m) }),
        },
        Leaf {
            path: &["context", "create"],
            also: &[],
            about: "Save a daemon's address and certificates under a name",
            args: |c| {
                let help = "Copy this context (default: the one in use)";
                edit_args(c).arg(one("from", "string", help).conflicts_with("docker"))
            },
            run: |s, m| Box::pin(async { write::create(s, m) }),
        },
        Leaf {
            path: &["context", "update"],
            also: &[],
            about: "Change a context's description or daemon",
            args: edit_args,
            run: |s, m| Box::pin(async { write::update(s, m) }),
        },
        Leaf {
            path: &["context", "use"],
            also: &[],
            about: "Select the context for later shoal and docker commands",
            args: |c| name(c, "CONTEXT"),
            run: |_, m| Box::pin(async { write::select(m) }),
        },
        Leaf {
            path: &["context", "rm"],
            also: &[&["context", "remove"]],
            about: "Delete contexts, with their keys",
            args: |c| {
                let help = "Delete the context in use too, and ignore missing ones";
                names(c, "CONTEXT").arg(switch("force", help).short('f'))
            },
            run: |s, m| Box::pin(write::remove(s, m)),
        },
        Leaf {
            path: &["context", "export"],
            also: &[],
            about: "Write a context with its key to a tar archive (default: CONTEXT.dockercontext)",
            args: |c| name(c, "CONTEXT").arg(Arg::new("file").value_name("FILE|-")),
            run: |s, m| Box::pin(async { read::export(s, m) }),
        },
        Leaf {
            path: &["context", "import"],
            also: &[],
            about: "Create a context from the archive of 'context export' or 'user add'",
            args: |c| name(c, "CONTEXT").arg(positional("file", "FILE|-")),
            run: |_, m| Box::pin(async { write::import(m) }),
        },
    ]
}

fn edit_args(command: Command) -> Command {
    name(command, "CONTEXT")
        .arg(one("description", "string", "Text that 'context ls' shows"))
        .arg(switch(
            "failover",
            "Learn the cluster's managers, and use another one while this daemon is down; =false turns that off",
        ))
        .arg(many(
            "docker",
            "The daemon: host=ADDRESS[,ca=FILE,cert=FILE,key=FILE,skip-tls-verify=true], or from=CONTEXT",
        ))
}
