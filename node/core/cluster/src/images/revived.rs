//! What a rollback needs again and no registry can supply, so that it fails unless a node still has it.

use super::{id_digits, is_exact};
use shoal_node_core_host::project_files;
use shoal_raft_objects::{ServiceImage, ServiceVersion, image_of};

/// An image, or the project files of one mount.
#[derive(Debug, PartialEq, Eq)]
pub struct Revived {
    /// For a message.
    pub name: String,
    /// One for each platform. Any of them counts, because the service may run on one platform only.
    pub ids: Vec<String>,
}

/// What `earlier` needs and the `deployed` version does not. A rollback does not make the loss of the rest worse.
pub fn revived(earlier: &ServiceVersion, deployed: Option<&ServiceVersion>) -> Vec<Revived> {
    let kept = deployed.map(only_on_nodes).unwrap_or_default();
    let mut all = only_on_nodes(earlier);
    all.retain(|own| kept.iter().all(|other| other.ids != own.ids));
    all
}

fn only_on_nodes(version: &ServiceVersion) -> Vec<Revived> {
    let spec = &version.spec.task_template;
    let name = image_of(spec);
    let ids = match version.image.as_deref().and_then(ServiceImage::resolved) {
        Some(image) if image.digest.is_empty() => image.references().map(String::from).collect(),
        Some(_) => Vec::new(),
        None => {
            let digits = id_digits(name).filter(|_| is_exact(name));
            Vec::from_iter(digits.map(|digits| format!("sha256:{digits}")))
        }
    };
    let name = ids.first().map(|id| match id_digits(name) {
        Some(_) => format!("the image {id:.19}"),
        None => format!("the image {id:.19} ({name})"),
    });
    let files = spec.mounts().filter_map(|mount| {
        Some(Revived {
            ids: vec![project_files::of_mount(mount)?.image_id()],
            name: format!("the project files for {}", mount.target),
        })
    });
    name.map(|name| Revived { name, ids })
        .into_iter()
        .chain(files)
        .collect()
}
