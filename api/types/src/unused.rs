//! `GET /shoal/unused/…`: the images, volumes or networks that no container and no service needs.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UnusedList {
    pub items: Vec<UnusedItem>,
    /// Names of the nodes that did not respond.
    pub missing: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UnusedItem {
    /// Empty unless the request selects nodes.
    pub node: String,
    /// For a volume, its name.
    #[serde(rename = "ID")]
    pub id: String,
}
