//! What is written down of images and their names, as JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use shoal_node_core_image::Digest;
use shoal_node_core_image::manifest::Descriptor;

/// One image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ImageRecord {
    pub format: u32,
    pub id: Digest,
    /// The first that it came with. An index may lead to it through another one.
    pub manifest: Descriptor,
    /// Chain ids, bottom first.
    pub layers: Vec<Digest>,
    /// What each of them was unpacked from, and is again after a power cut that came before it was on the disk. Older
    /// versions did not write it: theirs were.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub packed: Vec<Descriptor>,
    /// The image that it was committed on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<Digest>,
    /// RFC 3339.
    pub added: String,
    /// This node's builder made it. Releases before 0.3.0 did not record that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub built: bool,
}

impl ImageRecord {
    /// The blobs that are its own; those of its layers the layers keep.
    pub fn blobs(&self) -> [Digest; 2] {
        [self.id.clone(), self.manifest.digest.clone()]
    }
}

/// All names.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct References {
    pub format: u32,
    /// By full name with tag.
    pub tags: BTreeMap<String, Tagged>,
    /// By full name with digest, which is an index's or a manifest's: the image that is meant unless another
    /// platform's is asked for.
    pub digests: BTreeMap<String, Digest>,
    /// The keys of `digests` that no pull or push has confirmed. An archive can claim any name.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unconfirmed: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Tagged {
    /// The image that is meant unless another platform's is asked for.
    pub id: Digest,
    /// What the name stands for if that is an index. It is the tag's, not the image's: two tags may have come to
    /// the same image through different indexes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<Descriptor>,
    /// RFC 3339. When a hand gave the name, on whichever node.
    pub at: String,
    /// The name came with a copy from another node of the cluster: it may follow that node's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copied: bool,
    /// `None` in what earlier builds wrote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
}

/// How a tag got here.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Origin {
    /// A user built, loaded, imported, committed or tagged the image.
    #[default]
    Built,
    /// The same, and then pushed the tag.
    Pushed,
    /// From a registry or another node.
    Pulled,
}
