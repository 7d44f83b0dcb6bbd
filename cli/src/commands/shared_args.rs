//! Options that several commands have.

use crate::parse::{many, one, switch};
use clap::Arg;

pub fn availability() -> Arg {
    let help =
        "Node availability: active, pause (gets no new tasks) or drain (its tasks move to other nodes)";
    one("availability", "string", help)
}

pub fn change() -> Arg {
    let help = "Change the image's configuration with a Dockerfile line, such as 'ENV A=1'";
    many("change", help).short('c')
}

pub fn detach_keys() -> Arg {
    let help = "Keys that detach from the container (default ctrl-p,ctrl-q)";
    one("detach-keys", "string", help)
}

pub fn env() -> Arg {
    let help = "Environment variable (NAME=VALUE, or NAME to copy it from this shell)";
    many("env", help).short('e')
}

pub fn since() -> Arg {
    let help = "Start at this time (2026-01-31T12:00:00) or this long ago (15m)";
    one("since", "string", help)
}

pub fn until() -> Arg {
    let help = "End at this time (2026-01-31T12:00:00) or this long ago (15m)";
    one("until", "string", help)
}

pub fn checkpoint_dir() -> Arg {
    one(
        "checkpoint-dir",
        "string",
        "Directory on the daemon's host that holds the checkpoints",
    )
}

pub fn yes() -> Arg {
    switch("yes", "Do not ask for confirmation").short('y')
}
