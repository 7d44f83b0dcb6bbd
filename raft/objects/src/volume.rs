//! Named volumes as a node says that it has them: a number for each, like its images.

use crate::image::hash;
use crate::node::Node;

/// More are not told of.
pub const HELD_VOLUMES_MAX: usize = 256;

/// Where a volume's files are.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum VolumeStorage {
    /// With a plugin or on a mounted device, such as an NFS export. Other nodes may reach the same files.
    External,
    /// In the node's data root.
    Local,
}

impl VolumeStorage {
    /// By the volume's driver and the names of its options.
    pub fn of<'a>(driver: &str, mut options: impl Iterator<Item = &'a String>) -> Self {
        match driver {
            "" | "local" if !options.any(|option| option == "device") => Self::Local,
            _ => Self::External,
        }
    }
}

/// What stands for a volume in [`NodeDescription::images`](crate::NodeDescription::images). Volumes share that list because
/// managers of every build store it. No image's name has a space.
pub fn held_volume(name: &str, storage: VolumeStorage) -> u64 {
    let prefix = match storage {
        VolumeStorage::External => "external volume ",
        VolumeStorage::Local => "local volume ",
    };
    hash(prefix.bytes().chain(name.bytes()))
}

impl Node {
    /// As far as the node says.
    pub fn holds_volume(&self, name: &str, storage: VolumeStorage) -> bool {
        self.description
            .images
            .binary_search(&held_volume(name, storage))
            .is_ok()
    }
}
