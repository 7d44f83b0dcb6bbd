//! BuildKit's protocol, as the stock `docker build`, buildx and Compose speak it: messages and gRPC services, generated from
//! `proto/`. Nothing here acts. Called by `node/builds/buildkit`.
//!
//! ```text
//! client ──/grpc────▶ daemon    Control, LLBBridge, Content
//! client ◀──/session─ daemon    FileSync, FileSend, Auth, Secrets, Ssh, Upload, Content, Health, PolicyVerifier
//! ```
//! Packages, services, methods and field numbers are the protocol's; names of fields are ours. Every field of a request, up to
//! BuildKit 0.33, is read or refused by `node/builds/buildkit`, or has a comment that says why it does not matter. Responses leave out
//! fields that are never set. Methods that are not declared return `Unimplemented`.

pub mod mode;

mod packages {
    include!(concat!(env!("OUT_DIR"), "/packages.rs"));
}

pub use packages::containerd::services::content::v1 as content;
pub use packages::fsutil::types as files;
pub use packages::google::rpc;
pub use packages::grpc::health::v1 as health;
pub use packages::moby::buildkit::secrets::v1 as secrets;
pub use packages::moby::buildkit::v1 as control;
pub use packages::moby::buildkit::v1::sourcepolicy::policysession as policy;
pub use packages::moby::buildkit::v1::{apicaps as capabilities, frontend, types as workers};
pub use packages::moby::filesync::v1 as filesync;
pub use packages::moby::sshforward::v1 as ssh;
pub use packages::moby::upload::v1 as upload;
pub use packages::pb as definition;

/// A whole message, in both directions.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Shoal's own option of the frontend: a deploy builds the image for this service, so it expires with the stack's revisions.
pub const SERVICE_OPTION: &str = "shoal.service";
