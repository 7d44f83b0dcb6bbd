//! A git URL with its fragment and query, and the ref that it selects on the server.

use super::percent_decoded;
use shoal_api_types::go::parse_bool;
use shoal_node_core_host::binds::clean;
use std::collections::BTreeSet;

/// A git repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Git {
    /// `https://…`, `git://…`, `ssh://…` or `user@host:path`; never begins with `-`.
    pub remote: String,
    /// A branch, tag or commit; empty is the remote's HEAD. Never begins with `-`.
    pub reference: String,
    /// Clean and relative; empty is the whole.
    pub directory: String,
    /// `--keep-git-dir`.
    pub keep_git_dir: bool,
    /// The commit or annotated tag that it has to be, or a prefix of its id.
    pub checksum: Option<String>,
    /// `submodules=false`.
    pub skip_submodules: bool,
    /// `mtime=commit`: files get the time of the commit.
    pub commit_time: bool,
    /// `fetch-by-commit`: the checksum is fetched, wherever the ref points now.
    pub fetch_by_commit: bool,
}

/// What a reference resolves to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GitRef {
    /// `refs/heads/main`. Empty for a commit, and for a HEAD that is on no branch.
    pub name: String,
    /// The id of the commit, or of the annotated tag.
    pub object: String,
}

impl Git {
    /// The ref, if the URL says it all, so that the server need not be asked.
    pub fn pinned(&self) -> Option<GitRef> {
        if is_full_id(&self.reference) {
            return Some(GitRef {
                name: String::new(),
                object: self.reference.clone(),
            });
        }
        let object = self
            .checksum
            .clone()
            .filter(|id| self.fetch_by_commit && is_full_id(id))?;
        let name = match self.reference.as_str() {
            name if name.is_empty() || name.starts_with("refs/") => name.to_owned(),
            branch => format!("refs/heads/{branch}"),
        };
        Some(GitRef { name, object })
    }

    /// The pattern for `git ls-remote`.
    pub fn pattern(&self) -> &str {
        match self.reference.as_str() {
            "" => "HEAD",
            reference => reference,
        }
    }

    /// Finds the reference in the output of `git ls-remote --symref`. A branch wins over a tag of the same name.
    pub fn resolve(&self, listing: &str) -> Result<GitRef, String> {
        let lines = || listing.lines().filter_map(|line| line.split_once('\t'));
        let find = |name: &str| {
            let (object, _) = lines().find(|(object, listed)| *listed == name && is_full_id(object))?;
            Some(GitRef {
                name: name.to_owned(),
                object: object.to_owned(),
            })
        };
        let wanted = self.pattern();
        let found = if wanted == "HEAD" {
            let mut heads = lines().filter(|(_, listed)| *listed == "HEAD");
            let branch = heads.find_map(|(target, _)| target.strip_prefix("ref: "));
            let name = branch
                .filter(|name| name.starts_with("refs/"))
                .unwrap_or_default();
            find("HEAD").map(|head| GitRef {
                name: name.to_owned(),
                ..head
            })
        } else {
            let prefixes = ["", "refs/", "refs/heads/", "refs/tags/"];
            prefixes
                .iter()
                .find_map(|prefix| find(&format!("{prefix}{wanted}")))
        };
        let short_id = ((7..64).contains(&wanted.len()) && is_hex(wanted)).then(|| GitRef {
            name: String::new(),
            object: wanted.to_owned(),
        });
        found
            .or(short_id)
            .ok_or_else(|| format!("repository does not contain ref {wanted}"))
    }

    /// Checks `--checksum` against a commit and the object that led to it.
    pub fn verify(&self, commit: &str, object: &str) -> Result<(), String> {
        let Some(wanted) = &self.checksum else {
            return Ok(());
        };
        if !is_hex(wanted) {
            return Err(format!(
                "invalid checksum {wanted} for Git URL, expected hex commit hash"
            ));
        }
        let prefix = wanted.to_ascii_lowercase();
        match commit.starts_with(&prefix) || object.starts_with(&prefix) {
            true => Ok(()),
            false => Err(format!("expected checksum to match {wanted}, got {commit}")),
        }
    }
}

fn is_hex(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_hexdigit())
}

/// Of SHA-1 or SHA-256.
fn is_full_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && is_hex(text)
}

pub(super) fn repository(text: &str) -> Result<Git, String> {
    let (address, fragment) = text.split_once('#').unwrap_or((text, ""));
    let (remote, query) = address.split_once('?').unwrap_or((address, ""));
    let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
    let mut git = Git {
        remote: remote.to_owned(),
        reference: percent_decoded(reference),
        directory: percent_decoded(directory),
        ..Git::default()
    };
    let mut seen = BTreeSet::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        if !seen.insert(key) {
            return Err(format!("query {key:?} has multiple values"));
        }
        apply_query(&mut git, key, percent_decoded(value))?;
    }
    if let Some(checksum) = git.checksum.as_ref().filter(|_| git.reference.is_empty()) {
        git.reference.clone_from(checksum);
    }
    if git.fetch_by_commit && git.checksum.as_ref().is_some_and(|id| !is_full_id(id)) {
        return Err("fetch-by-commit requires a full commit SHA checksum".into());
    }
    if git.reference.starts_with('-') || git.reference.contains([':', '*']) {
        return Err(format!("invalid git ref {:?}", git.reference));
    }
    // From the root, so that it cannot lead out of the repository.
    git.directory = clean(&format!("/{}", git.directory))
        .trim_start_matches('/')
        .to_owned();
    Ok(git)
}

fn apply_query(git: &mut Git, key: &str, value: String) -> Result<(), String> {
    let flag = || match value.as_str() {
        "" => Ok(true),
        text => parse_bool(text).ok_or_else(|| format!("invalid {key} value: {value:?}")),
    };
    let set = |what: &str, field: &mut String, prefix: &str| {
        let new = format!("{prefix}{}", value.strip_prefix(prefix).unwrap_or(&value));
        if !field.is_empty() && *field != new {
            return Err(format!("{what} conflicts: {field:?} vs {new:?}"));
        }
        *field = new;
        Ok(())
    };
    match key {
        "keep-git-dir" => git.keep_git_dir = flag()?,
        "submodules" => git.skip_submodules = !flag()?,
        "fetch-by-commit" => git.fetch_by_commit = flag()?,
        _ if value.is_empty() => return Err(format!("query {key:?} has no value")),
        "ref" => set("ref", &mut git.reference, "")?,
        "branch" => set("ref", &mut git.reference, "refs/heads/")?,
        "tag" => set("ref", &mut git.reference, "refs/tags/")?,
        "subdir" => set("subdir", &mut git.directory, "")?,
        "commit" | "checksum" => git.checksum = Some(value),
        "mtime" if matches!(&*value, "checkout" | "commit") => git.commit_time = value == "commit",
        "mtime" => {
            return Err(format!(
                "invalid mtime value: {value:?}, expected checkout or commit"
            ));
        }
        _ => return Err(format!("unexpected query {key:?}")),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(tail: &str) -> Result<Git, String> {
        repository(&format!("https://h/r.git{tail}"))
    }

    #[test]
    fn queries_set_options_and_may_not_conflict() {
        let git = parsed("?submodules=false&mtime=commit&keep-git-dir&tag=refs/tags/v1").unwrap();
        assert!(git.skip_submodules && git.commit_time && git.keep_git_dir);
        assert_eq!(git.reference, "refs/tags/v1");
        let id = "a".repeat(40);
        let pinned = |tail: &str| parsed(tail).unwrap().pinned().map(|found| found.name);
        assert_eq!(pinned(&format!("?commit={id}")).as_deref(), Some(""));
        assert_eq!(pinned(&format!("?commit={id}#main")), None);
        let by_commit = pinned(&format!("?commit={id}&fetch-by-commit#main"));
        assert_eq!(by_commit.as_deref(), Some("refs/heads/main"));
        for (tail, error) in [
            ("?ref=a#b", "ref conflicts"),
            ("?tag=a&branch=a", "ref conflicts"),
            ("?ref=a&ref=a", "multiple values"),
            ("?ref=", "has no value"),
            ("?submodules=maybe", "invalid submodules value"),
            ("?ref=a:b", "invalid git ref"),
            ("?depth=1", "unexpected query"),
        ] {
            assert!(parsed(tail).unwrap_err().contains(error), "{tail}");
        }
    }

    #[test]
    fn an_abbreviated_checksum_is_verified_but_pins_nothing() {
        let (commit, tag) = ("ab12".repeat(10), "cd34".repeat(10));
        let git = |checksum: &str| parsed(&format!("?checksum={checksum}#v1")).unwrap();
        for prefix in ["ab12ab1", "AB12", "cd34cd3"] {
            assert_eq!(git(prefix).verify(&commit, &tag), Ok(()), "{prefix}");
            assert_eq!(git(prefix).pinned(), None);
        }
        assert!(
            git("b12ab12")
                .verify(&commit, &tag)
                .unwrap_err()
                .contains("expected checksum to match")
        );
        assert!(
            git("main")
                .verify(&commit, &tag)
                .unwrap_err()
                .contains("invalid checksum")
        );
        assert!(parsed("?checksum=ab12ab1&fetch-by-commit").is_err());
    }

    #[test]
    fn a_branch_wins_over_a_tag() {
        let [a, b] = ["a", "b"].map(|digit| digit.repeat(40));
        let listing = format!(
            "ref: refs/heads/main\tHEAD\n{a}\tHEAD\n{b}\trefs/tags/x\n{a}\trefs/heads/x\n{b}\trefs/tags/v1\n{b}\trefs/pull/1/head\n"
        );
        let name = |tail: &str| parsed(tail).unwrap().resolve(&listing).map(|found| found.name);
        for (tail, wanted) in [
            ("", "refs/heads/main"),
            ("#x", "refs/heads/x"),
            ("?tag=x", "refs/tags/x"),
            ("#v1", "refs/tags/v1"),
            ("#pull/1/head", "refs/pull/1/head"),
            ("#abcdef1", ""),
        ] {
            assert_eq!(name(tail).as_deref(), Ok(wanted), "{tail}");
        }
        assert_eq!(name("#gone").unwrap_err(), "repository does not contain ref gone");
    }
}
