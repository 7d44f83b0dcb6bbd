//! What a result was made from, for its provenance.

use std::collections::BTreeSet;

use shoal_node_core_build::{Op, ResultImage, Source, Step};
use shoal_node_drivers_images::{Digest, Platform, Reference};

use crate::error::Location;
use crate::prepare::PreparedBuild;

#[derive(Debug, Clone)]
pub struct Origin {
    pub dockerfile: Location,
    /// The steps that the result needs, each after those that it needs.
    pub steps: Vec<Step>,
    pub materials: BTreeSet<Material>,
}

/// An image, file or repository that a build read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Material {
    /// A package URL for an image. Another URL is as it was given, perhaps with a password.
    pub uri: String,
    /// `sha256:…`, or the id of a commit.
    pub digest: String,
}

impl Material {
    pub(crate) fn image(name: &str, platform: &Platform, digest: &Digest) -> Material {
        let reference = Reference::parse(name).map(Reference::or_latest);
        Material {
            uri: reference.map_or_else(|_| name.to_owned(), |reference| reference.package_url(platform)),
            digest: digest.to_string(),
        }
    }
}

impl PreparedBuild {
    /// Of a result whose steps are done.
    pub(crate) fn origin(&self, result: &ResultImage) -> Origin {
        let mut needed: BTreeSet<_> = result.top.into_iter().collect();
        let (mut steps, mut materials) = (Vec::new(), BTreeSet::new());
        materials.extend(self.contexts.material(&Source::Context));
        for step in self.graph.steps.iter().rev() {
            if !needed.contains(&step.id) {
                continue;
            }
            needed.extend(step.parent);
            for input in &step.inputs {
                match &input.from {
                    Source::Step(id) => needed.extend([*id]),
                    source => materials.extend(self.contexts.material(source)),
                }
            }
            if let Op::Image { name, .. } = &step.op
                && let Some(base) = self.bases.get(name)
            {
                materials.extend(base.materials.iter().cloned());
            }
            steps.push(step.clone());
        }
        steps.reverse();
        Origin {
            dockerfile: self.dockerfile.clone(),
            steps,
            materials,
        }
    }
}
