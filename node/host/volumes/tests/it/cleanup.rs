//! Pruning in a cluster.

use crate::Node;
use crate::standby::BOTH;
use async_trait::async_trait;
use shoal_api_backend::Volumes as _;
use shoal_api_types::Filters;
use shoal_node_volumes::{ANONYMOUS, ServiceVolumes};
use std::sync::Arc;

struct NoManager;

#[async_trait]
impl ServiceVolumes for NoManager {
    async fn needed(&self, _: Vec<String>) -> Result<Vec<String>, String> {
        Err("no manager responded".into())
    }
}

#[tokio::test]
async fn without_a_manager_only_volumes_of_tasks_are_kept() {
    let node = Node::new();
    node.create("anonymous", &[(ANONYMOUS, "")], &[]).await;
    for name in ["bound", "data", "plain"] {
        node.create(name, &[], &[]).await;
    }
    let used =
        ["anonymous/_data", "bound/_data/db", "data/_data"].map(|path| format!("/root/volumes/{path}"));
    node.table.mark_used_by_task(used.into()).await.unwrap();
    std::fs::create_dir_all(node.dir.path().join("volumes/earlier/_data")).unwrap();
    let node = Node::open(node.dir);
    node.volumes.keep_for(Arc::new(NoManager));
    let mut all = Filters::new();
    all.add("all", "true");
    let report = node.volumes.prune(all).await.unwrap();
    assert_eq!(report.volumes_kept, node.names());
    assert_eq!(node.names(), ["bound", "data", "earlier"]);
}

#[tokio::test]
async fn a_restored_volume_outlasts_a_prune_but_a_later_namesake_does_not() {
    let restore = || {
        let node = Node::new();
        node.restore(&["data"], "rows");
        node.restarted()
    };
    let node = tokio::task::spawn_blocking(restore).await.unwrap();
    let mut all = Filters::new();
    all.add("all", "true");
    node.volumes.prune(all.clone()).await.unwrap();
    assert_eq!(node.read("data"), "rows");

    node.volumes.remove("data", false).await.unwrap();
    node.create("data", &[], &[]).await;
    node.volumes.prune(all).await.unwrap();
    assert!(node.names().is_empty());
}

/// A promotion comes while the managers are queried.
struct Promoting(Arc<Node>);

#[async_trait]
impl ServiceVolumes for Promoting {
    async fn needed(&self, _: Vec<String>) -> Result<Vec<String>, String> {
        let node = self.0.clone();
        let promote = move || {
            node.copy(&BOTH, "rows");
            node.promoted()
        };
        tokio::task::spawn_blocking(promote).await.unwrap();
        Ok(Vec::new())
    }
}

#[tokio::test]
async fn a_prune_spares_the_successor_of_a_volume_that_it_has_selected() {
    let node = Arc::new(Node::new());
    node.create("data", &[], &[]).await;
    node.volumes.keep_for(Arc::new(Promoting(node.clone())));
    let mut all = Filters::new();
    all.add("all", "true");
    node.volumes.prune(all).await.unwrap();
    node.volumes.keep_for(Arc::new(NoManager));
    assert_eq!(node.read("data"), "rows");
}
