//! Options of `docker run` that a node must know and allow.

use super::{Filter, Load, on_nodes};
use shoal_raft_objects::service::AllowList;
use shoal_raft_objects::service::run_options::{self, Setting};
use shoal_raft_objects::{Node, Task};

/// The allow-list entries that the task needs. `None`: it has an option that this build does not know.
struct Permissions(Option<Vec<String>>);

pub fn filter(task: &Task) -> Option<Box<dyn Filter>> {
    let needed = match run_options::settings(&task.spec) {
        Ok(settings) if settings.is_empty() => return None,
        Ok(settings) => Some(settings.iter().filter_map(Setting::permission).collect()),
        Err(_) => None,
    };
    Some(Box::new(Permissions(needed)))
}

impl Filter for Permissions {
    fn admits(&self, node: &Node, _: &Load) -> bool {
        let allowed = AllowList::from_plugins(&node.description.plugins);
        self.0
            .as_ref()
            .is_some_and(|needed| needed.iter().all(|one| allowed.grants(one)))
    }

    fn explain(&self, nodes: u64) -> String {
        match self.0.as_deref() {
            None | Some([]) => on_nodes("shoal.run labels need a newer shoald", nodes),
            Some(needed) => on_nodes(
                &format!("missing shoald --service-allow {}", needed.join(",")),
                nodes,
            ),
        }
    }
}
