//! Builds images from Dockerfiles: sources, cache, steps, exports, and the text of the classic `POST /build`.
//!
//! ```text
//! POST /build ──┐                                             ┌─ Client    files, secrets, logins of the caller
//! /grpc ────────┴─> Job ──> solve ──> Solved ──> export       ├─ Progress  events while it runs
//!                             │                               └─ Runner    one process over a root file system
//!                             └─ steps ──> sealed layers, held by the build cache
//! ```
//! Both entry points run the same solver:
//!
//! ```text
//! prepare   Dockerfile, .dockerignore and base images → steps (core/build decides)
//! solve     steps side by side: key → cache, or run → layer
//! steps/    one step: RUN, COPY, WORKDIR        files/    what steps read      flights   one step of several builds
//! cache     keys and layers that were made      space     pruning              export    image, files, archives
//! sources/  downloads and git checkouts, kept between builds
//! cache/    the same on other nodes (`Peers`), in registries and in directories of the client
//! ```
//! A finished step is a layer of the store and its key is durable, so a build after a crash goes on from there. It reaches
//! the outside only through the traits above.
//!
//! It never parses a Dockerfile (`core/build` does), never makes namespaces (the engine does), never resolves a path of a
//! client other than by descriptor, and never writes a secret anywhere. Called by `node/daemon`.

mod bases;
mod builder;
mod cache;
mod cache_mounts;
mod classic;
mod client;
mod clock;
mod contexts;
mod definition;
mod emulation;
mod error;
mod export;
mod failed_steps;
mod files;
mod flights;
mod job;
mod metrics;
mod oci_layout;
mod prepare;
mod progress;
mod runner;
mod snapshot;
mod solve;
mod solved;
mod sources;
mod space;
mod ssh_agent;
mod steps;
mod subrequests;
mod transcript;
mod vertices;

pub use builder::{Builder, Config, Space};
pub use cache::peers::{Peers, StepOffer};
pub use classic::{Builds, Sessions};
pub use client::{BlobStore, Client, Connection, Secret, Tree, Wanted};
pub use emulation::emulated_platforms;
pub use error::{Error, Kind, Location, Result};
pub use export::{
    Annotation, AnnotationLevel, Destination, Directory, ExportResult, FileOptions, Image, ImageOptions,
    Output,
};
pub use files::{FreeSpace, unpack_context};
pub use job::{CacheExport, CacheImport, CacheTarget, Context, Job};
pub use progress::{Event, Log, Progress, Status, Stream, Vertex, Warning};
pub use runner::Runner;
pub use solved::{Built, Material, Origin, Solved};
pub use subrequests::Subrequest;

/// Runs what may wait for the disk or the kernel away from the asynchronous threads.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    match shoal_node_spawn::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => Err(Error::io("finish a blocking task", error)),
    }
}

/// Turns a panic into an error. Otherwise the client would see its build end without a reason, or never end.
fn catch_panic<T>(work: impl Future<Output = Result<T>>) -> impl Future<Output = Result<T>> {
    use futures_util::FutureExt;
    // Boxed at once: a build's future is large, and each copy of it costs stack.
    let caught = std::panic::AssertUnwindSafe(Box::pin(work)).catch_unwind();
    caught.map(|caught| {
        caught.unwrap_or_else(|_| {
            Err(Error::system(
                "internal error in the builder: see the daemon's log",
            ))
        })
    })
}
