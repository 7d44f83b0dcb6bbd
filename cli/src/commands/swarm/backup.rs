//! `shoal swarm backup` and `shoal swarm restore`.

use super::address::{addresses, advise};
use super::{join_token, lock};
use crate::commands::image::archive::{file_or_stdout, source};
use crate::commands::{key_file, shared_args};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Context, Result, anyhow, bail};
use clap::ArgMatches;
use http::{HeaderMap, HeaderValue, Method};
use serde_json::Value as Json;
use shoal_api_client::{Body, query};
use shoal_cli_platform::file::Access;
use std::io::IsTerminal;
use std::path::Path;

pub fn backup() -> Leaf {
    Leaf {
        path: &["swarm", "backup"],
        also: &[],
        about: "Write an encrypted backup of the swarm's services, networks, secrets and configs",
        args: |c| {
            c.arg(
                one(
                    "key-file",
                    "string",
                    "File with the backup's encryption key; created if it does not exist",
                )
                .required(true),
            )
            .arg(one("output", "string", "Output file (default: standard output)").short('o'))
            .arg(switch(
                "stale",
                "Back up this manager's local state, which may be outdated; works without a quorum",
            ))
            .after_help(
                "Run it on a manager; the swarm keeps running. Images and volumes are not included.\n\n  \
                     shoal swarm backup --key-file backup.key -o swarm.backup",
            )
        },
        run: |s, m| Box::pin(save(s, m)),
    }
}

pub fn restore() -> Leaf {
    Leaf {
        path: &["swarm", "restore"],
        also: &[],
        about: "Start a new cluster from a backup",
        args: |c| {
            addresses(c)
                .arg(one("key-file", "string", "File with the backup's encryption key").required(true))
                .arg(one("input", "string", "Backup file (default: standard input)").short('i'))
                .arg(shared_args::availability())
                .after_help(
                    "Run it on a host that is not in a swarm, then join the other hosts. Services start at once,\n\
                     unless the availability is pause or drain.\n\n  \
                     shoal swarm restore --key-file backup.key -i swarm.backup",
                )
        },
        run: |s, m| Box::pin(load(s, m)),
    }
}

async fn save(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (key_file, output) = (required(m, "key-file")?, text(m, "output"));
    if output.is_none() && std::io::stdout().is_terminal() {
        bail!("refusing to write a backup to a terminal. Use the -o flag or redirect");
    }
    let new_key = match Path::new(key_file).try_exists()? {
        true => None,
        false => Some(key_file::generate()),
    };
    let header = match &new_key {
        Some(key) => header_of(key.as_bytes())?,
        None => key_header(key_file)?,
    };
    let path = query("/shoal/swarm/backup", &[("stale", flag(m, "stale"))]);
    let (_, bytes) = s.client.stream(Method::POST, &path, Body::Empty, header).await?;
    // The key is written once the daemon has agreed, and before the backup that needs it.
    if let Some(key) = &new_key {
        key_file::create(key_file, key)?;
    }
    let resolved = |name| std::fs::canonicalize(name).ok();
    let saved = match output.and_then(resolved) {
        Some(output) if Some(&output) == resolved(key_file).as_ref() => Err(anyhow!(
            "refusing to overwrite the key {key_file} with the backup"
        )),
        _ => file_or_stdout(output, Access::Default, bytes).await,
    };
    match (new_key, &saved) {
        (None, _) => {}
        (Some(_), Err(_)) => drop(std::fs::remove_file(key_file)),
        (Some(_), Ok(())) => eprintln!(
            "Created the key {key_file}. Keep a copy apart from the backups: they cannot be restored without it."
        ),
    }
    saved.map(|()| 0)
}

async fn load(s: &Session, m: &ArgMatches) -> Result<u8> {
    let key = key_header(required(m, "key-file")?)?;
    let body = source(text(m, "input").unwrap_or("-")).await?;
    let options = ["listen-addr", "advertise-addr", "data-path-addr", "availability"];
    let path = query(
        "/shoal/swarm/restore",
        &options.map(|name| (name, text(m, name).unwrap_or_default())),
    );
    let restored: Json = s
        .client
        .json_with(Method::POST, &path, body, key)
        .await
        .map_err(advise)?;
    print_restored(s, restored["NodeID"].text()).await?;
    for warning in restored["Warnings"].items() {
        eprintln!("WARNING: {}", warning.text());
    }
    Ok(0)
}

/// Says how to join and unlock the restored swarm, whose first manager is `id`.
pub async fn print_restored(s: &Session, id: &str) -> Result<()> {
    println!("Swarm restored: current node ({id}) is now a manager.\n");
    let swarm: Json = s.client.get("/swarm").await?;
    for role in ["worker", "manager"] {
        join_token::how_to_join(s, role, join_token::of(&swarm, role)).await?;
    }
    if swarm["Spec"]["EncryptionConfig"]["AutoLockManagers"] == true {
        lock::how_to_unlock(s).await?;
    }
    Ok(())
}

/// A header, because URLs end up in logs.
fn key_header(name: &str) -> Result<HeaderMap> {
    header_of(key_file::read("key", name)?.as_bytes())
        .with_context(|| format!("{name} does not contain a backup key"))
}

fn header_of(key: &[u8]) -> Result<HeaderMap> {
    let key = HeaderValue::from_bytes(key)?;
    let mut headers = HeaderMap::new();
    headers.insert("x-shoal-backup-key", key);
    Ok(headers)
}
