//! What is written down of a layer, as JSON, and the version of all that is.

use serde::{Deserialize, Serialize};
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Digest, Error, Result};

use crate::mount::Mount;

/// Raised when an older version could not read what this one writes.
pub const FORMAT: u32 = 1;

/// One unpacked layer. As `layer.json` it says that all of it is on the disk; as `unsettled.json` before, that it is whole in
/// memory, for as long as the file system stays mounted where it was made.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LayerRecord {
    pub format: u32,
    pub chain: Digest,
    pub diff_id: Digest,
    pub parent: Option<Digest>,
    /// What it was unpacked from. Another image may have the same layer packed differently.
    pub blob: Descriptor,
    /// Bytes of its files.
    pub size: u64,
    /// It hides all layers below it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub covers: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_in: Option<Mount>,
}

/// Refuses what a newer version wrote, so that it is left as it is.
pub fn check(format: u32, what: &str) -> Result<()> {
    match format {
        FORMAT => Ok(()),
        other => Err(Error::Corrupt(format!(
            "{what} has format {other}, this version supports {FORMAT}"
        ))),
    }
}
