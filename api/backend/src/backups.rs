//! Scheduled backups, on the leader or a single host.

use crate::error::Result;
use crate::stream::BoxStream;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_types::backup::{
    AddTarget, CheckBackups, DataList, KeptCopy, RecoverRequest, Recovered, RemoveKept, RestoreBackup,
    RestoreData, RunBackups, Secret, SnapshotSummary, SourceStatus, TargetSummary, UpdateTarget,
};
use shoal_api_types::message::JsonMessage;

/// The work behind a stream of progress continues when the stream is dropped. Its last message is an error, or has no id.
#[async_trait]
pub trait Backups: Send + Sync + 'static {
    async fn targets(&self) -> Result<Vec<TargetSummary>>;
    /// Verifies the address, the credentials and the key first.
    async fn add_target(&self, request: AddTarget) -> Result<TargetSummary>;
    async fn update_target(&self, name: &str, request: UpdateTarget) -> Result<()>;
    /// Deletes no backup. `force` allows a target that labels still name.
    async fn remove_target(&self, name: &str, force: bool) -> Result<()>;
    async fn target_key(&self, name: &str) -> Result<Secret>;
    /// Without a name, all targets. Returns the names.
    async fn set_paused(&self, target: Option<&str>, paused: bool) -> Result<Vec<String>>;

    /// The data that `name` means, or all. Without `reads_targets`, each series has only its last snapshot.
    async fn data(&self, name: &str, reads_targets: bool) -> Result<DataList>;
    /// Keeps the services with these names stopped until the stream is dropped.
    async fn suspend(&self, services: Vec<String>) -> Result<BoxStream<Result<JsonMessage>>>;

    async fn sources(&self) -> Result<Vec<SourceStatus>>;
    /// Lets a restricted worker back up the containers that `name` means, or else ends the holds on its history. Returns the
    /// sources' names.
    async fn approve(&self, name: &str) -> Result<Vec<String>>;
    /// The complete snapshots, oldest first.
    async fn snapshots(&self, name: &str) -> Result<Vec<SnapshotSummary>>;
    async fn run(&self, request: RunBackups) -> Result<BoxStream<Result<JsonMessage>>>;
    async fn restore(&self, request: RestoreBackup) -> Result<BoxStream<Result<JsonMessage>>>;
    /// Makes a version live and keeps what it replaces, or copies it beside the live data.
    async fn restore_data(&self, request: RestoreData) -> Result<BoxStream<Result<JsonMessage>>>;
    /// A version's dump, one of its files, or a directory as a tar archive.
    async fn content(&self, request: RestoreData) -> Result<BoxStream<Result<Bytes>>>;
    async fn remove_kept(&self, request: RemoveKept) -> Result<Vec<KeptCopy>>;
    /// Restores the state, the images and the catalog on an empty host. May be repeated after an interruption.
    async fn recover(&self, request: RecoverRequest) -> Result<Recovered>;
    async fn repair(&self, name: &str) -> Result<BoxStream<Result<JsonMessage>>>;
    /// Deletes all snapshots of sources that are no longer backed up.
    async fn delete(&self, name: &str) -> Result<BoxStream<Result<JsonMessage>>>;
    async fn check(&self, request: CheckBackups) -> Result<BoxStream<Result<JsonMessage>>>;
    /// The saved output of a dump command. An empty `snapshot` means the last good one.
    async fn dump(&self, name: &str, snapshot: &str) -> Result<BoxStream<Result<Bytes>>>;
}
