//! `docker ps`, `docker images` and `docker volume ls` with `--filter node=…`.

use crate::client::{Client, filters_value};
use crate::locate::Locator;
use crate::selection::Selection;
use futures_util::{StreamExt, stream};
use serde::de::DeserializeOwned;
use shoal_api_backend::{Class, ClusterList, ClusterNode, Engines, ListContainers, ListImages, Result};
use shoal_api_types::Filters;
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::image::ImageSummary;
use shoal_api_types::volume::{Volume, VolumeListResponse};
use std::cmp::Reverse;
use std::sync::Arc;

/// Nodes that are asked at a time.
pub(crate) const ASKED_MAX: usize = 32;

/// Docker's CLI since 29 takes a name with a second slash for a link's, and prints none.
fn hides_slashes(user_agent: &str) -> bool {
    let version = user_agent.strip_prefix("Docker-Client/");
    version.and_then(|version| version.split('.').next()?.parse::<u32>().ok()) >= Some(29)
}

/// Newest first, each named `/NODE/NAME`, or `/NAME@NODE` for a client that would hide that.
pub(crate) async fn containers(
    engines: &Arc<dyn Engines>,
    locator: &Locator,
    options: ListContainers,
) -> Result<ClusterList<ContainerSummary>> {
    let ListContainers {
        all,
        limit,
        size,
        filters,
    } = options;
    let path = format!("/containers/json?all={all}&limit={limit}&size={size}&");
    let uses_at = shoal_api_backend::user_agent().is_some_and(|agent| hides_slashes(&agent));
    let qualify = |node: &ClusterNode, mut containers: Vec<ContainerSummary>| {
        for container in &mut containers {
            locator.remember(&container.id, node);
            // Names of legacy links would look like those of other nodes.
            container.names.retain(|name| name.rfind('/') == Some(0));
            for name in &mut container.names {
                *name = match uses_at {
                    true => format!("{name}@{}", node.name),
                    false => format!("/{}{name}", node.name),
                };
            }
        }
        containers
    };
    let mut list = gather(engines, &path, filters, qualify).await?;
    list.items.sort_by_key(|container| Reverse(container.created));
    if limit > 0 {
        list.items.truncate(limit);
    }
    Ok(list)
}

/// Tags stay as they are: `NODE/TAG` would read as the name of a repository.
pub(crate) async fn images(
    engines: &Arc<dyn Engines>,
    options: ListImages,
) -> Result<ClusterList<(String, ImageSummary)>> {
    let ListImages {
        all,
        filters,
        shared_size,
        digests,
        manifests,
    } = options;
    let path =
        format!("/images/json?all={all}&shared-size={shared_size}&digests={digests}&manifests={manifests}&");
    let with_node = |node: &ClusterNode, images: Vec<ImageSummary>| {
        images
            .into_iter()
            .map(|image| (node.name.clone(), image))
            .collect()
    };
    gather(engines, &path, filters, with_node).await
}

pub(crate) async fn volumes(engines: &Arc<dyn Engines>, filters: Filters) -> Result<ClusterList<Volume>> {
    let qualify = |node: &ClusterNode, mut list: VolumeListResponse| {
        for volume in &mut list.volumes {
            volume.name = format!("{}/{}", node.name, volume.name);
        }
        list.volumes
    };
    gather(engines, "/volumes?", filters, qualify).await
}

/// Requests `path` with the other filters appended from each node that the filter `node` selects.
async fn gather<Answer: DeserializeOwned, T>(
    engines: &Arc<dyn Engines>,
    path: &str,
    mut filters: Filters,
    items: impl Fn(&ClusterNode, Answer) -> Vec<T>,
) -> Result<ClusterList<T>> {
    let selection = Selection::take(engines, &mut filters).await?;
    let path = &format!("{path}filters={}", filters_value(&filters));
    let ask = |client: Client| async move { (client.get::<Answer>(path).await, client.node) };
    let asked: Vec<_> = selection.clients.into_iter().map(ask).collect();
    let mut answers = stream::iter(asked).buffered(ASKED_MAX);
    let mut list = ClusterList {
        items: Vec::new(),
        missing: Vec::new(),
    };
    while let Some((answer, node)) = answers.next().await {
        match answer {
            // The stock client shows no warning with a list. So only a node that is known to be down or closed is left out,
            // and any other failure is the list's.
            Err(e)
                if selection.all
                    && (node.down || matches!(e.class, Class::Forbidden | Class::NotImplemented)) =>
            {
                list.missing.push(node.name);
            }
            answer => list.items.extend(items(&node, answer?)),
        }
    }
    Ok(list)
}
