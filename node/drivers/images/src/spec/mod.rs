//! What images are called and described by: names, digests, platforms, and OCI's and Docker's documents. Text in, values out.

pub(crate) mod config;
pub(crate) mod documents;
pub(crate) mod manifest;
pub(crate) mod reference;

pub(crate) use shoal_node_core_image::{digest, platform};
