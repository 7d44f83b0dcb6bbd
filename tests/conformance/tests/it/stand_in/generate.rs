//! Makes cases from `commands.txt` and `scripts.txt`.

use super::case::{Case, sections};
use std::collections::BTreeSet;

pub fn cases() -> Vec<Case> {
    let case = |heading: &str, line: String| {
        let (access, group) = heading.split_once(' ').expect(heading);
        Case {
            group: group.into(),
            writes: access == "write",
            ..Case::read(line)
        }
    };
    let mut cases = Vec::new();
    for (heading, row) in sections("commands.txt") {
        cases.extend(variants(&row).into_iter().map(|line| case(&heading, line)));
    }
    for (heading, line) in sections("scripts.txt") {
        cases.extend(alternatives(&line).into_iter().map(|line| case(&heading, line)));
    }
    cases
}

/// Expands each `«a¦b»`.
fn alternatives(line: &str) -> Vec<String> {
    let Some((before, rest)) = line.split_once('«') else {
        return vec![line.into()];
    };
    let (choices, after) = rest.split_once('»').expect(line);
    let expand = |choice| alternatives(&format!("{before}{choice}{after}"));
    choices.split('¦').flat_map(expand).collect()
}

fn variants(row: &str) -> BTreeSet<String> {
    let mut columns = row
        .split('|')
        .map(|column| Vec::from_iter(column.split_whitespace()));
    let [command, arguments, flags] = [(); 3].map(|()| columns.next().unwrap_or_default());
    let mut tails = argument_variants(&arguments);
    let flags = flags.into_iter().flat_map(flag_variants);
    tails.extend(flags.map(|flags| format!("{flags} {}", arguments.join(" "))));
    let line = |tail| {
        format!("docker {} {tail}", command.join(" "))
            .trim_end()
            .to_owned()
    };
    tails.into_iter().map(line).collect()
}

fn argument_variants(valid: &[&str]) -> Vec<String> {
    let mut lists = vec![
        valid.to_vec(),
        [valid, &[*valid.last().unwrap_or(&"extra")]].concat(),
    ];
    for (at, &word) in valid.iter().enumerate() {
        // Any other image would be looked up on Docker Hub.
        let is_image = word.starts_with("$IMAGE") || word.starts_with("$REGISTRY");
        let missing = if is_image { "$REGISTRY/nope" } else { "nope" };
        let with = |words: &[&'static str]| [&valid[..at], words, &valid[at + 1..]].concat();
        lists.extend([valid[..at].to_vec(), with(&["''"]), with(&[missing])]);
        match word {
            "web" => lists.push(with(&["/web"])),
            "box" => lists.push(with(&["/box"])),
            "live" => lists.push(with(&["/live"])),
            _ => {}
        }
        if valid.len() == 1 {
            lists.push(vec![missing, word]);
        }
    }
    lists.iter().map(|list| list.join(" ")).collect()
}

fn flag_variants(flag: &str) -> Vec<String> {
    match flag.split_once('=') {
        Some((name, _)) => vec![
            format!("{flag} {flag}"),
            format!("{name} ''"),
            format!("{name} nonsense"),
        ],
        None => vec![flag.into()],
    }
}
