//! Reservations: processor time, memory, and resources that users define.

use super::{Filter, Load, on_nodes};
use shoal_raft_objects::node::GenericResource;
use shoal_raft_objects::service::run_options::{GPU_RESOURCE, gpu_count};
use shoal_raft_objects::{Node, Task, TaskSpec};
use std::collections::{BTreeMap, BTreeSet};

/// What tasks reserve, and what is reserved of a node.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Claim {
    pub nano_cpus: i64,
    pub memory_bytes: i64,
    /// How many of a kind, whether the node has them as a number or by name.
    pub counts: BTreeMap<String, i64>,
    /// `(kind, name)` of those that are asked for by name; counted in `counts` as well.
    pub named: BTreeSet<(String, String)>,
}

impl Claim {
    pub fn of(spec: &TaskSpec) -> Self {
        let mut claim = Self::default();
        if let Some(count) = gpu_count(spec) {
            claim.counts.insert(GPU_RESOURCE.into(), count.into());
        }
        let Some(reserved) = spec.resources.as_ref().and_then(|r| r.reservations.as_ref()) else {
            return claim;
        };
        claim.nano_cpus = reserved.nano_cpus.max(0);
        claim.memory_bytes = reserved.memory_bytes.max(0);
        for generic in reserved
            .generic_resources
            .iter()
            .filter_map(GenericResource::reserved)
        {
            match generic {
                GenericResource::Discrete { kind, value } => {
                    claim.count(kind, value);
                }
                GenericResource::Named { kind, value } => {
                    claim.count(kind.clone(), 1);
                    claim.named.insert((kind, value));
                }
            }
        }
        claim
    }

    /// With the names that the task was given where it only asked for a number.
    pub fn of_task(task: &Task) -> Self {
        let mut claim = Self::of(&task.spec);
        for generic in &task.generic {
            if let GenericResource::Named { kind, value } = generic {
                claim.named.insert((kind.clone(), value.clone()));
            }
        }
        claim
    }

    /// What a task with this claim gets of the node's resources, which it fits on.
    fn choose(&self, node: &Node, taken: &Claim) -> Vec<GenericResource> {
        let mut chosen = Vec::new();
        for (wanted, count) in &self.counts {
            let names = node
                .description
                .generic
                .iter()
                .filter_map(|generic| match generic {
                    GenericResource::Named { kind, value } if kind == wanted => {
                        Some((kind.clone(), value.clone()))
                    }
                    _ => None,
                });
            let mut names: Vec<(String, String)> = names.filter(|name| !taken.named.contains(name)).collect();
            if names.is_empty() {
                chosen.push(GenericResource::Discrete {
                    kind: wanted.clone(),
                    value: *count,
                });
                continue;
            }
            // Those that are asked for by name come first.
            names.sort_by_key(|name| !self.named.contains(name));
            names.truncate(usize::try_from(*count).unwrap_or(0));
            chosen.extend(
                names
                    .into_iter()
                    .map(|(kind, value)| GenericResource::Named { kind, value }),
            );
        }
        chosen
    }

    pub fn add(&mut self, other: &Claim) {
        self.nano_cpus = self.nano_cpus.saturating_add(other.nano_cpus);
        self.memory_bytes = self.memory_bytes.saturating_add(other.memory_bytes);
        for (kind, count) in &other.counts {
            self.count(kind.clone(), *count);
        }
        self.named.extend(other.named.iter().cloned());
    }

    fn count(&mut self, kind: String, more: i64) {
        let count = self.counts.entry(kind).or_default();
        *count = count.saturating_add(more);
    }

    fn fits(&self, node: &Node, taken: &Claim) -> bool {
        let has = &node.description;
        let free = |all: i64, taken: i64| all.saturating_sub(taken);
        if self.nano_cpus > 0 && self.nano_cpus > free(has.nano_cpus, taken.nano_cpus)
            || self.memory_bytes > 0 && self.memory_bytes > free(has.memory_bytes, taken.memory_bytes)
        {
            return false;
        }
        let enough = self.counts.iter().all(|(kind, count)| {
            let all = owned(node, kind);
            *count <= free(all, taken.counts.get(kind).copied().unwrap_or(0))
        });
        let by_name = self.named.iter().all(|name| {
            let owned = has.generic.iter().any(|generic| {
                matches!(generic, GenericResource::Named { kind, value } if (kind, value) == (&name.0, &name.1))
            });
            owned && !taken.named.contains(name)
        });
        enough && by_name
    }

    fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}

/// The user-defined resources that a task gets on the node that was chosen for it.
pub(crate) fn given(task: &Task, node: &Node, load: &Load) -> Vec<GenericResource> {
    Claim::of(&task.spec).choose(node, &load.claimed)
}

struct Resources(Claim);

pub fn filter(task: &Task) -> Option<Box<dyn Filter>> {
    let claim = Claim::of(&task.spec);
    if claim.is_nothing() {
        return None;
    }
    Some(Box::new(Resources(claim)))
}

impl Filter for Resources {
    fn admits(&self, node: &Node, load: &Load) -> bool {
        self.0.fits(node, &load.claimed)
    }

    fn explain(&self, nodes: u64) -> String {
        on_nodes("insufficient resources", nodes)
    }

    fn reason(&self, node: &Node, load: &Load) -> String {
        let Resources(claim) = self;
        // Each part of the claim is tried alone.
        let cpus = Claim {
            nano_cpus: claim.nano_cpus,
            ..Claim::default()
        };
        let memory = Claim {
            memory_bytes: claim.memory_bytes,
            ..Claim::default()
        };
        let generic = Claim {
            nano_cpus: 0,
            memory_bytes: 0,
            ..claim.clone()
        };
        let counts: Vec<String> = claim
            .counts
            .iter()
            .map(|(kind, n)| format!("{kind}={n}"))
            .collect();
        let parts = [
            (cpus, format!("{} CPU", claim.nano_cpus as f64 / 1e9)),
            (memory, format!("{} MiB of memory", claim.memory_bytes >> 20)),
            (generic, counts.join(",")),
        ];
        let short = parts
            .into_iter()
            .filter(|(part, _)| !part.fits(node, &load.claimed));
        let short: Vec<String> = short.map(|(_, text)| text).collect();
        format!("cannot reserve {}", short.join(" and "))
    }
}

fn owned(node: &Node, wanted: &str) -> i64 {
    node.description
        .generic
        .iter()
        .map(|generic| match generic {
            GenericResource::Discrete { kind, value } if kind == wanted => *value,
            GenericResource::Named { kind, .. } if kind == wanted => 1,
            _ => 0,
        })
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tasks_get_different_devices_by_name() {
        let mut node = Node::default();
        let named = |value: &str| GenericResource::Named {
            kind: "gpu".into(),
            value: value.into(),
        };
        node.description.generic = vec![named("a"), named("b"), named("c")];
        let task = |count: i64| {
            let wanted = json!([{"DiscreteResourceSpec": {"Kind": "gpu", "Value": count}}]);
            let spec = json!({"Resources": {"Reservations": {"GenericResources": wanted}}});
            Task {
                spec: serde_json::from_value(spec).unwrap(),
                ..Task::default()
            }
        };
        let mut taken = Claim::default();
        let mut place = |count: i64| {
            let mut task = task(count);
            let claim = Claim::of(&task.spec);
            assert!(claim.fits(&node, &taken));
            task.generic = claim.choose(&node, &taken);
            taken.add(&Claim::of_task(&task));
            task.generic
        };
        assert_eq!(place(2), [named("a"), named("b")]);
        assert_eq!(place(1), [named("c")]);
        assert!(!Claim::of(&task(1).spec).fits(&node, &taken));
        node.description.generic = vec![GenericResource::Discrete {
            kind: "gpu".into(),
            value: 4,
        }];
        let counted = Claim::of(&task(2).spec).choose(&node, &Claim::default());
        let two = GenericResource::Discrete {
            kind: "gpu".into(),
            value: 2,
        };
        assert_eq!(counted, [two]);
    }
}
