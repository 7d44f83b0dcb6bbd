//! `volume backup` and `volume restore`.

use super::records::Copies;
use super::writers;
use crate::commands::image::archive::{download, source};
use crate::exit::error_message;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Result, anyhow, bail};
use clap::ArgMatches;
use http::Method;
use shoal_api_client::{Error, query};
use shoal_cli_platform::file::Access;
use std::time::Duration;

const EXPLAIN_TIMEOUT: Duration = Duration::from_secs(5);

const BACKUP_HELP: &str = "\
The backup is a tar archive with a checksum. It keeps owners, ACLs, extended attributes, sparse files, hard links,
special files, exact times and the volume's labels. Without NODE/, the command finds the node that has the volume.

Examples:
  shoal volume backup -o data.tar data
  shoal volume backup node2/data | zstd > data.tar.zst
  shoal volume backup --stop -o db.tar shop_data";

const RESTORE_HELP: &str = "\
Reads a backup or any other tar archive, plain or compressed with gzip, zstd, bzip2 or xz. The volume is created
or replaced only once the whole archive is on disk, so a damaged archive or an interruption changes nothing.
The restored copy becomes the one that services use, unless a task is running with another copy. That is a warning,
or with --use an error.

Examples:
  shoal volume restore -i data.tar data
  shoal volume backup data | shoal volume restore node3/data";

pub fn backup() -> Leaf {
    Leaf {
        path: &["volume", "backup"],
        also: &[],
        about: "Write the contents of a volume to a tar archive",
        args: |c| {
            name(c, "[NODE/]VOLUME")
                .arg(one("output", "string", "Output file (default: standard output)").short('o'))
                .arg(switch(
                    "live",
                    "Back up even while containers write to the volume; the backup may be inconsistent",
                ))
                .arg(
                    switch(
                        "stop",
                        "Stop the services that write to the volume, and start them again afterwards",
                    )
                    .conflicts_with("live"),
                )
                .after_help(BACKUP_HELP)
        },
        run: |s, m| Box::pin(run_backup(s, m)),
    }
}

pub fn restore() -> Leaf {
    Leaf {
        path: &["volume", "restore"],
        also: &[],
        about: "Create or replace a volume from a tar archive",
        args: |c| {
            name(c, "[NODE/]VOLUME")
                .arg(one("input", "string", "Archive file (default: standard input)").short('i'))
                .arg(
                    switch(
                        "force",
                        "Replace a volume that has files; those are kept for up to 7 days",
                    )
                    .short('f'),
                )
                .arg(switch(
                    "use",
                    "Fail if services keep using another copy of the volume",
                ))
                .after_help(RESTORE_HELP)
        },
        run: |s, m| Box::pin(run_restore(s, m)),
    }
}

async fn run_backup(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (node, volume) = split(required(m, "name")?)?;
    let node = match node {
        "" => Copies::of(s, volume).await?.source()?,
        node => node.to_owned(),
    };
    let path = query(
        &format!("/shoal/volumes/{volume}/backup"),
        &[("node", &node), ("live", flag(m, "live"))],
    );
    // The archive holds files that only their owners may read.
    let backup = async || match download(s, &path, text(m, "output"), Access::Private).await {
        Err(error) => Err(explained(s, &path, volume, error).await),
        done => done,
    };
    match on(m, "stop") {
        true => writers::stopped(s, &node, volume, backup).await,
        false => backup().await,
    }
}

/// An error in mid-stream has no text. A second request is refused with the cause, if that lasts.
async fn explained(s: &Session, path: &str, volume: &str, error: anyhow::Error) -> anyhow::Error {
    const HINT: &str = "for a service, which restarts its tasks, use --stop";
    match error.downcast_ref() {
        Some(Error::Daemon { message, .. }) if message.contains("running container") => {
            return anyhow!("{error}; {HINT}");
        }
        Some(Error::Daemon { .. }) => return error,
        _ if !error_message(&error).contains("connection") => return error,
        _ => {}
    }
    let cause = match tokio::time::timeout(EXPLAIN_TIMEOUT, s.client.download(path)).await {
        Ok(Err(Error::Daemon { status: 409, message })) => {
            format!("a container was started during the backup ({message}); {HINT}")
        }
        Ok(Ok(_)) => format!(
            "a container was started with it meanwhile, a daemon restarted, or its node could not read it ({}); the node's log has the cause",
            error_message(&error)
        ),
        _ => error_message(&error),
    };
    anyhow!("the backup of volume {volume} is incomplete: {cause}")
}

async fn run_restore(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = required(m, "name")?;
    let (node, volume) = split(name)?;
    let copies = Copies::of(s, volume).await?;
    if on(m, "use") && !copies.are_known {
        bail!("nothing was restored: --use needs the cluster's records of volume {volume}");
    }
    if node.is_empty() {
        copies.check_local_restore()?;
    }
    let archive = source(text(m, "input").unwrap_or("-")).await?;
    let path = query(
        &format!("/shoal/volumes/{volume}/restore"),
        &[("node", node), ("force", flag(m, "force"))],
    );
    s.client.plain(Method::POST, &path, archive).await?;
    let adopted = copies.adopt_restored(s, node).await;
    println!("{name}");
    match adopted {
        Err(error) if on(m, "use") => return Err(error),
        Err(error) => eprintln!("warning: {error}"),
        Ok(()) => {}
    }
    Ok(0)
}

/// The node, which may be empty, and the volume.
fn split(name: &str) -> Result<(&str, &str)> {
    let (node, volume) = name.split_once('/').unwrap_or(("", name));
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    if name.starts_with('/') || !volume.starts_with(char::is_alphanumeric) || !volume.chars().all(is_allowed)
    {
        bail!("invalid volume {name:?}: expected VOLUME or NODE/VOLUME");
    }
    Ok((node, volume))
}
