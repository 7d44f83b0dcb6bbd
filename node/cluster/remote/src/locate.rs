//! Which node has a container or an exec that this one does not know.
//!
//! Managers know tasks. Plain containers and execs are not in Raft: their ids are remembered as they pass, and asked for on
//! every node otherwise. A plain container's name is never searched for, since it is unique on its node only.

use crate::client::Client;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use shoal_api_backend::{Class, ClusterNode, Engines, Location, SHORT_ID};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const FULL_ID: usize = 64;
const REMEMBERED_MAX: usize = 16_384;
/// A larger cluster is not searched: each mistyped id would cost a request on every node.
const SEARCHED_NODES_MAX: usize = 100;
/// "No such container" waits so long for a node that has died and is not marked down yet.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Locator {
    engines: Arc<dyn Engines>,
    seen: Mutex<Seen>,
}

impl Locator {
    pub fn new(engines: Arc<dyn Engines>) -> Self {
        Self {
            engines,
            seen: Mutex::default(),
        }
    }

    pub fn remember(&self, id: &str, node: &ClusterNode) {
        self.seen.lock().insert(id, node);
    }

    pub async fn container(&self, reference: &str) -> Option<Location> {
        let reference = reference.trim_start_matches('/');
        if let Some((node, name)) = crate::qualified::split(reference) {
            return Some(at(self.engines.nodes(&[node]).await.ok()?.pop()?, name));
        }
        // The names of tasks have dots, and ids are long.
        if reference.len() < SHORT_ID && !reference.contains('.') {
            return None;
        }
        if let Some(node) = self.seen.lock().get(reference) {
            return Some(at(node, reference));
        }
        match self.engines.task(reference).await {
            Err(error) if error.class == Class::NotFound => self.search("containers", reference).await,
            found => found.ok(),
        }
    }

    pub async fn exec(&self, id: &str) -> Option<Location> {
        if let Some(node) = self.seen.lock().get(id) {
            return Some(at(node, id));
        }
        self.search("exec", id).await
    }

    async fn search(&self, resource: &str, id: &str) -> Option<Location> {
        if !is_id(id) {
            return None;
        }
        let mut nodes = self.engines.nodes(&[]).await.ok()?;
        nodes.retain(|node| !node.down);
        if nodes.len() > SEARCHED_NODES_MAX {
            return None;
        }
        let path = &format!("/{resource}/{id}/json");
        let ask = |node| async move {
            let client = Client::new(&self.engines, node);
            let shown: serde_json::Value = client.get(path).await.ok()?;
            // Not a container that has these digits as its name.
            let full = shown["Id"]
                .as_str()
                .or(shown["ID"].as_str())
                .filter(|full| full.starts_with(id))?;
            self.remember(full, &client.node);
            Some(at(client.node, id))
        };
        let asked: FuturesUnordered<_> = nodes.into_iter().map(ask).collect();
        let mut found = asked.filter_map(std::future::ready);
        tokio::time::timeout(SEARCH_TIMEOUT, found.next()).await.ok()?
    }
}

fn at(node: ClusterNode, reference: &str) -> Location {
    Location {
        node,
        reference: reference.to_owned(),
        task: None,
    }
}

fn is_id(text: &str) -> bool {
    (SHORT_ID..=FULL_ID).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_hexdigit())
}

/// The nodes of the ids that were seen last.
#[derive(Default)]
struct Seen {
    nodes: BTreeMap<String, ClusterNode>,
    oldest_first: VecDeque<String>,
}

impl Seen {
    fn insert(&mut self, id: &str, node: &ClusterNode) {
        if is_id(id) && self.nodes.insert(id.to_owned(), node.clone()).is_none() {
            self.oldest_first.push_back(id.to_owned());
        }
        if self.nodes.len() > REMEMBERED_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.nodes.remove(&oldest);
        }
    }

    fn get(&self, prefix: &str) -> Option<ClusterNode> {
        let (id, node) = self.nodes.range(prefix.to_owned()..).next()?;
        (is_id(prefix) && id.starts_with(prefix)).then(|| node.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_prefixes_match_and_the_oldest_id_is_forgotten() {
        let id = |n: usize| format!("{n:012x}{:052}", 0);
        let mut seen = Seen::default();
        for n in 0..=REMEMBERED_MAX {
            seen.insert(&id(n), &ClusterNode::default());
        }
        assert!(seen.get(&id(0)).is_none());
        assert!(seen.get(&id(1)).is_some());
        assert!(seen.get(&id(1)[..SHORT_ID]).is_some());
        assert!(seen.get(&id(1)[..SHORT_ID - 1]).is_none());
    }
}
