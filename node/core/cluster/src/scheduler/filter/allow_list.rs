//! Options of `docker run` that a node must know and allow.

use super::{Filter, Load, on_nodes};
use shoal_raft_objects::service::AllowList;
use shoal_raft_objects::service::run_options;
use shoal_raft_objects::{FeatureLevel, Node, Task};

/// The allow-list entries that the task needs. `None`: it has an option that this build does not know.
struct Permissions(Option<Vec<String>>);

pub fn filter(task: &Task) -> Option<Box<dyn Filter>> {
    let needed = run_options::permissions(&task.spec).ok();
    let has_no_option = run_options::settings(&task.spec).is_ok_and(|all| all.is_empty());
    if has_no_option && needed.as_ref().is_some_and(Vec::is_empty) {
        return None;
    }
    Some(Box::new(Permissions(needed)))
}

impl Filter for Permissions {
    fn admits(&self, node: &Node, _: &Load) -> bool {
        // An earlier build would run the task without its options.
        if node.description.feature_level() < FeatureLevel::V1 {
            return false;
        }
        let allowed = AllowList::from_plugins(&node.description.plugins);
        self.0
            .as_ref()
            .is_some_and(|needed| needed.iter().all(|one| allowed.grants(one)))
    }

    fn explain(&self, nodes: u64) -> String {
        on_nodes(&self.lack(), nodes)
    }

    fn reason(&self, _: &Node, _: &Load) -> String {
        self.lack()
    }
}

impl Permissions {
    fn lack(&self) -> String {
        match self.0.as_deref() {
            None | Some([]) => "shoal.run labels need a newer shoald".into(),
            Some(needed) => format!("missing shoald --service-allow {}", needed.join(",")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_privileged_hook_needs_the_nodes_permission() {
        let mut node = Node::default();
        node.description.set_feature_level(FeatureLevel::V1);
        for privileged in [false, true] {
            let hooks = json!({"PreStop": [{"Command": ["a"], "Privileged": privileged}]});
            let task = json!({"spec": {"ContainerSpec": {"ShoalHooks": hooks}}});
            let filter = filter(&serde_json::from_value(task).unwrap());
            assert_eq!(
                filter.is_some_and(|it| !it.admits(&node, &Load::default())),
                privileged
            );
        }
    }

    #[test]
    fn a_node_must_know_and_allow_the_option() {
        let admits = |node: &Node, label: &str| {
            let task = json!({"spec": {"ContainerSpec": {"Labels": {label: "1"}}}});
            filter(&serde_json::from_value(task).unwrap())
                .is_none_or(|filter| filter.admits(node, &Load::default()))
        };
        let all = |node: &Node| {
            ["other", "shoal.run.shm-size", "shoal.run.gpus", "shoal.run.newer"]
                .map(|label| admits(node, label))
        };
        let mut node = Node::default();
        assert_eq!(all(&node), [true, false, false, false]);
        node.description.set_feature_level(FeatureLevel::V1);
        assert_eq!(all(&node), [true, true, false, false]);
        node.description
            .plugins
            .extend(AllowList::parse(&["all".into()]).unwrap().as_plugins());
        assert_eq!(all(&node), [true, true, true, false]);
    }
}
