//! The settings of a daemon in a virtual machine on the user's computer.

use serde::Deserialize;
use shoal_api_types::users::canonical_host;
use std::path::PathBuf;

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Guest {
    windows_drives: String,
    pub shared_folders: Vec<PathBuf>,
    pub host_gateway_names: Vec<String>,
}

impl Guest {
    pub fn windows_drives(&self) -> Option<&str> {
        Some(self.windows_drives.as_str()).filter(|folder| !folder.is_empty())
    }

    pub fn check(&self) -> Result<(), String> {
        if let Some(folder) = self.windows_drives().filter(|folder| !folder.starts_with('/')) {
            return Err(format!(
                "invalid windows-drives {folder:?}: use an absolute path, such as /mnt"
            ));
        }
        if let Some(folder) = self.shared_folders.iter().find(|folder| folder.is_relative()) {
            return Err(format!("invalid shared folder {folder:?}: use an absolute path"));
        }
        match self
            .host_gateway_names
            .iter()
            .find(|name| canonical_host(name).is_none())
        {
            Some(name) => Err(format!("invalid host gateway name {name:?}: use a DNS name")),
            None => Ok(()),
        }
    }
}
