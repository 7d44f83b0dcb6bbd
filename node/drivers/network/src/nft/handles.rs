//! The kernel's handles of our rules. With them a network's rules are added and deleted alone, at a cost that does not depend on
//! the number of other networks.

use std::collections::{BTreeSet, HashMap, VecDeque};

use shoal_node_core_network::netplan::Rules;

use super::message::{self, APPEND, ChainName, ECHO, FAMILY_INET, WrittenRule};
use super::ruleset::{self, Rule};
use crate::netlink::{Message, Request};

/// A larger change rewrites the chains: the echoes of its rules might not fit into the socket's buffer.
const ECHOED_RULES_MAX: usize = 100;

/// By chain and comment. Several rules have the same comment only if they are equal.
#[derive(Debug, Default)]
pub(super) struct Handles(HashMap<(String, String), Vec<u64>>);

impl Handles {
    /// Returns the handles of `written` if these are exactly the rules of `wanted`, in an order that has the same effect.
    pub fn verify(written: Vec<WrittenRule>, wanted: &Rules) -> Option<Handles> {
        let mut groups = vec![
            (0, ruleset::published()),
            (2, ruleset::between_others(wanted)),
            (0, ruleset::private_ports(wanted)),
        ];
        for name in wanted.bridges.keys() {
            let list = ruleset::of_bridge(wanted, name);
            groups.extend([(0, list.towards), (1, list.rest)]);
        }
        // For each rule: its stage, its group, and its position in the group.
        let mut expected: HashMap<(&str, &str), VecDeque<(u8, usize, usize)>> = HashMap::new();
        for (group, (stage, rules)) in groups.iter().enumerate() {
            for (position, rule) in rules.iter().enumerate() {
                let places = expected.entry((rule.chain, &rule.comment)).or_default();
                places.push_back((*stage, group, position));
            }
        }
        let (mut stages, mut positions) = (HashMap::new(), HashMap::new());
        for rule in &written {
            let chain = rule.chain.as_str();
            let (stage, group, position) = expected.get_mut(&(chain, rule.comment.as_str()))?.pop_front()?;
            if stages.insert(chain, stage) > Some(stage)
                || positions.insert((chain, group), position) > Some(position)
            {
                return None;
            }
        }
        expected.values().all(VecDeque::is_empty).then_some(())?;
        let mut handles = Handles::default();
        written.into_iter().for_each(|rule| handles.insert(rule));
        Some(handles)
    }

    /// Adds the messages that turn the rules of `before` into those of `wanted`, and forgets the handles of deleted rules. Returns
    /// `None` if the chains have to be rewritten instead; the request is still valid for that.
    pub fn change(
        &mut self,
        request: &mut Request,
        table: &str,
        before: &Rules,
        wanted: &Rules,
    ) -> Option<()> {
        let (mut old, mut first, mut last) = (ruleset::between_others(before), Vec::new(), Vec::new());
        for name in changed_bridges(before, wanted) {
            let (was, is) = (ruleset::of_bridge(before, name), ruleset::of_bridge(wanted, name));
            old.extend(was.towards.into_iter().chain(was.rest));
            first.extend(is.towards);
            last.extend(is.rest);
        }
        last.extend(ruleset::between_others(wanted));
        if before.private != wanted.private {
            old.extend(ruleset::private_ports(before));
            last.extend(ruleset::private_ports(wanted));
        }
        if first.len() + last.len() > ECHOED_RULES_MAX {
            return None;
        }
        for rule in old {
            let chain = ChainName {
                family: FAMILY_INET,
                table,
                chain: rule.chain,
            };
            chain.delete_rule(request, self.take(rule)?);
        }
        for rule in first.iter().rev() {
            message::add_rule_with(request, table, rule, ECHO);
        }
        for rule in &last {
            message::add_rule_with(request, table, rule, ECHO | APPEND);
        }
        Some(())
    }

    /// Records the handles of the rules that [`Handles::change`] added.
    pub fn record(&mut self, echoed: &[Message]) {
        echoed
            .iter()
            .filter_map(WrittenRule::parse)
            .for_each(|rule| self.insert(rule));
    }

    fn insert(&mut self, rule: WrittenRule) {
        self.0
            .entry((rule.chain, rule.comment))
            .or_default()
            .push(rule.handle);
    }

    fn take(&mut self, rule: Rule) -> Option<u64> {
        let key = (rule.chain.to_owned(), rule.comment);
        let mut handles = self.0.remove(&key)?;
        let handle = handles.pop();
        if !handles.is_empty() {
            self.0.insert(key, handles);
        }
        handle
    }
}

fn changed_bridges<'r>(before: &'r Rules, wanted: &'r Rules) -> BTreeSet<&'r String> {
    let names = before.bridges.keys().chain(wanted.bridges.keys());
    let open = before.open.symmetric_difference(&wanted.open);
    let linked = before.linked.symmetric_difference(&wanted.linked);
    names
        .filter(|name| before.bridges.get(*name) != wanted.bridges.get(*name))
        .chain(open.map(|open| &open.bridge))
        .chain(linked.map(|link| &link.bridge))
        .collect()
}
