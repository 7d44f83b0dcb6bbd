//! Import cycles between the top-level modules of one crate.
//!
//! A module imports another if its shipped code names it by a `crate::` or `super::` path, directly or through a
//! re-export of the crate root. The root itself is no module: it imports all of them.

use crate::tokens::{self, Token};
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

/// For each importing and imported module, the `FILE:LINE PATH` of every reference.
type Graph = BTreeMap<(String, String), Vec<String>>;

/// One report for each cycle in the library at `package`, shortest first. Removing the first edge of every report
/// removes all cycles.
pub fn find(package: &Path) -> Vec<String> {
    let read = |file: &str| std::fs::read_to_string(package.join("src").join(file)).ok();
    report(graph(&read))
}

/// A path in the source, with `use` groups expanded.
#[derive(Clone)]
struct Reference<'a> {
    segments: Vec<&'a str>,
    /// The name that a `use` of it introduces.
    name: &'a str,
    line: usize,
}

/// Appends the paths of the tree at the start of `tokens` to `found`, and returns the tokens after it.
fn expand<'t, 'a>(
    mut tokens: &'t [Token<'a>],
    mut segments: Vec<&'a str>,
    found: &mut Vec<Reference<'a>>,
) -> &'t [Token<'a>] {
    let text = |tokens: &[Token<'a>], at: usize| tokens.get(at).map_or("", |token| token.text);
    while let [token, rest @ ..] = tokens {
        tokens = rest;
        if token.text == "{" {
            while !matches!(text(tokens, 0), "}" | "") {
                tokens = match text(tokens, 0) {
                    "," => &tokens[1..],
                    _ => expand(tokens, segments.clone(), found),
                };
            }
            return tokens.get(1..).unwrap_or_default();
        }
        if token.text != "self" {
            segments.push(token.text);
        }
        if text(tokens, 0) == "::" {
            tokens = &tokens[1..];
            continue;
        }
        let (name, skipped) = match text(tokens, 0) {
            "as" => (text(tokens, 1), 2),
            _ => (segments.last().copied().unwrap_or_default(), 0),
        };
        let line = token.line;
        found.push(Reference { segments, name, line });
        return tokens.get(skipped..).unwrap_or_default();
    }
    tokens
}

/// The top-level module behind each name of the crate root: its modules and what it imports from them.
fn root_names<'a>(root: &[Token<'a>]) -> BTreeMap<&'a str, &'a str> {
    let declared = root.windows(2).filter(|pair| pair[0].text == "mod");
    let modules: BTreeMap<_, _> = declared.map(|pair| (pair[1].text, pair[1].text)).collect();
    let mut imports = Vec::new();
    for at in (0..root.len()).filter(|&at| root[at].text == "use") {
        expand(&root[at + 1..], Vec::new(), &mut imports);
    }
    let mut names = modules.clone();
    for import in imports {
        let first = import.segments.iter().find(|segment| **segment != "crate");
        if let Some(module) = first.and_then(|first| modules.get(first)) {
            assert_ne!(
                import.name, "*",
                "lib.rs must name what it re-exports from {module}"
            );
            names.insert(import.name, module);
        }
    }
    names
}

/// Follows the `mod` declarations from `lib.rs`, so that files of test modules are never read.
fn graph(read: &dyn Fn(&str) -> Option<String>) -> Graph {
    let root = read("lib.rs").expect("the crate has a lib.rs");
    let names = root_names(&tokens::shipped(&root));
    let mut graph = Graph::new();
    let mut todo = VecDeque::from([Vec::<String>::new()]);
    while let Some(mut module) = todo.pop_front() {
        let stem = if module.is_empty() {
            "lib".into()
        } else {
            module.join("/")
        };
        let (file, source) = [format!("{stem}.rs"), format!("{stem}/mod.rs")]
            .into_iter()
            .find_map(|file| read(&file).map(|source| (file, source)))
            .unwrap_or_else(|| panic!("the module {stem} has no file"));
        let tokens = tokens::shipped(&source);
        // For each open brace, the length of the module path outside it.
        let mut braces = Vec::new();
        let mut rest = &tokens[..];
        while let [token, tail @ ..] = rest {
            let next = |at: usize| tail.get(at).map_or("", |token| token.text);
            let mut references = Vec::new();
            let mut after = tail;
            match (token.text, next(0), next(1)) {
                ("mod", name, ";") => todo.push_back([&module[..], &[name.to_owned()]].concat()),
                ("mod", name, "{") => {
                    braces.push(module.len());
                    module.push(name.to_owned());
                    after = &tail[2..];
                }
                ("{", ..) => braces.push(module.len()),
                ("}", ..) => module.truncate(braces.pop().unwrap_or(module.len())),
                ("crate" | "super", "::", _) => after = expand(rest, Vec::new(), &mut references),
                _ => {}
            }
            rest = after;
            let Some(from) = module.first() else { continue };
            for Reference { segments, line, .. } in references {
                let levels = segments.iter().take_while(|segment| **segment == "super").count();
                let at_root = match segments[0] {
                    "crate" => segments.get(1),
                    _ => segments.get(levels).filter(|_| levels == module.len()),
                };
                let Some(&at_root) = at_root else { continue };
                let imported = names
                    .iter()
                    .filter(|(name, _)| at_root == "*" || at_root == **name);
                for (_, to) in imported.filter(|(_, to)| *to != from) {
                    let places = graph.entry((from.clone(), to.to_string())).or_default();
                    places.push(format!("{file}:{line} {}", segments.join("::")));
                }
            }
        }
    }
    graph
}

/// Takes the shortest cycle, removes its edge with the fewest references, and repeats.
fn report(mut graph: Graph) -> Vec<String> {
    const SHOWN: usize = 8;
    let mut reports = Vec::new();
    loop {
        let cycles = graph.iter().filter_map(|((from, to), places)| {
            let cycle = [vec![from.clone()], shortest_path(&graph, to, from)?].concat();
            Some((cycle.len(), places.len(), cycle))
        });
        let Some((.., cycle)) = cycles.min() else {
            return reports;
        };
        let mut text = cycle.join(" -> ");
        for pair in cycle.windows(2) {
            let places = &graph[&(pair[0].clone(), pair[1].clone())];
            text += &format!("\n  {} -> {}", pair[0], pair[1]);
            text.extend(places.iter().take(SHOWN).map(|place| format!("\n    {place}")));
            if places.len() > SHOWN {
                text += &format!("\n    and {} more", places.len() - SHOWN);
            }
        }
        reports.push(text);
        graph.remove(&(cycle[0].clone(), cycle[1].clone()));
    }
}

fn shortest_path(graph: &Graph, start: &str, end: &str) -> Option<Vec<String>> {
    let mut seen = vec![start];
    let mut paths = VecDeque::from([vec![start.to_owned()]]);
    while let Some(path) = paths.pop_front() {
        let last = path.last()?;
        if last == end {
            return Some(path);
        }
        for (_, to) in graph.keys().filter(|(from, _)| from == last) {
            if !seen.contains(&to.as_str()) {
                seen.push(to);
                paths.push_back([&path[..], std::slice::from_ref(to)].concat());
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cycles of a crate in which `a` imports `b`, with these sources of `b` and `b::inner`.
    fn cycles(b: &str, inner: &str) -> Vec<String> {
        let read = |file: &str| match file {
            "lib.rs" => Some("mod a; mod b; mod c; pub use a::{A, x::Y as Z};".to_owned()),
            "a.rs" => Some("use crate::b::B;".to_owned()),
            "b/mod.rs" => Some(format!("mod inner;\n{b}")),
            "b/inner.rs" => Some(inner.to_owned()),
            "c.rs" => Some("\nfn f() { super::a::f() }".to_owned()),
            _ => None,
        };
        report(graph(&read))
    }

    #[test]
    fn every_form_of_import_closes_a_cycle() {
        for (b, inner) in [
            ("use crate::a;", ""),
            ("use crate::{b::{B, C}, a::{self, A}};", ""),
            ("use super::A;", ""),
            ("use crate::*;", ""),
            ("fn f<'x>(_: &'x crate::Z) {}", ""),
            ("const Q: char = '\"'; mod m { use super::super::a; }", ""),
            ("#[cfg(test)] mod tests {} use super::a;", ""),
            ("struct S { #[cfg(test)] t: u8, a: crate::A }", ""),
            ("", "fn f() { g(super::super::a::f::<u8>()) }"),
        ] {
            let found = cycles(b, inner);
            assert!(
                found.first().is_some_and(|one| one.contains("b -> a")),
                "{b}{inner}"
            );
        }
    }

    #[test]
    fn tests_comments_and_literals_import_nothing() {
        for (b, inner) in [
            ("// crate::a\n/* crate::a */", ""),
            (r##"const T: [&str; 2] = ["\" crate::a", r#"" crate::a"#];"##, ""),
            ("#[cfg(test)] mod tests;", ""),
            ("#[cfg(test)] fn f<X, Y>() { {} crate::a::f() }", ""),
            ("mod m { use super::a; }", "use super::a;"),
        ] {
            assert_eq!(cycles(b, inner), [""; 0], "{b}");
        }
    }

    #[test]
    fn a_longer_cycle_names_the_lines_of_its_edges() {
        let expected = "a -> b -> c -> a\n  a -> b\n    a.rs:1 crate::b::B\n  b -> c\n    b/mod.rs:2 crate::c\n  \
                        c -> a\n    c.rs:2 super::a::f";
        assert_eq!(cycles("use crate::c;", ""), [expected]);
    }
}
