//! Binds of Docker's data root. Portainer's agent, log shippers and backup tools name it to reach volumes and logs.
//!
//! Such a bind gets the same path in our data root, unless that would hide files at Docker's path.

use std::io;
use std::path::{Path, PathBuf};

pub const ROOT: &str = "/var/lib/docker";
/// The directories that have the same layout in both data roots.
pub const TREES: [&str; 2] = ["volumes", "containers"];
/// A [`List`] may stop after this many names.
pub const NAMES_NEEDED: usize = 256;
/// Also ends a loop of links.
const DEPTH_MAX: usize = 16;

/// Reads the names in a directory of the host.
pub type List<'a> = &'a dyn Fn(&Path) -> io::Result<Vec<String>>;

#[derive(Debug, PartialEq, Eq)]
pub enum Source {
    /// Bound as it is.
    Unrelated,
    /// This path is bound instead.
    Redirected(PathBuf),
    /// A new container gets this path instead, with a warning: other binds have put files at Docker's path.
    Hiding(PathBuf, String),
    /// Bound as it is, with this warning.
    Misleading(String),
}

/// Decides for a clean, absolute `source`. The caller has ruled out that [`ROOT`] is a link to `data_root`.
pub fn resolve(source: &Path, read_only: bool, data_root: &Path, list: List<'_>) -> Source {
    let Ok(rest) = source.strip_prefix(ROOT) else {
        return Source::Unrelated;
    };
    let is_root = rest.as_os_str().is_empty();
    if source.starts_with(data_root) || !(is_root || TREES.iter().any(|tree| rest.starts_with(tree))) {
        return Source::Unrelated;
    }
    let ours: PathBuf = data_root.iter().chain(rest).collect();
    // A volume or container is judged as a whole, so that no two binds of it disagree.
    let object = |root: &Path| -> PathBuf { root.iter().chain(rest.iter().take(2)).collect() };
    let (in_dockers, in_ours) = (object(Path::new(ROOT)), object(data_root));
    let why = if has_data(&in_dockers, list) {
        format!(
            "Docker's old data is still in {}. Move that away, or bind {}",
            in_dockers.display(),
            ours.display()
        )
    } else if is_root && !read_only {
        // A dockerd in the container would take over the data root.
        format!("it is writable. Make it read-only, or bind {}", ours.display())
    } else if list(&in_ours).is_err() {
        // The user's own directory must not be created among the daemon's.
        format!("{} does not exist", in_ours.display())
    } else if has_files(&in_dockers, list) {
        let warning = format!(
            "the bind of {} shows Shoal's data, without the host's own directories there: bind each of those too",
            source.display()
        );
        return Source::Hiding(ours, warning);
    } else {
        return Source::Redirected(ours);
    };
    Source::Misleading(format!(
        "the bind of {} does not show Shoal's data: {why}",
        source.display()
    ))
}

/// Whether a path in [`ROOT`] has files, apart from those in directories that binds may have created in one of the [`TREES`].
pub fn has_data(path: &Path, list: List<'_>) -> bool {
    let is_tree = TREES.iter().any(|tree| path == Path::new(ROOT).join(tree));
    any_entry(path, list, |entry| match is_tree {
        // dockerd leaves `metadata.db` among its volumes, and names its containers' directories by id.
        true => {
            let is_id = entry.file_name().is_some_and(|name| name.len() == 64);
            list(entry).is_err() || is_id && has_files(entry, list)
        }
        false if path == Path::new(ROOT) => has_data(entry, list),
        false => list(entry).is_err() || has_files(entry, list),
    })
}

fn has_files(path: &Path, list: List<'_>) -> bool {
    any_entry(path, list, |entry| {
        entry.iter().count() > DEPTH_MAX || list(entry).is_err() || has_files(entry, list)
    })
}

/// Also true for a file, and for a directory that cannot be read completely.
fn any_entry(path: &Path, list: List<'_>, test: impl Fn(&Path) -> bool) -> bool {
    match list(path) {
        Ok(names) => names.len() >= NAMES_NEEDED || names.iter().any(|name| test(&path.join(name))),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `source` and `left` are below Docker's root.
    fn outcome(source: &str, read_only: bool, left: &str) -> String {
        let all = [
            format!("{ROOT}{left}"),
            "/s/volumes/v/_data".into(),
            "/s/containers/c".into(),
        ];
        let list = |dir: &Path| {
            let below: Vec<_> = all
                .iter()
                .filter_map(|path| Path::new(path).strip_prefix(dir).ok())
                .collect();
            let names = below.iter().filter_map(|rest| rest.iter().next()?.to_str());
            match below.is_empty() {
                true => Err(io::ErrorKind::NotFound.into()),
                false if dir.ends_with("f") || dir.ends_with("metadata.db") => {
                    Err(io::ErrorKind::NotADirectory.into())
                }
                false => Ok(names.map(str::to_owned).collect()),
            }
        };
        match resolve(
            Path::new(&format!("{ROOT}{source}")),
            read_only,
            Path::new("/s"),
            &list,
        ) {
            Source::Unrelated => "unrelated".into(),
            Source::Redirected(path) => path.display().to_string(),
            Source::Misleading(warning) | Source::Hiding(_, warning) => warning,
        }
    }

    #[test]
    fn binds_are_redirected_unless_that_hides_data() {
        for (source, left, expected) in [
            ("", "/volumes", "/s"),
            ("/volumes", "-elsewhere", "/s/volumes"),
            ("/volumes", "/containers/old", "/s/volumes"),
            (
                "/volumes/v/_data/sub",
                "/volumes/old/_data/f",
                "/s/volumes/v/_data/sub",
            ),
            ("/volumes/v/_data", "/volumes/v/_data", "/s/volumes/v/_data"),
            ("/containers/c/c-json.log", "", "/s/containers/c/c-json.log"),
            ("/volumes", "/volumes/typo/_data/sub", "/s/volumes"),
            ("", "/overlay2", "/s"),
            ("/volumes2", "", "unrelated"),
            ("-data", "", "unrelated"),
        ] {
            assert_eq!(outcome(source, true, left), expected);
        }
        for (source, left, warning) in [
            ("", "/image/f", "old data"),
            (
                "/containers",
                format!("/containers/{:064}/f", 0).as_str(),
                "old data",
            ),
            ("/volumes", "/volumes/portainer/data/f", "shows Shoal's data"),
            ("", "", "writable"),
            ("/volumes", "/volumes/metadata.db", "old data"),
            ("/volumes/v/_data/sub", "/volumes/v/_data/f", "old data"),
            ("/containers/mine/config", "", "does not exist"),
        ] {
            assert!(outcome(source, false, left).contains(warning), "{source} {left}");
        }
    }
}
