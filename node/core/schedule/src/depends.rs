//! `shoal.depends-on`, and the order that follows from it.

use crate::{duration, invalid};
use shoal_api_types::swarm::ServiceSpec;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

pub const LABEL: &str = shoal_api_types::labels::DEPENDS_ON;
pub const SETTLE: &str = shoal_api_types::labels::DEPENDS_ON_SETTLE;

const SETTLE_DEFAULT: Duration = Duration::from_secs(10);
const DEPENDENCIES_MAX: usize = 128;
const NAME_MAX: usize = 63;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    Started,
    Healthy,
    Completed,
}

impl Condition {
    pub fn name(self) -> &'static str {
        match self {
            Self::Started => "started",
            Self::Healthy => "healthy",
            Self::Completed => "completed",
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dependency {
    /// As written in the label.
    pub name: String,
    pub condition: Condition,
}

pub fn of(spec: &ServiceSpec) -> Result<Vec<Dependency>, String> {
    spec.labels
        .get(LABEL)
        .map_or(Ok(Vec::new()), |value| parse(value))
}

/// How long the service's stack must be unchanged before a deploy counts as fully written.
pub fn settle(spec: &ServiceSpec) -> Result<Duration, String> {
    duration(spec, SETTLE, SETTLE_DEFAULT)
}

/// Parses `NAME[:CONDITION],...`.
pub fn parse(value: &str) -> Result<Vec<Dependency>, String> {
    let refuse = |why: &str| Err(invalid(LABEL, value, why));
    let mut all: Vec<Dependency> = Vec::new();
    for entry in value.split(',') {
        let (name, condition) = entry.split_once(':').unwrap_or((entry, "started"));
        let name = name.trim();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=NAME_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return refuse("it should list services, such as db:healthy,migrate:completed");
        }
        let condition = match condition.trim() {
            "started" => Condition::Started,
            "healthy" => Condition::Healthy,
            "completed" => Condition::Completed,
            _ => {
                return refuse(&format!(
                    "the condition for {name} should be started, healthy or completed"
                ));
            }
        };
        if all.iter().any(|other| other.name.eq_ignore_ascii_case(name)) {
            return refuse(&format!("it names {name} twice"));
        }
        if all.len() == DEPENDENCIES_MAX {
            return refuse(&format!("it may name at most {DEPENDENCIES_MAX} services"));
        }
        all.push(Dependency {
            name: name.to_owned(),
            condition,
        });
    }
    Ok(all)
}

/// Services that each depend on the next. The last is the first again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cycle(pub Vec<String>);

impl fmt::Display for Cycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(" -> "))
    }
}

impl std::error::Error for Cycle {}

/// Sorts the keys of `graph` so that each follows its dependencies. Dependencies that are not keys are ignored.
pub fn order(graph: &BTreeMap<String, Vec<String>>) -> Result<Vec<String>, Cycle> {
    let (mut sorted, mut entered, mut done) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for (root, dependencies) in graph {
        if !entered.insert(root) {
            continue;
        }
        // No recursion, since a chain may be as long as the cluster has services.
        let mut path = vec![(root, dependencies.iter())];
        while let Some((name, rest)) = path.last_mut() {
            match rest.find_map(|next| graph.get_key_value(next).filter(|_| !done.contains(next))) {
                Some((next, dependencies)) if entered.insert(next) => path.push((next, dependencies.iter())),
                Some((next, _)) => {
                    let cycle = path
                        .iter()
                        .map(|(name, _)| *name)
                        .skip_while(|name| *name != next);
                    return Err(Cycle(cycle.chain([next]).cloned().collect()));
                }
                None => {
                    done.insert(*name);
                    sorted.push(String::clone(name));
                    path.pop();
                }
            }
        }
    }
    Ok(sorted)
}
