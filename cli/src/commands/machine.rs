//! `machine`: the arguments of the commands in `cli/machine`.

use crate::format::{align_to, render};
use crate::leaf::Leaf;
use crate::parse::{list, on, one, switch, text};
use crate::settings;
use anyhow::{Result, anyhow};
use clap::{Arg, ArgMatches};
use shoal_api_types::sizes;
use shoal_cli_machine::{Machine, Resources};

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["machine", "start"],
            also: &[],
            about: "Start the machine; the first time, create it and its context",
            args: |command| {
                command.args([
                    from_arg(),
                    one("cpus", "int", "Number of CPUs (Lima; at first up to 4)")
                        .value_parser(clap::value_parser!(u64).range(1..=1024)),
                    one("memory", "size", "Memory, such as 8g (Lima; at first up to 4g)"),
                    one(
                        "disk",
                        "size",
                        "Size of the data disk, which can only grow (Lima; at first 100g)",
                    ),
                ])
            },
            run: |_, m| Box::pin(start(m)),
        },
        Leaf {
            path: &["machine", "stop"],
            also: &[],
            about: "Stop the containers, then the machine",
            args: |command| {
                command.arg(switch("force", "Power off at once; unwritten data is lost").short('f'))
            },
            run: |_, m| Box::pin(async move { open()?.stop(on(m, "force")).map(|()| 0) }),
        },
        Leaf {
            path: &["machine", "status"],
            also: &[],
            about: "Show the machine's state; exit with 1 unless its engine responds",
            args: |command| command.arg(one("format", "string", "Print json, or use a Go template")),
            run: |_, m| Box::pin(status(m)),
        },
        Leaf {
            path: &["machine", "shell"],
            also: &[],
            about: "Open a shell in the machine, or run a command there",
            args: |command| {
                command.arg(
                    Arg::new("words")
                        .value_name("COMMAND")
                        .num_args(1..)
                        .trailing_var_arg(true),
                )
            },
            run: |_, m| Box::pin(async move { open()?.shell(&list(m, "words")).await }),
        },
        Leaf {
            path: &["machine", "upgrade"],
            also: &[],
            about: "Install a newer Shoal in the machine; containers keep running",
            args: |command| command.arg(from_arg()),
            run: |_, m| Box::pin(async move { open()?.upgrade(text(m, "from")).await.map(|()| 0) }),
        },
        Leaf {
            path: &["machine", "rm"],
            also: &[],
            about: "Delete the machine with its containers, images and volumes",
            args: |command| {
                command.args([
                    switch("force", "Do not ask for confirmation").short('f'),
                    switch("keep-data", "Keep the data disk for the next machine (Lima)"),
                ])
            },
            run: |_, m| {
                Box::pin(async move { open()?.remove(on(m, "force"), on(m, "keep-data")).map(|()| 0) })
            },
        },
        #[cfg(windows)]
        Leaf {
            path: &["machine", "serve"],
            also: &[],
            about: "Serve the machine's named pipe",
            args: |command| command.hide(true),
            run: |_, _| Box::pin(async { shoal_cli_machine::serve().await.map(|()| 0) }),
        },
    ]
}

fn from_arg() -> Arg {
    one(
        "from",
        "string",
        "Folder or URL of the release (default: the one that this client came from)",
    )
}

fn open() -> Result<Machine> {
    Machine::new(settings::contexts()?)
}

async fn start(m: &ArgMatches) -> Result<u8> {
    let resources = Resources {
        cpus: m.get_one("cpus").copied(),
        memory_bytes: size(m, "memory")?,
        disk_bytes: size(m, "disk")?,
    };
    open()?.start(text(m, "from"), resources).await.map(|()| 0)
}

/// Rounds down to whole MiB, as the hypervisors need.
fn size(m: &ArgMatches, flag: &str) -> Result<Option<u64>> {
    let parse = |value| match sizes::bytes(value) {
        Some(bytes) if bytes >= 1 << 30 => Ok(bytes.unsigned_abs() >> 20 << 20),
        _ => Err(anyhow!(
            "invalid --{flag} {value:?}: expected a size of at least 1g with its unit, such as 8g"
        )),
    };
    text(m, flag).map(parse).transpose()
}

async fn status(m: &ArgMatches) -> Result<u8> {
    let status = open()?.status().await?;
    if let Some(format) = text(m, "format") {
        println!("{}", render(format, &serde_json::to_value(&status)?)?);
    } else {
        let fields = [
            ("State", status.state),
            ("Provider", status.provider),
            ("Version", &status.version),
            ("Endpoint", &status.endpoint),
            ("Message", &status.message),
        ];
        let shown = fields.iter().filter(|(_, value)| !value.is_empty());
        let rows: Vec<String> = shown.map(|(name, value)| format!("{name}:\t{value}")).collect();
        print!("{}", align_to(0, &rows));
    }
    Ok(u8::from(status.state != "running"))
}
