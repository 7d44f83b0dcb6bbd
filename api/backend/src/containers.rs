//! Containers.

use crate::error::Result;
use crate::listed::Listed;
use crate::stream::{Attached, BoxStream};
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_types::container::*;
use shoal_api_types::image::OciPlatform;
use shoal_api_types::{Filters, Timestamp};
use std::sync::Arc;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct CreateContainer {
    /// As given, with or without a leading slash; empty makes one up.
    pub name: String,
    pub platform: Option<OciPlatform>,
    pub request: CreateRequest,
    /// The container of a cluster's task, which comes with its addresses on networks. No client can ask for it.
    pub of_task: bool,
    /// The task runs at most once, so its container starts only with a lease.
    pub needs_lease: bool,
    /// The image of a task, whatever the name in `request` means on this node.
    pub image_id: Option<String>,
    /// Read-only `Binds` leave the mounts below them writable, as clients before API 1.44 expect.
    pub read_only_non_recursive: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListContainers {
    pub all: bool,
    /// 0 is no limit; a positive one implies `all`.
    pub limit: usize,
    pub size: bool,
    pub filters: Filters,
}

/// Timeouts in seconds; None is the container's own, -1 waits for ever.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StopContainer {
    pub signal: Option<String>,
    pub timeout: Option<i64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RemoveContainer {
    /// Anonymous volumes too.
    pub volumes: bool,
    pub force: bool,
    pub link: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum WaitCondition {
    #[default]
    NotRunning,
    NextExit,
    Removed,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Logs {
    pub stdout: bool,
    pub stderr: bool,
    pub follow: bool,
    pub timestamps: bool,
    pub details: bool,
    /// The details hide the values of environment variables.
    pub hide_env: bool,
    /// None is all.
    pub tail: Option<u64>,
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    /// Lines that lie next to each other may share a frame: the client only copies what is in frames to its own output.
    pub joined: bool,
}

/// A log. `frames` yields bytes as the client is to get them: raw with a terminal, else in Docker's 8-byte frames.
pub struct LogStream {
    pub tty: bool,
    pub frames: BoxStream<Result<Bytes>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attach {
    /// Replay the log first.
    pub logs: bool,
    /// Then follow.
    pub stream: bool,
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    pub detach_keys: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TerminalSize {
    pub height: u16,
    pub width: u16,
}

/// Where `PUT /archive` unpacks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PutArchive {
    pub path: String,
    pub no_overwrite_dir_non_dir: bool,
    pub copy_uid_gid: bool,
}

/// An image from a container.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct CommitContainer {
    pub container: String,
    /// Empty for no name.
    pub repo: String,
    pub tag: String,
    pub comment: String,
    pub author: String,
    /// Nothing runs in it meanwhile.
    pub pause: bool,
    /// Dockerfile instructions.
    pub changes: Vec<String>,
    /// Instead of the container's own; what it leaves out still comes from there.
    pub config: Option<Config>,
}

/// Everything about containers but exec. `id` is an id, an unambiguous prefix of one, or a name.
/// An object's id and name, and the labels that name its stack or Compose project.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identified {
    pub id: String,
    pub name: String,
    pub labels: shoal_api_types::Dict<String>,
}

#[async_trait]
pub trait Containers: Send + Sync + 'static {
    /// Whether `id` means a container of this engine, or several. Never blocks.
    fn contains(&self, id: &str) -> bool;
    /// The names of a container of this engine. Never blocks.
    fn identify(&self, _id: &str) -> Option<Identified> {
        None
    }
    /// Whether the host has cgroup v1, where old API versions have other defaults.
    fn uses_cgroup_v1(&self) -> bool {
        false
    }
    async fn create(&self, request: CreateContainer) -> Result<CreateResponse>;
    async fn list(&self, options: ListContainers) -> Result<Vec<Arc<Listed>>>;
    async fn inspect(&self, id: &str, size: bool) -> Result<ContainerInspect>;
    /// Not modified when it runs already.
    async fn start(&self, id: &str) -> Result<()>;
    /// Not modified when it does not run.
    async fn stop(&self, id: &str, options: StopContainer) -> Result<()>;
    async fn restart(&self, id: &str, options: StopContainer) -> Result<()>;
    /// `signal` is a name with or without `SIG`, or a number; empty is KILL.
    async fn kill(&self, id: &str, signal: &str) -> Result<()>;
    async fn pause(&self, id: &str) -> Result<()>;
    async fn unpause(&self, id: &str) -> Result<()>;
    async fn rename(&self, id: &str, name: &str) -> Result<()>;
    async fn remove(&self, id: &str, options: RemoveContainer) -> Result<()>;
    /// Resolves `id` and registers for the condition before it returns; the stream yields the one answer. (The header of
    /// the reply goes out between the two: `docker run` waits before it starts.)
    async fn wait(&self, id: &str, condition: WaitCondition) -> Result<BoxStream<Result<WaitResponse>>>;
    async fn logs(&self, id: &str, options: Logs) -> Result<LogStream>;
    async fn attach(&self, id: &str, options: Attach) -> Result<Attached>;
    async fn resize(&self, id: &str, size: TerminalSize) -> Result<()>;
    async fn top(&self, id: &str, ps_args: &str) -> Result<TopResponse>;
    async fn prune(&self, filters: Filters) -> Result<PruneReport>;
    /// Replaces the container by one of the image that its image name means now. It continues if the future is dropped.
    async fn recreate(&self, _id: &str) -> Result<CreateResponse> {
        Err(crate::Error::not_implemented("recreating a container"))
    }
    /// Sees the same files as `archive_get`.
    async fn list_files(&self, _id: &str, _path: &str) -> Result<shoal_api_types::files::Directory> {
        Err(crate::Error::not_implemented("listing files"))
    }
    /// The content of a regular file.
    async fn read_file(&self, _id: &str, _path: &str) -> Result<BoxStream<Result<Bytes>>> {
        Err(crate::Error::not_implemented("reading a file"))
    }

    async fn update(&self, id: &str, config: UpdateConfig) -> Result<UpdateResponse>;
    async fn changes(&self, id: &str) -> Result<Vec<FilesystemChange>>;
    /// The new image's id.
    async fn commit(&self, request: CommitContainer) -> Result<String>;
    /// A tar of the whole file system.
    async fn export(&self, id: &str) -> Result<BoxStream<Result<Bytes>>>;
    async fn archive_stat(&self, id: &str, path: &str) -> Result<PathStat>;
    /// A tar of `path`.
    async fn archive_get(&self, id: &str, path: &str) -> Result<(PathStat, BoxStream<Result<Bytes>>)>;
    async fn archive_put(&self, id: &str, options: PutArchive, tar: BoxStream<Result<Bytes>>) -> Result<()>;
    /// A tar of the volume at `mount`, or for `/` of the container's own layer, with whiteouts. The container does not run.
    async fn export_data(&self, id: &str, mount: &str) -> Result<BoxStream<Result<Bytes>>>;
    /// Puts such a tar into a container that has never run, durably. A volume is emptied first.
    async fn import_data(&self, id: &str, mount: &str, tar: BoxStream<Result<Bytes>>) -> Result<()>;
    /// One sample a second, or one when `stream` is off; `one_shot` does not wait for a second reading.
    async fn stats(&self, id: &str, stream: bool, one_shot: bool) -> Result<BoxStream<Result<Stats>>>;
}
