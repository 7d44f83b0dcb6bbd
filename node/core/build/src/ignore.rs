//! `.dockerignore`, and the patterns of `COPY --exclude`.

use crate::error::{Error, Lines};
use crate::text;
use regex::{RegexSet, RegexSetBuilder};
use shoal_node_core_host::binds::clean;

const FILE_MAX: usize = 1 << 20;
/// Of the automaton that stands for all patterns.
const COMPILED_MAX: usize = 64 << 20;

/// Lines of patterns. The last one that matches a path or a directory above it decides.
#[derive(Clone, Debug, Default)]
pub struct Patterns {
    lines: Vec<String>,
    set: RegexSet,
}

impl Patterns {
    /// The file's bytes, as some editor saved them.
    pub fn parse(file: &[u8]) -> Result<Patterns, Error> {
        if file.len() > FILE_MAX {
            return Err(Error::new(".dockerignore has more than 1 MiB"));
        }
        let text = text::decode(file);
        let lines = text.lines().zip(1..);
        let lines = lines.filter(|(line, _)| !line.starts_with('#') && !line.trim().is_empty());
        Patterns::numbered(lines)
    }

    pub fn new(lines: &[String]) -> Result<Patterns, Error> {
        let lines = lines.iter().filter(|line| !line.trim().is_empty());
        Patterns::numbered(lines.map(|line| (&**line, 0)))
    }

    /// Excludes everything that one pattern does not match.
    pub fn all_but(pattern: &str) -> Result<Patterns, Error> {
        Patterns::new(&["**".into(), format!("!{pattern}")])
    }

    fn numbered<'a>(lines: impl Iterator<Item = (&'a str, u32)>) -> Result<Patterns, Error> {
        let (mut cleaned, mut expressions) = (Vec::new(), Vec::new());
        for (line, number) in lines {
            let bad = |why: &str| {
                let error = Error::new(format!("the pattern {line:?} {why}"));
                if number == 0 {
                    error
                } else {
                    error.at(Lines {
                        first: number,
                        last: number,
                    })
                }
            };
            let (sign, pattern) = match line.trim().strip_prefix('!') {
                Some(pattern) => ("!", pattern.trim()),
                None => ("", line.trim()),
            };
            if pattern.is_empty() {
                return Err(bad("excludes nothing"));
            }
            let pattern = clean(pattern);
            let pattern = pattern
                .strip_prefix('/')
                .filter(|rest| !rest.is_empty())
                .unwrap_or(&pattern);
            expressions.push(expression(pattern).ok_or_else(|| bad("is malformed"))?);
            cleaned.push(format!("{sign}{pattern}"));
        }
        let set = RegexSetBuilder::new(&expressions)
            .size_limit(COMPILED_MAX)
            .build();
        Ok(Patterns {
            lines: cleaned,
            set: set.map_err(|_| Error::new("the patterns are too many or too large"))?,
        })
    }

    /// Clean patterns in their order, as a client takes them for `exclude-patterns`.
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// Whether a line begins with `!`.
    pub fn has_exceptions(&self) -> bool {
        self.lines.iter().any(|line| line.starts_with('!'))
    }

    /// Whether a path, relative to the context's root, is left out.
    pub fn exclude(&self, path: &str) -> bool {
        if self.lines.is_empty() {
            return false;
        }
        let last = self.set.matches(path.trim_matches('/')).iter().next_back();
        last.is_some_and(|at| !self.lines[at].starts_with('!'))
    }

    /// Whether nothing below an excluded directory can be taken in again, so that it need not be read.
    pub fn exclude_all_below(&self, directory: &str) -> bool {
        let below = format!("{}/", directory.trim_matches('/'));
        let returns = self
            .lines
            .iter()
            .filter_map(|line| line.strip_prefix('!'))
            .any(|pattern| {
                let end = pattern.find(['*', '?', '[', '\\']).unwrap_or(pattern.len());
                let deeper =
                    pattern.contains("**") || pattern.matches('/').count() >= below.matches('/').count();
                deeper && (pattern[..end].starts_with(&below) || below.starts_with(&pattern[..end]))
            });
        !returns && self.exclude(directory)
    }
}

/// For a path, or any below it.
fn expression(pattern: &str) -> Option<String> {
    // Docker reads `**.log` as a suffix, but only if the rest has no wildcard.
    if let Some(suffix) = pattern.strip_prefix("**")
        && !suffix.starts_with('/')
        && !suffix.contains(['*', '?', '[', ']', '\\'])
    {
        return Some(format!("(?s){}(?:/.*)?$", regex::escape(suffix)));
    }
    let mut out = String::from("(?s)^");
    let mut chars = pattern.chars().peekable();
    let exact = |c: char| regex::escape(&c.to_string());
    while let Some(c) = chars.next() {
        match c {
            '*' if chars.next_if_eq(&'*').is_some() => {
                chars.next_if_eq(&'/');
                out += if chars.peek().is_none() { ".*" } else { "(?:.*/)?" };
            }
            '*' => out += "[^/]*",
            '?' => out += "[^/]",
            '\\' => out += &exact(chars.next()?),
            '[' => {
                out += if chars.next_if_eq(&'^').is_some() {
                    "[^"
                } else {
                    "["
                };
                let mut empty = true;
                loop {
                    let first = match chars.next()? {
                        ']' => break,
                        '\\' => chars.next()?,
                        c => c,
                    };
                    empty = false;
                    let last = match chars.next_if_eq(&'-') {
                        Some(_) => match chars.next()? {
                            '\\' => chars.next()?,
                            c => c,
                        },
                        None => first,
                    };
                    out += &format!("\\x{{{:x}}}-\\x{{{:x}}}", first as u32, last as u32);
                    if last < first {
                        return None;
                    }
                }
                if empty {
                    return None;
                }
                out.push(']');
            }
            c => out += &exact(c),
        }
    }
    Some(out + "(?:/.*)?$")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_match_decides() {
        for (lines, path, excluded) in [
            ("*.md", "a.md", true),
            ("*.md", "d/a.md", false),
            ("**/*.md", "a.md", true),
            ("**/*.md", "d/e/a.md", true),
            ("**.log", "d/a.log", true),
            ("**.log", "a.logs", false),
            ("**", "a/b", true),
            ("[[]id[\\]]", "[id]", true),
            ("node_modules", "node_modules/a/b", true),
            ("node_modules", "x/node_modules", false),
            ("*/*.md", "d/a.md", true),
            ("*/*.md", "d/e/a.md", false),
            ("foo\n!foo/bar", "foo/bar", false),
            ("foo\n!foo/bar", "foo/baz", true),
            ("*\n!src", "src/main.rs", false),
            ("*\n!src", "README", true),
            ("!top.md\n*.md", "top.md", true),
            (" # x", "# x", true),
            ("# x", "x", false),
            ("/abs/./x/", "abs/x", true),
            ("a[0-9].txt", "a7.txt", true),
            ("a[^0-9].txt", "a7.txt", false),
            ("a\\*", "a*", true),
            ("a\\*", "ab", false),
            ("tmp/**", "tmp/a/b", true),
            ("\u{feff}a.b\r\n", "a.b", true),
            ("a.b", "aXb", false),
        ] {
            let patterns = Patterns::parse(lines.as_bytes()).expect(lines);
            assert_eq!(patterns.exclude(path), excluded, "{lines:?} {path}");
        }
        for bad in ["!", "a[", "a\\", "[]"] {
            assert!(Patterns::parse(bad.as_bytes()).is_err(), "{bad}");
        }
        assert_eq!(Patterns::parse(b"a\n\n!").expect_err("bad").lines[0].first, 3);
    }

    #[test]
    fn a_directory_is_left_unread_when_nothing_in_it_returns() {
        let patterns = Patterns::parse(b"target\nsrc\n!src/keep\n!doc/*.md").expect("patterns");
        assert!(patterns.exclude_all_below("target"));
        assert!(!patterns.exclude_all_below("src"));
        assert!(!patterns.exclude_all_below("doc"));
        let patterns = Patterns::all_but("web/*/package.json").expect("patterns");
        assert!(!patterns.exclude_all_below("web/ui") && patterns.exclude_all_below("web/ui/node_modules"));
    }
}
