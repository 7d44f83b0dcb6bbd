//! `docker ps --filter node=…`.

use crate::client::{Client, filters_value};
use crate::locate::Locator;
use crate::selection::Selection;
use futures_util::{StreamExt, stream};
use shoal_api_backend::{Class, ClusterList, Engines, ListContainers, Result};
use shoal_api_types::container::ContainerSummary;
use std::cmp::Reverse;
use std::sync::Arc;

/// Nodes that are asked at a time.
const ASKED_MAX: usize = 32;

/// Newest first, each named `/NODE/NAME`.
pub(crate) async fn list(
    engines: &Arc<dyn Engines>,
    locator: &Locator,
    mut options: ListContainers,
) -> Result<ClusterList> {
    let selection = Selection::take(engines, &mut options.filters).await?;
    let ListContainers { all, limit, size, .. } = options;
    let path = &format!(
        "/containers/json?all={all}&limit={limit}&size={size}&filters={}",
        filters_value(&options.filters)
    );
    let ask = |client: Client| async move { (client.get::<Vec<ContainerSummary>>(path).await, client.node) };
    let asked: Vec<_> = selection.clients.into_iter().map(ask).collect();
    let mut answers = stream::iter(asked).buffered(ASKED_MAX);
    let mut list = ClusterList::default();
    while let Some((answer, node)) = answers.next().await {
        let containers = match answer {
            // The stock client shows no warning with a list. So only a node that is known to be down or closed is left out,
            // and any other failure is the list's.
            Err(e)
                if selection.all
                    && (node.down || matches!(e.class, Class::Forbidden | Class::NotImplemented)) =>
            {
                list.missing.push(node.name);
                continue;
            }
            answer => answer?,
        };
        for mut container in containers {
            locator.remember(&container.id, &node);
            // Names of legacy links would look like those of other nodes.
            container.names.retain(|name| name.rfind('/') == Some(0));
            for name in &mut container.names {
                *name = format!("/{}{name}", node.name);
            }
            list.containers.push(container);
        }
    }
    list.containers
        .sort_by_key(|container| Reverse(container.created));
    if limit > 0 {
        list.containers.truncate(limit);
    }
    Ok(list)
}
