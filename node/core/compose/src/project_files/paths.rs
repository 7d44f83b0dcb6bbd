//! Project paths such as `data/db`, `.` and `../shared`, and the names of their volumes.

use crate::names;

/// With a stack's name of 63 characters, a volume's name stays a valid file name.
const READABLE_MAX: usize = 160;

/// The part of `path` in `folder`; empty for the folder itself.
///
/// `..` does not contain the project: the way back into it depends on the checkout's name.
pub fn inside<'a>(path: &'a str, folder: &str) -> Option<&'a str> {
    let rest = match folder {
        _ if path == folder => "",
        "." => path,
        _ => path.strip_prefix(folder)?.strip_prefix('/')?,
    };
    (!matches!(rest.split('/').next(), Some(".." | "~"))).then_some(rest)
}

pub fn overlap(a: &str, b: &str) -> bool {
    inside(a, b).or(inside(b, a)).is_some()
}

/// `path` and the folders that contain it, innermost first.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    let all = std::iter::successors(Some(path), |path| match path.rsplit_once('/') {
        Some((parent, _)) => Some(parent),
        None => (*path != ".").then_some("."),
    });
    all.filter(move |folder| inside(path, folder).is_some())
}

pub fn join(folder: &str, rest: &str) -> String {
    match rest {
        "" => folder.into(),
        _ => format!("{}/{rest}", folder.trim_end_matches('/')),
    }
}

/// As a Compose file has it.
pub fn shown(path: &str) -> String {
    match path.split('/').next() {
        Some("." | ".." | "~") => path.into(),
        _ => format!("./{path}"),
    }
}

/// Without the `.`, `..` or `~` that it begins with.
fn names(path: &str) -> Vec<&str> {
    path.split('/')
        .skip_while(|name| matches!(*name, "." | ".." | "~"))
        .collect()
}

/// Whether the node's path `host` may be `path` in another checkout. Nothing tells that of the project's own folder.
pub fn fits(host: &str, path: &str) -> bool {
    let names = names(path);
    !names.is_empty() && host.ends_with(&format!("/{}", names.join("/")))
}

/// Whether both may be one folder, seen from two project directories.
pub fn is_respelled(a: &str, b: &str) -> bool {
    let (a, b) = (names(a), names(b));
    a.is_empty() == b.is_empty() && (a.ends_with(&b) || b.ends_with(&a))
}

/// Stored data depends on this name.
pub fn volume_name(stack: &str, path: &str) -> String {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    let plain = path.replace('/', "--");
    if plain.len() <= READABLE_MAX && plain.chars().all(is_valid) && plain.replace("--", "/") == path {
        return format!("{stack}_bind.{plain}");
    }
    let readable = plain.replace(|c| !is_valid(c), "");
    format!(
        "{stack}_bind-{:.READABLE_MAX$}-{}",
        readable.trim_matches('-'),
        names::hash(path)
    )
}

/// The reverse of [`volume_name`], for a name without a hash.
pub fn of_volume(stack: &str, volume: &str) -> Option<String> {
    Some(
        volume
            .strip_prefix(stack)?
            .strip_prefix("_bind.")?
            .replace("--", "/"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_has_its_own_lasting_name() {
        assert_eq!(volume_name("s", "pg_data/db"), "s_bind.pg_data--db");
        let paths = [".", "a/b", "a--b", "a-/b", "a/-b", "../a", "~/a", "a b", "ab"];
        let names: std::collections::BTreeSet<_> = paths.map(|path| volume_name("s", path)).into();
        assert_eq!(names.len(), paths.len());
        for path in paths {
            assert!(of_volume("s", &volume_name("s", path)).is_none_or(|found| found == path));
        }
    }

    #[test]
    fn the_project_contains_nothing_outside_it() {
        assert!(ancestors("a/b").eq(["a/b", "a", "."]));
        assert!(ancestors("../../a").eq(["../../a", "../.."]));
        assert!(!overlap("ab", "a") && !overlap("~/a", ".") && !overlap("..", "."));
    }
}
