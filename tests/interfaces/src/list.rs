//! The format of `list.txt`: on each line a subject, and after a colon its flags or parameters.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

const HEADER: &str = "\
# Interfaces that must keep working. `UPDATE_DOCS=1 cargo test -p shoal-tests-interfaces` adds new ones.
# A flag of shoal that ends in = takes a value. Counters are exported with the suffix _total.";

#[derive(Default)]
pub struct List(BTreeMap<String, BTreeSet<String>>);

impl List {
    pub fn parse(text: &str) -> List {
        let mut list = List::default();
        for line in text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let (subject, members) = line.split_once(": ").unwrap_or((line, ""));
            list.add(subject)
                .extend(members.split_whitespace().map(Into::into));
        }
        list
    }

    /// Returns the subject's members.
    pub fn add(&mut self, subject: impl Into<String>) -> &mut BTreeSet<String> {
        self.0.entry(subject.into()).or_default()
    }

    pub fn merge(&mut self, other: &List) {
        for (subject, members) in &other.0 {
            self.add(subject).extend(members.iter().cloned());
        }
    }

    pub fn missing_in(&self, other: &List) -> Vec<String> {
        let mut missing = Vec::new();
        for (subject, members) in &self.0 {
            match other.0.get(subject) {
                None => missing.push(subject.clone()),
                Some(found) => missing.extend(
                    members
                        .difference(found)
                        .map(|member| format!("{subject}: {member}")),
                ),
            }
        }
        missing
    }
}

impl fmt::Display for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        for (subject, members) in &self.0 {
            let colon = if members.is_empty() { "" } else { ": " };
            writeln!(
                f,
                "{subject}{colon}{}",
                Vec::from_iter(members.iter().cloned()).join(" ")
            )?;
        }
        Ok(())
    }
}

#[test]
fn an_update_adds_entries_and_hides_no_loss() {
    let (mut listed, current) = (List::parse("a: -x -y\nb"), List::parse("a: -y -z\nc"));
    listed.merge(&current);
    let updated = List::parse(&listed.to_string());
    assert_eq!(updated.missing_in(&current), ["a: -x", "b"]);
    assert!(current.missing_in(&updated).is_empty());
}
