//! Which stored fields, writes and messages a node's build knows.

use crate::node::{NodeDescription, Role};
use serde::{Deserialize, Serialize};

/// A node's level is an entry of this type among its plugins. Managers of every build keep that list, while they drop a
/// field that they do not know.
pub const PLUGIN_TYPE: &str = "FeatureLevel";

/// Rises with each release that stores or sends something which earlier builds would drop or stop at. A build that reports
/// no level has level 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    pub const V1: FeatureLevel = FeatureLevel(1);
    pub const V2: FeatureLevel = FeatureLevel(2);
    pub const V3: FeatureLevel = FeatureLevel(3);
    pub const V4: FeatureLevel = FeatureLevel(4);
    pub const V5: FeatureLevel = FeatureLevel(5);
    pub const V6: FeatureLevel = FeatureLevel(6);
    pub const V7: FeatureLevel = FeatureLevel(7);
    pub const V8: FeatureLevel = FeatureLevel(8);
    /// The level of this build.
    pub const CURRENT: FeatureLevel = FeatureLevel::V8;
}

/// The levels that a cluster has made use of. They only rise, and a build below them is not admitted.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RequiredLevels {
    pub managers: FeatureLevel,
    pub nodes: FeatureLevel,
}

impl RequiredLevels {
    pub fn of(self, role: Role) -> FeatureLevel {
        match role {
            Role::Manager => self.managers.max(self.nodes),
            Role::Worker => self.nodes,
        }
    }
}

impl NodeDescription {
    pub fn feature_level(&self) -> FeatureLevel {
        let entry = self.plugins.iter().rfind(|(kind, _)| kind == PLUGIN_TYPE);
        FeatureLevel(entry.and_then(|(_, level)| level.parse().ok()).unwrap_or(0))
    }

    pub fn set_feature_level(&mut self, level: FeatureLevel) {
        self.plugins.retain(|(kind, _)| kind != PLUGIN_TYPE);
        self.plugins.push((PLUGIN_TYPE.to_owned(), level.0.to_string()));
    }
}
