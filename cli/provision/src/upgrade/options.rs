//! The command's arguments.

use crate::release::Release;
use anyhow::Result;
use shoal_api_client::Client;
use shoal_node_core_provision::Destination;
use std::path::PathBuf;
use std::time::Duration;

pub struct Options<'a> {
    /// Empty for all nodes of the cluster behind `context`.
    pub hosts: Vec<Destination>,
    pub context: &'a Client,
    pub release: Release,
    /// Whether the user chose the release with `--from`.
    pub is_release_named: bool,
    /// For the client's records.
    pub folder: PathBuf,
    /// For the backup's key.
    pub backup_folder: PathBuf,
    /// Whether the user chose it with `--backup-dir`. It then gets the backup too.
    pub is_backup_folder_named: bool,
    /// For a node to become healthy, and for the cluster to allow the next one.
    pub timeout: Duration,
    pub dry_run: bool,
    /// Fails unless the user agrees.
    pub confirm: &'a dyn Fn(&str) -> Result<()>,
}
