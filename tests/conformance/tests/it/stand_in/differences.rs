//! The differences that are allowed, from `differences.txt`.

use super::case::sections;
use regex::Regex;
use std::collections::BTreeSet;

const KINDS_MAX: usize = 15;

pub struct Rule {
    pub kind: String,
    cases: Regex,
    ignored: Regex,
}

pub fn rules() -> Vec<Rule> {
    let rule = |(kind, line): (String, String)| {
        let (cases, ignored) = line.split_once(" => ").expect(&line);
        Rule {
            kind,
            cases: Regex::new(cases).unwrap(),
            ignored: Regex::new(&format!("(?m){ignored}")).unwrap(),
        }
    };
    sections("differences.txt").into_iter().map(rule).collect()
}

/// Deletes from both transcripts what the case's rules ignore. Returns the kinds of the rules that deleted a difference.
pub fn excuse<'a>(rules: &'a [Rule], title: &str, transcripts: &mut [String; 2]) -> BTreeSet<&'a str> {
    let mut kinds = BTreeSet::new();
    for rule in rules.iter().filter(|rule| rule.cases.is_match(title)) {
        let deleted = transcripts.each_mut().map(|text| {
            let found: String = rule.ignored.find_iter(text).map(|found| found.as_str()).collect();
            *text = rule.ignored.replace_all(text, "").into_owned();
            found
        });
        if deleted[0] != deleted[1] {
            kinds.insert(rule.kind.as_str());
        }
    }
    kinds
}

#[test]
fn the_manual_explains_each_kind() {
    let manual = std::fs::read_to_string("../../docs/reference/docker-command.md").unwrap();
    let kinds: BTreeSet<String> = rules().into_iter().map(|rule| rule.kind).collect();
    assert!(kinds.len() <= KINDS_MAX, "{kinds:?}");
    for kind in kinds {
        assert!(manual.contains(&format!("\n| {kind} |")), "{kind}");
    }
}
