//! The part of a context that a client has to send.

use super::Graph;
use crate::step::{Input, Op, Source};
use std::collections::BTreeSet;

/// What a build reads of a context.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reads {
    Nothing,
    All,
    /// Relative paths and patterns, in the syntax of `.dockerignore`. The client adds the targets of links among them.
    Paths(Vec<String>),
}

impl Graph {
    /// Of the context, or of a named one.
    pub fn reads(&self, source: &Source) -> Reads {
        let mut paths = BTreeSet::new();
        for step in &self.steps {
            for input in step.inputs.iter().filter(|input| input.from == *source) {
                match request(input, matches!(step.op, Op::Copy(_))) {
                    Some(path) => paths.insert(path),
                    None => return Reads::All,
                };
            }
        }
        match paths.is_empty() {
            true => Reads::Nothing,
            false => Reads::Paths(paths.into_iter().collect()),
        }
    }
}

/// A pattern that covers the input; None for the whole context. The source of a mount has no wildcards.
fn request(input: &Input, has_wildcards: bool) -> Option<String> {
    let mut path = input.path.trim_matches('/').to_owned();
    // `**` spans directories for the client, but for us only in the pattern of `--parents`.
    while path.contains("**") {
        path = path.replace("**", "*");
    }
    let kept = input.kept.as_deref().unwrap_or_default();
    // The client would misread these names, so it sends the directory above them.
    let is_exact = |name: &&str| {
        name.trim() == *name && !name.contains('\\') && (has_wildcards || !name.contains(['*', '?', '[']))
    };
    let names = path
        .split('/')
        .chain(kept.split('/'))
        .filter(|name| !name.is_empty());
    let path = names.take_while(is_exact).collect::<Vec<_>>().join("/");
    (!path.is_empty() && !path.starts_with('!')).then_some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_go_to_the_client() {
        for (path, kept, has_wildcards, expected) in [
            ("/package*.json", None, true, Some("package*.json")),
            ("/web/*/go.*", None, true, Some("web/*/go.*")),
            ("/a***b", None, true, Some("a*b")),
            ("/", Some("**/package.json"), true, Some("**/package.json")),
            ("/src", Some(""), true, Some("src")),
            ("/app/[id]/page", None, false, Some("app")),
            ("/units/a\\x2db", None, true, Some("units")),
            ("/!important", None, true, None),
            ("/", None, true, None),
        ] {
            let input = Input {
                from: Source::Context,
                path: path.into(),
                kept: kept.map(str::to_owned),
                unpack: false,
            };
            assert_eq!(request(&input, has_wildcards).as_deref(), expected, "{path}");
        }
    }
}
