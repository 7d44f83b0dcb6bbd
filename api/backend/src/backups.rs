//! Scheduled backups, on the leader or a single host.

use crate::error::Result;
use crate::stream::BoxStream;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_types::backup::{
    AddTarget, CheckBackups, RecoverRequest, Recovered, RestoreBackup, RunBackups, SnapshotSummary,
    SourceStatus, TargetSummary, UpdateTarget,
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
    /// Without a name, all targets. Returns the names.
    async fn set_paused(&self, target: Option<&str>, paused: bool) -> Result<Vec<String>>;

    async fn sources(&self) -> Result<Vec<SourceStatus>>;
    /// Lets a restricted worker back up the containers that `name` means. Returns their sources' names.
    async fn approve(&self, name: &str) -> Result<Vec<String>>;
    /// The complete snapshots, oldest first.
    async fn snapshots(&self, name: &str) -> Result<Vec<SnapshotSummary>>;
    async fn run(&self, request: RunBackups) -> Result<BoxStream<Result<JsonMessage>>>;
    async fn restore(&self, request: RestoreBackup) -> Result<BoxStream<Result<JsonMessage>>>;
    /// Restores the state, the images and the catalog on an empty host. May be repeated after an interruption.
    async fn recover(&self, request: RecoverRequest) -> Result<Recovered>;
    async fn check(&self, request: CheckBackups) -> Result<BoxStream<Result<JsonMessage>>>;
    /// The saved output of a dump command. An empty `snapshot` means the last good one.
    async fn dump(&self, name: &str, snapshot: &str) -> Result<BoxStream<Result<Bytes>>>;
}
