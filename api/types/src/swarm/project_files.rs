//! The project files of a stack, which Docker does not have.

use serde::{Deserialize, Serialize};

/// The response of `POST /shoal/project-files` and of `POST /shoal/project-files/replicate`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProjectFileCopies {
    /// The names of nodes that have the files.
    pub nodes: Vec<String>,
    pub warnings: Vec<String>,
}
