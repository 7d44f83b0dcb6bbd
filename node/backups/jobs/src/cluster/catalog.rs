//! The format of the cluster repository. Later releases must keep reading it.

use crate::error::{Result, failed};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use shoal_api_types::backup::{CLUSTER_REPOSITORY, Policy, Repository, Source, StoredSnapshot};
use shoal_node_drivers_restic::Session;

pub(super) const CATALOG_FILE: &str = "catalog.json";
pub(super) const SWARM_FILE: &str = "swarm.backup";
pub(super) const IMAGE_FILE: &str = "image.tar";
pub(super) const STATE_HOST: &str = CLUSTER_REPOSITORY;
pub(super) const IMAGE_HOST: &str = "image";

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Catalog {
    pub target: String,
    /// Set for a default target. A single host has no other record of it.
    pub default: Option<Policy>,
    pub append_only: bool,
    /// The names of the other targets, which a single host does not recover.
    pub other_targets: Vec<String>,
    pub has_swarm: bool,
    pub sources: Vec<Source>,
    /// Also those that could not be saved.
    pub images: Vec<ImageUse>,
}

/// An image that is in no registry, and one of its users.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct ImageUse {
    pub id: String,
    /// Empty for project files.
    pub name: String,
    /// A service, or the source of plain containers.
    pub user: String,
    /// Only a rollback needs it.
    pub is_previous: bool,
}

impl Catalog {
    pub async fn read(session: &Session, state: &StoredSnapshot) -> Result<Self> {
        serde_json::from_slice(&session.read(&state.id, CATALOG_FILE).await?)
            .map_err(failed("parse the catalog"))
    }
}

impl ImageUse {
    pub fn tag(&self) -> String {
        format!("image={}", self.id)
    }

    pub fn snapshot<'a>(&self, all: &'a [StoredSnapshot]) -> Option<&'a StoredSnapshot> {
        let tag = self.tag();
        all.iter().rfind(|snapshot| {
            snapshot.complete && snapshot.host == IMAGE_HOST && snapshot.tags.contains(&tag)
        })
    }

    pub fn describe(&self) -> String {
        match self.name.as_str() {
            "" => format!("project files of {}", self.user),
            name => format!("image {name} of {}", self.user),
        }
    }
}

pub(super) fn is_state(snapshot: &&StoredSnapshot) -> bool {
    snapshot.complete && snapshot.host == STATE_HOST
}

/// The key of `SWARM_FILE` is the repository's password, in base64 instead of hexadecimal.
pub(super) fn swarm_key(repository: &Repository) -> Result<String> {
    let bytes = hex::decode(&repository.password.0).map_err(failed("derive the state's key"))?;
    Ok(STANDARD.encode(bytes))
}
