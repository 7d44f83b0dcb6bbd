//! Images on one host: a content-addressed store that survives power cuts, the client for registries, and the images.
//!
//! ```text
//! images    names, pull, push, load, save, commit, exchange with other nodes
//!   ├─> registry   endpoints, tokens, proxies, uploads
//!   └─> store      blobs, unpacked layers, snapshots, what keeps them, and their collection
//!         └─> spec     names, digests, platforms, manifests, configurations
//! ```
//! Imports go down only: `store` knows no image, and neither it nor `registry` the other.
//!
//! What is listed is whole: blobs are on disk before an image's record, the record before its name; layers come there
//! later, and are unpacked again from their blobs if the power goes before. Starting is recovering. The crate never mounts
//! anything, never decides what to pull or when to remove, and never resolves a path inside a layer other than by descriptor.
//! Blocking work runs off the async threads.
//!
//! Called by `node/engine` and `node/builder`.

mod bridge;
mod error;
mod images;
#[cfg(test)]
mod mutated;
mod progress;
mod registry;
#[cfg(test)]
mod rooms;
mod spec;
mod store;

pub use error::{Error, Result};
pub use images::assemble::{Assembled, Assembly, Codec, LayerCompression, PlatformImage};
pub use images::commit::Child;
pub use images::compose::Composition;
pub use images::distribution::Distribution;
pub use images::history::Step;
pub use images::image::{Deleted, Image, InUse};
pub use images::image_gc::{DiskSpace, StoredImage};
pub use images::layer_transfer::IncomingLayer;
pub use images::manifests::{Attestation, Listed, ListedKind};
pub use images::origin::TagInfo;
pub use images::peers::{Ask, Brought, Exchange, Meeting, Offer, Piece, Pieces, Pin, Transport};
pub use images::repository::Repository;
pub use images::sealed::{Held, Sealed};
pub use images::{Images, Origin};
pub use progress::{Progress, Sink};
pub use registry::{FileRequest, Hit, Proxies, ProxyKind, RegistryConfig, Remote};
pub use shoal_api_types::auth::AuthConfig;
pub use shoal_api_types::image::ImageConfig;
pub use spec::config::{ConfigFile, History, RootFs};
pub use spec::digest::{Digest, chain_id, chain_ids};
pub use spec::documents::{Annotations, IN_TOTO, MediaTypes, PREDICATE_TYPE, Predicate};
pub use spec::manifest::{Descriptor, Document, Index, Manifest, OCI_MANIFEST};
pub use spec::platform::Platform;
pub use spec::reference::Reference;
pub use store::FaultHook;
pub use store::snapshots::Rootfs;
