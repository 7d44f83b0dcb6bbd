//! A layer that travels as its differences from one that both nodes have. `core/delta` has the format and chooses the base.

mod bases;
mod receive;
mod send;

pub(super) use bases::{Base, Bases};
pub(super) use receive::{apply, request, take_compressed};

use std::fs::File;

use rustix::fs::{Advice, fadvise};
use shoal_node_core_image::{Digest, Error, Result};
use shoal_node_drivers_store::Store;

/// The open file outlasts a collection of the blob.
fn open_blob(store: &Store, digest: &Digest) -> Result<File> {
    let missing = |error| Error::NotFound(format!("blob {digest} is not on this node: {error}"));
    let file = store.open_blob(digest).map_err(missing)?;
    // Only a hint: these pages should leave memory before those of containers.
    let _ = fadvise(&file, 0, None, Advice::NoReuse);
    Ok(file)
}
