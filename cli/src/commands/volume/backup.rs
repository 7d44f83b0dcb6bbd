//! `volume backup` and `volume restore`.

use crate::app::Leaf;
use crate::commands::image::archive::{download, source};
use crate::commands::parse::*;
use anyhow::{Result, bail};
use clap::ArgMatches;
use http::Method;
use shoal_api_client::query;

const BACKUP_HELP: &str = "\
The backup is a tar archive with a checksum. It keeps owners, ACLs, extended attributes, sparse files, hard links,
special files, exact times and the volume's labels.

Examples:
  shoal volume backup -o data.tar data
  shoal volume backup node2/data | zstd > data.tar.zst";

const RESTORE_HELP: &str = "\
Reads a backup or any other tar archive, plain or compressed with gzip, zstd, bzip2 or xz. The volume is created
or replaced only once the whole archive is on disk, so a damaged archive or an interruption changes nothing.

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
                .after_help(BACKUP_HELP)
        },
        run: |s, m| {
            Box::pin(async move {
                // The archive holds files that only their owners may read.
                rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
                download(s, &path(m, "backup", "live")?, text(m, "output")).await
            })
        },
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
                .arg(switch("force", "Replace the contents of a volume that is not empty").short('f'))
                .after_help(RESTORE_HELP)
        },
        run: |s, m| {
            Box::pin(async move {
                let archive = source(text(m, "input").unwrap_or("-")).await?;
                s.client
                    .plain(Method::POST, &path(m, "restore", "force")?, archive)
                    .await?;
                println!("{}", required(m, "name")?);
                Ok(0)
            })
        },
    }
}

fn path(m: &ArgMatches, verb: &str, option: &str) -> Result<String> {
    let name = required(m, "name")?;
    let (node, volume) = name.split_once('/').unwrap_or(("", name));
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    if name.starts_with('/') || !volume.starts_with(char::is_alphanumeric) || !volume.chars().all(is_allowed)
    {
        bail!("invalid volume {name:?}: expected VOLUME or NODE/VOLUME");
    }
    Ok(query(
        &format!("/shoal/volumes/{volume}/{verb}"),
        &[("node", node), (option, flag(m, option))],
    ))
}
