//! How an image was made, step by step.

use shoal_node_core_image::config::unix;
use shoal_node_core_image::{Digest, Platform, Reference, Result};

use crate::images::Images;

/// One step, the last one first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The image's id for its last step, those of the images that it was committed on below it, `<missing>` for the
    /// others.
    pub id: String,
    /// Unix seconds.
    pub created: i64,
    pub created_by: String,
    pub comment: String,
    /// Bytes that the step added.
    pub size: u64,
    /// Names of the image that the id is of.
    pub tags: Vec<String>,
}

impl Images {
    pub fn history(&self, name: &str, platform: Option<&Platform>) -> Result<Vec<Step>> {
        let image = self.get_for(name, platform)?;
        let state = self.store.view();
        let mut sizes = image
            .layers
            .iter()
            .map(|chain| state.content.layers.get(chain).map_or(0, |layer| layer.size));
        let mut steps: Vec<Step> = image
            .config
            .history
            .iter()
            .map(|step| Step {
                id: "<missing>".to_owned(),
                created: unix(step.created.as_deref()),
                created_by: step.created_by.clone(),
                comment: step.comment.clone(),
                size: if step.empty_layer {
                    0
                } else {
                    sizes.next().unwrap_or(0)
                },
                tags: Vec::new(),
            })
            .collect();
        steps.reverse();
        // Each ancestor is shown at the last step of its own history.
        let (mut next, mut above) = (Digest::parse(&image.id).ok(), 0);
        let mut tags = Some(image.repo_tags);
        while let Some(id) = next {
            let own = state
                .images
                .get(&id)
                .map_or(0, |entry| entry.config.history.len());
            let at = steps.len().checked_sub(own).filter(|at| *at >= above);
            let Some((at, step)) = at.and_then(|at| Some((at, steps.get_mut(at)?))) else {
                break;
            };
            let names = || state.names(&id).0.iter().map(Reference::familiar).collect();
            (step.id, step.tags) = (id.to_string(), tags.take().unwrap_or_else(names));
            (next, above) = (state.parent_of(&id), at + 1);
        }
        Ok(steps)
    }
}
