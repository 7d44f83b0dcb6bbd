//! The image of one version of a service: the result of resolving its name, stored beside the spec.

use crate::id::NodeId;
use crate::meta::Time;
use crate::service::{Service, ServiceSpec};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// How far the name of a version's image is resolved. A version has none of this if its spec gives a digest or a full id, or
/// if it was deployed while a manager could not store it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceImage {
    /// The leader is resolving the name. The service's tasks stay as they are until it has.
    Pending,
    /// No node and no registry has the image, for this reason. Tasks are rejected with it, and the leader tries again.
    Missing(String),
    /// Final for the version.
    Resolved(ResolvedImage),
}

/// A node runs the entry of `platforms` that fits it, or else what `digest` has for its platform.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ResolvedImage {
    /// Of the manifest or index in the registry; empty if the image is in none.
    pub digest: String,
    pub platforms: Vec<PlatformImage>,
    /// When `digest` was the registry's current one, by the leader's wall clock.
    pub digest_at: Time,
    /// Why the registry gave no digest; empty if it gave one or was not queried.
    pub registry_error: String,
    /// Taken from the running tasks of a version that an earlier build deployed. Those tasks count as having it.
    pub adopted: bool,
}

/// One platform's image, as a node reported it.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct PlatformImage {
    pub id: String,
    /// As in OCI; empty if the image names none.
    pub os: String,
    pub architecture: String,
    pub variant: String,
    pub origin: TagOrigin,
    /// When the tag was set, by the wall clock.
    pub tagged_at: Time,
    /// Set by the manager that receives the report.
    pub node: NodeId,
    pub node_name: String,
}

/// How a node got a tag.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TagOrigin {
    /// A user built, loaded, imported, committed or tagged the image there, and has not pushed it.
    Built,
    /// The same, and then pushed it.
    Pushed,
    /// It was pulled, or fetched for a task.
    #[default]
    Cached,
}

/// A node's response to a query for a name.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ImageReport {
    /// One for each platform that the node has under the name.
    pub images: Vec<PlatformImage>,
    /// The digests that they have in the name's repository. In response to a registry query: the current digest.
    pub digests: Vec<String>,
    /// Why a registry query failed, or why the trust policy refuses the image.
    pub error: String,
    /// Why a trust policy in the mode `warn` would refuse the image.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub warning: String,
    /// Other nodes cannot copy images from this node.
    pub private: bool,
    /// About how many bytes a copy of the image takes; 0 if unknown.
    pub bytes: u64,
    /// The bytes that the node has for spare copies. Earlier builds report none.
    pub room: Option<u64>,
    /// The node's wall clock.
    pub now: Time,
}

impl ServiceImage {
    pub fn resolved(&self) -> Option<&ResolvedImage> {
        match self {
            ServiceImage::Resolved(image) => Some(image),
            ServiceImage::Pending | ServiceImage::Missing(_) => None,
        }
    }

    /// Whether both stand for the same content, or are both unresolved.
    pub fn same_content(&self, other: &ServiceImage) -> bool {
        match (self.resolved(), other.resolved()) {
            (Some(one), Some(other)) => one.digest == other.digest && one.own_ids().eq(other.own_ids()),
            (one, other) => one.is_none() && other.is_none(),
        }
    }
}

impl ResolvedImage {
    /// Whether `image` is only a node's copy of what `digest` stands for.
    pub fn is_from_registry(&self, image: &PlatformImage) -> bool {
        image.origin != TagOrigin::Built && !self.digest.is_empty() && self.registry_error.is_empty()
    }

    /// The ids that `digest` does not imply.
    fn own_ids(&self) -> impl Iterator<Item = &str> {
        let own = self
            .platforms
            .iter()
            .filter(|image| !self.is_from_registry(image));
        own.map(|image| image.id.as_str())
    }

    /// A reference to this content under `name` that no later change of the tag affects. None if the platforms have own builds.
    pub fn exact_reference(&self, name: &str) -> Option<String> {
        match (self.own_ids().next(), &self.platforms[..]) {
            (None, _) if !self.digest.is_empty() => Some(format!("{name}@{}", self.digest)),
            (_, [only]) => Some(only.id.clone()),
            _ => None,
        }
    }

    /// Its ids and its digest.
    pub fn references(&self) -> impl Iterator<Item = &str> {
        let ids = self.platforms.iter().map(|image| image.id.as_str());
        ids.chain(Some(self.digest.as_str()).filter(|digest| !digest.is_empty()))
    }
}

/// The image as the spec names it.
pub fn image_of(spec: &crate::TaskSpec) -> &str {
    spec.container_spec
        .as_ref()
        .map_or("", |container| &container.image)
}

impl Service {
    /// Whether a change to `spec` resolves the name again: it names another image, or forces a redeploy.
    pub fn is_redeployed_by(&self, spec: &ServiceSpec) -> bool {
        let (old, new) = (&self.spec.task_template, &spec.task_template);
        image_of(old) != image_of(new) || old.force_update != new.force_update
    }

    /// The image after a change to `spec`: the resolved one that the service has, unless the change redeploys; else `proposed`.
    pub fn image_after(
        &self,
        spec: &ServiceSpec,
        proposed: Option<Arc<ServiceImage>>,
    ) -> Option<Arc<ServiceImage>> {
        let kept = self.image.clone().filter(|image| image.resolved().is_some());
        kept.filter(|_| !self.is_redeployed_by(spec)).or(proposed)
    }

    pub fn is_image_pending(&self) -> bool {
        self.image.as_deref() == Some(&ServiceImage::Pending)
    }
}
