//! Images on one host: names, pull, push, load, save, commit, and transfer between nodes.
//!
//! It connects `drivers/store` (blobs, layers, snapshots) and `drivers/registry`, and re-exports the types of both that callers need.
//!
//! A listed image is complete: its blobs are on disk before its record, and the record before its name. The crate never mounts
//! anything and never decides what to pull or remove. Blocking work runs off the async threads.
//!
//! Called by `node/host/engine` and `node/builds/builder`.

mod assemble;
mod bridge;
mod clamp_times;
mod commit;
mod compose;
mod digest_locks;
mod distribution;
mod fixed;
mod history;
mod image;
mod image_gc;
mod image_store;
mod images;
mod import;
mod install;
mod known_blobs;
mod layer_transfer;
mod load;
mod login;
mod lookup;
mod manifests;
mod origin;
mod parent;
mod peers;
mod provenance;
mod pull;
mod push;
mod remove;
mod repository;
mod save;
mod sealed;
mod search;
mod snapshot;
mod tag;

pub use assemble::{Assembled, Assembly, Codec, LayerCompression, PlatformImage};
pub use commit::Child;
pub use compose::Composition;
pub use distribution::Distribution;
pub use fixed::Sent;
pub use history::Step;
pub use image::{Deleted, Image, InUse};
pub use image_gc::{DiskSpace, StoredImage};
pub use images::{Images, Origin};
pub use layer_transfer::IncomingLayer;
pub use manifests::{Attestation, Listed, ListedKind};
pub use origin::TagInfo;
pub use peers::{Ask, Brought, Encoding, Exchange, Meeting, Offer, Piece, Pieces, Pin, Transport};
pub use provenance::Provenance;
pub use repository::Repository;
pub use sealed::{Held, Sealed};
pub use shoal_api_types::auth::AuthConfig;
pub use shoal_api_types::image::ImageConfig;
pub use shoal_node_core_image::Reference;
pub use shoal_node_core_image::config::{ConfigFile, History, RootFs};
pub use shoal_node_core_image::digest::{Digest, Sha256, chain_id, chain_ids};
pub use shoal_node_core_image::documents::{Annotations, IN_TOTO, MediaTypes, PREDICATE_TYPE, Predicate};
pub use shoal_node_core_image::manifest::{Descriptor, Document, Index, Manifest, OCI_MANIFEST};
pub use shoal_node_core_image::platform::Platform;
pub use shoal_node_core_image::{Error, Result};
pub use shoal_node_drivers_registry::{FileRequest, Hit, Proxies, RegistryConfig, Remote};
pub use shoal_node_drivers_registry::{Progress, Sink};
pub use shoal_node_drivers_store::FaultHook;
pub use shoal_node_drivers_store::snapshots::Rootfs;
