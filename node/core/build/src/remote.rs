//! Sources that are fetched: `https://host/file.tgz`, `https://host/repository.git#branch:directory`. For ADD, and for a
//! context that is no directory.

mod git;

use git::repository;
pub use git::{Git, GitRef};

const UNNAMED: &str = "__unnamed__";

/// A file behind a URL.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Url {
    pub url: String,
    /// What the file is called: the last part of the URL's path.
    pub name: String,
    /// `--checksum`: `sha256:…`.
    pub checksum: Option<String>,
}

impl Url {
    /// The classic builder takes no name from a path that ends with a slash.
    pub(crate) fn with_classic_name(mut self) -> Url {
        if self
            .url
            .split(['#', '?'])
            .next()
            .is_some_and(|path| path.ends_with('/'))
        {
            self.name = UNNAMED.to_owned();
        }
        self
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remote {
    Url(Url),
    Git(Git),
}

impl Remote {
    /// None for a path.
    pub fn parse(text: &str) -> Result<Option<Remote>, String> {
        let scheme = text
            .split_once("://")
            .map(|(scheme, _)| scheme.to_ascii_lowercase());
        let end = text.find(['#', '?']).unwrap_or(text.len());
        let git = match scheme.as_deref() {
            Some("git" | "ssh") => true,
            Some("http" | "https") => text[..end].ends_with(".git"),
            _ => by_ssh(text),
        };
        if !git && !matches!(scheme.as_deref(), Some("http" | "https")) {
            return Ok(None);
        }
        if text.chars().any(|c| c.is_control() || c == ' ') {
            return Err(format!(
                "{text:?} is not a valid URL: it contains whitespace or control characters"
            ));
        }
        Ok(Some(match git {
            true => Remote::Git(repository(text)?),
            false => Remote::Url(Url {
                url: text.to_owned(),
                name: name(&text[..end]),
                checksum: None,
            }),
        }))
    }

    /// A build's context: `github.com/user/repository` is one too.
    pub fn context(text: &str) -> Result<Option<Remote>, String> {
        match text.starts_with("github.com/") {
            true => Ok(Some(Remote::Git(repository(&format!("https://{text}"))?))),
            false => Remote::parse(text),
        }
    }
}

/// A text with the users and passwords of its HTTP URLs hidden. A user alone is often a token.
pub fn without_passwords(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for part in text.split_inclusive("://") {
        let end = part.find(|c: char| "/?#".contains(c) || c.is_whitespace());
        match part[..end.unwrap_or(part.len())].rfind('@') {
            Some(at) if shown.ends_with("http://") || shown.ends_with("https://") => {
                shown.extend(["xxxxx", &part[at..]])
            }
            _ => shown.push_str(part),
        }
    }
    shown
}

/// `git@host:path`.
fn by_ssh(text: &str) -> bool {
    let word = |text: &str, more: &str| {
        !text.is_empty()
            && !text.starts_with('-')
            && text
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || more.contains(c))
    };
    let parts = text
        .split_once('@')
        .and_then(|(user, rest)| Some((user, rest.split_once(':')?)));
    parts.is_some_and(|(user, (host, _))| word(user, "-_") && word(host, "-."))
}

fn name(url: &str) -> String {
    let path = url.split_once("://").and_then(|(_, rest)| rest.split_once('/'));
    let path = percent_decoded(path.map_or("", |(_, path)| path));
    let name = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    match name {
        "" | "." | ".." => UNNAMED.to_owned(),
        name => name.replace('\0', ""),
    }
}

/// With `%20` and its like replaced.
pub fn percent_decoded(text: &str) -> String {
    let (mut out, mut rest) = (Vec::new(), text.as_bytes());
    while let [first, tail @ ..] = rest {
        let digits = tail
            .get(..2)
            .filter(|_| *first == b'%')
            .and_then(|digits| std::str::from_utf8(digits).ok());
        match digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => {
                out.push(byte);
                rest = &tail[2..];
            }
            None => {
                out.push(*first);
                rest = tail;
            }
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_in_urls_are_hidden() {
        let kept = "a@b ssh://git@h/r https://h/@scope http://h a@b";
        assert_eq!(without_passwords(kept), kept);
        assert_eq!(
            without_passwords("ADD https://u:p@w@h/f http://token@h"),
            "ADD https://xxxxx@h/f http://xxxxx@h"
        );
        shoal_tests_mutate::mutations(&[kept, "https://ü:p@h/f"], 2000, |input| {
            let once = without_passwords(&String::from_utf8_lossy(input));
            assert_eq!(without_passwords(&once), once);
        });
    }

    #[test]
    fn remotes_are_told_from_paths() {
        let git = |text: &str| match Remote::parse(text) {
            Ok(Some(Remote::Git(git))) => format!("{} {} {}", git.remote, git.reference, git.directory),
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!(git("https://h/a/b.git#v1:doc/../src"), "https://h/a/b.git v1 src");
        assert_eq!(git("git@h.org:a/b.git#:/../x"), "git@h.org:a/b.git  x");
        assert_eq!(
            git("https://h/b.git?branch=x%20y&subdir=d"),
            "https://h/b.git refs/heads/x y d"
        );
        for (text, name) in [
            ("https://h/a/f.tgz?x=1", "f.tgz"),
            ("https://h/a%2Fb/", "b"),
            ("https://h", "__unnamed__"),
            ("http://h/%2e%2e", "__unnamed__"),
        ] {
            match Remote::parse(text) {
                Ok(Some(Remote::Url(url))) => assert_eq!(url.name, name, "{text}"),
                other => panic!("{text}: {other:?}"),
            }
        }
        for path in ["a/b", "./x.git", "github.com/a/b", "-x@h:p", "a:b"] {
            assert_eq!(Remote::parse(path), Ok(None), "{path}");
        }
        assert!(Remote::parse("https://h/b.git#-upload-pack=x").is_err());
        assert!(matches!(
            Remote::context("github.com/a/b"),
            Ok(Some(Remote::Git(_)))
        ));
    }
}
