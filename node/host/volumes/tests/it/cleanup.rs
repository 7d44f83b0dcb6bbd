//! Pruning in a cluster.

use crate::Node;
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
