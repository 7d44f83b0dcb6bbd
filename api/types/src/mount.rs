//! Mounts as asked for (`HostConfig.Mounts`, service specs) and as they are (`Mounts` in inspect and list).

use crate::go::{Dict, Empty, OmitEmpty, Slice, empty};
use serde::{Deserialize, Serialize};

/// The `Type` of a mount. Every string decodes and encodes unchanged, so that validation can name an unknown one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub enum MountType {
    #[default]
    Unset,
    Bind,
    Volume,
    Tmpfs,
    Image,
    Other(String),
}

impl MountType {
    pub fn as_str(&self) -> &str {
        match self {
            Self::Unset => "",
            Self::Bind => "bind",
            Self::Volume => "volume",
            Self::Tmpfs => "tmpfs",
            Self::Image => "image",
            Self::Other(name) => name,
        }
    }
}

impl<T: AsRef<str>> From<T> for MountType {
    fn from(name: T) -> Self {
        let known = [Self::Unset, Self::Bind, Self::Volume, Self::Tmpfs, Self::Image];
        let found = known.into_iter().find(|kind| kind.as_str() == name.as_ref());
        found.unwrap_or_else(|| Self::Other(name.as_ref().to_owned()))
    }
}

impl Serialize for MountType {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl OmitEmpty for MountType {
    fn omit(&self) -> bool {
        *self == Self::Unset
    }
}

/// A mount as asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Mount {
    #[serde(rename = "Type", skip_serializing_if = "empty")]
    pub kind: MountType,
    #[serde(skip_serializing_if = "empty")]
    pub source: String,
    #[serde(skip_serializing_if = "empty")]
    pub target: String,
    #[serde(skip_serializing_if = "empty")]
    pub read_only: bool,
    #[serde(skip_serializing_if = "empty")]
    pub consistency: String,
    #[serde(skip_serializing_if = "empty")]
    pub bind_options: Option<BindOptions>,
    #[serde(skip_serializing_if = "empty")]
    pub volume_options: Option<VolumeOptions>,
    #[serde(skip_serializing_if = "empty")]
    pub image_options: Option<ImageOptions>,
    #[serde(skip_serializing_if = "empty")]
    pub tmpfs_options: Option<TmpfsOptions>,
    #[serde(skip_serializing_if = "empty")]
    pub cluster_options: Option<Empty>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BindOptions {
    /// `private`, `rprivate`, `shared`, `rshared`, `slave` or `rslave`; empty is `rprivate`.
    #[serde(skip_serializing_if = "empty")]
    pub propagation: String,
    #[serde(skip_serializing_if = "empty")]
    pub non_recursive: bool,
    #[serde(skip_serializing_if = "empty")]
    pub create_mountpoint: bool,
    #[serde(skip_serializing_if = "empty")]
    pub read_only_non_recursive: bool,
    #[serde(skip_serializing_if = "empty")]
    pub read_only_force_recursive: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeOptions {
    #[serde(skip_serializing_if = "empty")]
    pub no_copy: bool,
    #[serde(skip_serializing_if = "empty")]
    pub labels: Dict<String>,
    #[serde(skip_serializing_if = "empty")]
    pub subpath: String,
    #[serde(skip_serializing_if = "empty")]
    pub driver_config: Option<Driver>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageOptions {
    #[serde(skip_serializing_if = "empty")]
    pub subpath: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TmpfsOptions {
    #[serde(skip_serializing_if = "empty")]
    pub size_bytes: i64,
    /// Permission bits.
    #[serde(skip_serializing_if = "empty")]
    pub mode: u32,
    #[serde(skip_serializing_if = "empty")]
    pub options: Slice<Vec<String>>,
}

/// A named driver with its options (volume driver of a mount, log driver of a service).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Driver {
    #[serde(skip_serializing_if = "empty")]
    pub name: String,
    #[serde(skip_serializing_if = "empty")]
    pub options: Dict<String>,
}

/// A mount as it is in a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MountPoint {
    #[serde(rename = "Type", skip_serializing_if = "empty")]
    pub kind: MountType,
    /// The volume's name.
    #[serde(skip_serializing_if = "empty")]
    pub name: String,
    pub source: String,
    pub destination: String,
    #[serde(skip_serializing_if = "empty")]
    pub driver: String,
    /// Comma-separated options as given with `-v`.
    pub mode: String,
    #[serde(rename = "RW")]
    pub rw: bool,
    pub propagation: String,
}
