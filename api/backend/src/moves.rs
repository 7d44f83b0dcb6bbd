//! Replicas that move with their volumes, and volumes as streams.

use crate::error::Result;
use crate::stream::BoxStream;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_types::files::Directory;
use shoal_api_types::swarm::{DrainPlan, MoveRequest, MoveStatus};
use shoal_api_types::transfer::{Pass, Transfer, TransferAction, TransferReport};

/// A move is stored when a call returns, and continues without its client.
#[async_trait]
pub trait ReplicaMoves: Send + Sync {
    /// Returns the move in progress if it has the same target.
    async fn move_replica(&self, service: &str, request: MoveRequest) -> Result<MoveStatus>;
    /// `force` gives up a node that is down, after the target has taken over.
    async fn cancel_move(&self, service: &str, slot: u64, force: bool) -> Result<MoveStatus>;
    /// Moves all data on the node that a service needs, or none.
    async fn evacuate_node(&self, node: &str, force: bool) -> Result<Vec<MoveStatus>>;
    /// Moves the copy on `node`, with the services that use it and their other volumes.
    async fn move_volume(&self, name: &str, node: &str, target: &str, force: bool) -> Result<MoveStatus>;
    async fn cancel_volume_move(&self, name: &str, node: &str, force: bool) -> Result<MoveStatus>;
    /// Those in progress, and those of the last hour.
    async fn list_moves(&self) -> Result<Vec<MoveStatus>>;
    /// The replicas and jobs that can run only on the node, because it has their data.
    async fn bound_replicas(&self, node: &str) -> Result<Vec<String>>;
    /// Changes nothing.
    async fn plan_drain(&self, node: &str, move_volumes: bool, force: bool) -> Result<DrainPlan>;
}

/// The contents of this node's local volumes.
#[async_trait]
pub trait VolumeData: Send + Sync {
    /// `live` allows a volume that a running container can write to.
    async fn backup(&self, name: &str, live: bool) -> Result<BoxStream<Result<Bytes>>>;
    /// Creates or fills the volume, completely or not at all. `replace` allows one that has files.
    async fn restore(&self, name: &str, replace: bool, tar: BoxStream<Result<Bytes>>) -> Result<()>;
    async fn list_files(&self, name: &str, path: &str) -> Result<Directory>;
    /// The content of a regular file.
    async fn read_file(&self, name: &str, path: &str) -> Result<BoxStream<Result<Bytes>>>;
    async fn step(&self, transfer: Transfer, action: TransferAction) -> Result<TransferReport>;
    async fn send(&self, transfer: Transfer, pass: Pass) -> Result<BoxStream<Result<Bytes>>>;
    /// The data is durable when this returns.
    async fn receive(&self, transfer: Transfer, pass: Pass, tar: BoxStream<Result<Bytes>>) -> Result<()>;
}
