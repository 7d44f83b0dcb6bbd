//! Files of this host as a tar stream.

use super::rename::{CopyPath, Destination, base};
use crate::commands::upload::{Archive, walk};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

/// What is to be copied.
pub struct Source {
    pub given: CopyPath,
    /// Where it is read: behind the link, if links are followed.
    path: PathBuf,
}

impl Source {
    pub fn find(path: &str, follow: bool) -> Result<Source> {
        let found = fs::symlink_metadata(path).with_context(|| format!("lstat {path}"))?;
        let mut read = PathBuf::from(path);
        let mut is_dir = found.is_dir();
        if follow && found.is_symlink() {
            read = fs::canonicalize(path).with_context(|| format!("follow {path}"))?;
            is_dir = fs::metadata(&read)
                .with_context(|| format!("stat {}", read.display()))?
                .is_dir();
        }
        let given = CopyPath {
            path: path.to_owned(),
            exists: true,
            is_dir,
        };
        Ok(Source { given, path: read })
    }
}

/// Writes the archive that the daemon unpacks. Names begin with the source's last name, renamed as planned.
pub fn pack(source: &Source, destination: &Destination, archive: &mut Archive) -> Result<()> {
    let top = base(&source.given.path);
    walk(&source.path, |path, below, found| {
        let name = match below.to_string_lossy().as_ref() {
            "" => destination.name(&top),
            below => destination.name(&format!("{top}/{below}")),
        };
        // The root of this host by its own name is nothing to make in a container.
        let name = match name.trim_start_matches('/') {
            "" => ".",
            name => name,
        };
        archive.add(path, Path::new(name), found)?;
        Ok(true)
    })
}

#[cfg(test)]
mod tests {
    use super::super::rename::{clean, directory};
    use super::*;

    #[test]
    fn a_tree_with_links_is_renamed_and_read_back() {
        let dir = std::env::temp_dir().join(format!("shoal-cp-{}", std::process::id()));
        fs::create_dir_all(dir.join("d/e")).unwrap();
        fs::write(dir.join("d/e/f"), "abc").unwrap();
        fs::hard_link(dir.join("d/e/f"), dir.join("d/e/h")).unwrap();
        std::os::unix::fs::symlink("e", dir.join("d/l")).unwrap();
        let source = Source::find(&clean(&format!("{}/d", dir.display())), false).unwrap();
        let destination = Destination {
            directory: directory("/x"),
            rename: Some(("d".into(), "new".into())),
        };
        let mut bytes = Vec::new();
        Archive::write(&mut bytes, |archive| pack(&source, &destination, archive)).unwrap();
        fs::remove_dir_all(&dir).unwrap();
        let mut names = Vec::new();
        for entry in tar::Archive::new(&bytes[..]).entries().unwrap() {
            let entry = entry.unwrap();
            let link = entry.link_name().unwrap().map(|l| l.display().to_string());
            names.push((entry.path().unwrap().display().to_string(), link));
        }
        let name = |name: &str, link: Option<&str>| (name.to_owned(), link.map(str::to_owned));
        assert_eq!(
            names,
            [
                name("new", None),
                name("new/e", None),
                name("new/e/f", None),
                name("new/e/h", Some("new/e/f")),
                name("new/l", Some("e")),
            ]
        );
    }
}
