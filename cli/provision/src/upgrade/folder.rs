//! The client's files: its lock on a cluster, and the hosts of an unfinished upgrade.

use super::options::Options;
use anyhow::{Context, Result, bail};
use sha2::{Digest, Sha256};
use shoal_cli_platform::{file, host_name};
use shoal_node_core_provision::upgrade::claim;
use std::fs::{File, TryLockError};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

/// This client's name in a claim. Only one process has it at a time, so a claim that it finds under that name is abandoned.
pub struct Holder {
    pub name: String,
    _lock: File,
}

impl Holder {
    pub fn lock(folder: &Path, cluster_id: &str) -> Result<Holder> {
        let path = folder.join(format!("{}.lock", file_name(cluster_id)));
        let failed = || format!("could not lock {}", path.display());
        file::create_private_directory(folder).with_context(failed)?;
        let mut lock = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .with_context(failed)?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => bail!(claim::taken_by("this computer")),
            locked => locked.with_context(failed)?,
        }
        let mut token = String::new();
        (&lock).take(16).read_to_string(&mut token).with_context(failed)?;
        if token.is_empty() {
            token = hex::encode(rand::random::<[u8; 8]>());
            lock.write_all(token.as_bytes()).with_context(failed)?;
        }
        Ok(Holder {
            name: format!("{} ({token})", host_name()),
            _lock: lock,
        })
    }
}

/// Lists the hosts while an upgrade is unfinished, because the context's own node may be the one that failed.
pub fn hosts_file(options: &Options<'_>) -> PathBuf {
    options.folder.join(format!(
        "{}.hosts",
        file_name(&options.context.target().to_string())
    ))
}

fn file_name(text: &str) -> String {
    hex::encode(&Sha256::digest(text)[..8])
}
