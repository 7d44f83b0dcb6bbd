//! The backup before an upgrade. It has all secrets, so by default no computer gets both it and its key.

use super::cluster::Cluster;
use super::options::Options;
use crate::host::Host;
use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};
use shoal_api_types::Timestamp;
use shoal_cli_platform::file;
use std::time::SystemTime;

/// Outside the data root, which a recovery may replace.
const HOST_FOLDER: &str = "/var/lib/shoal-upgrade-backups";

/// Takes the folder, the file's name and its SHA-256. Earlier backups expire after 90 days.
const STORE: &str = r#"
umask 077
mkdir -p "$1"
cd "$1"
trap 'rm -f "$2.new"' EXIT
cat >"$2.new"
sync "$2.new"
[ "$(sha256sum <"$2.new")" = "$3  -" ] || { echo "the copy differs from the backup" >&2; exit 1; }
mv "$2.new" "$2"
sync .
find . -maxdepth 1 -name '????-??-??T??????Z-????.backup' -mtime +90 -delete"#;

/// Saves and verifies a backup with a new key, and describes where both are. `hosts` get it, unless the user has named a folder.
pub async fn save(cluster: &Cluster<'_>, hosts: &[&Host], options: &Options<'_>) -> Result<String> {
    let key: shoal_raft_backup::Key = rand::random();
    let key_text = STANDARD.encode(key);
    let bytes = cluster.backup(&key_text).await?;
    shoal_raft_backup::decode(&bytes[..], &key).await?;
    let time: String = Timestamp::from(SystemTime::now())
        .to_string()
        .chars()
        .take(19)
        .collect();
    let name = format!("{}Z-{:04x}", time.replace(':', ""), rand::random::<u16>());
    let directory = options.backup_folder.join(&name);
    let failed = || format!("could not write to {}", directory.display());
    let key_path = directory.join("backup.key");
    file::create_private_directory(&directory).with_context(failed)?;
    file::replace(&key_path, format!("{key_text}\n").as_bytes()).with_context(failed)?;
    if options.is_backup_folder_named {
        file::replace(&directory.join("swarm.backup"), &bytes).with_context(failed)?;
        return Ok(format!("in {}, with its key", directory.display()));
    }

    let (name, sum) = (format!("{name}.backup"), hex::encode(Sha256::digest(&bytes)));
    let mut holders = Vec::new();
    for host in hosts {
        let stored = host.output(STORE, &[HOST_FOLDER, &name, &sum], &bytes).await;
        match stored.and_then(|output| output.checked()) {
            Ok(_) => holders.push(host.destination.to_string()),
            Err(error) => host.report(format_args!("could not store the backup: {error:#}")),
        }
    }
    ensure!(
        !holders.is_empty(),
        "no host could store it in {HOST_FOLDER}\nfix: free some space there, or keep it on this computer with --backup-dir"
    );
    let (holders, key_path) = (holders.join(", "), key_path.display());
    Ok(format!(
        "in {HOST_FOLDER}/{name} on {holders}; its key is {key_path} on this computer"
    ))
}
