//! A container's archive unpacked on this host. What comes from a container is not trusted: no entry is placed through a
//! link, and nothing leaves the directory.

use super::rename::Destination;
use anyhow::{Context, Result, bail, ensure};
use shoal_cli_platform::file::{self, Access, Special};
use shoal_cli_platform::path::{canonical, is_valid_name};
use std::collections::HashMap;
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use tar::{Archive, Entry, EntryType};

/// Entries that this system cannot store are reported and skipped, and fail the call once the others are unpacked.
pub fn extract(source: impl Read, destination: &Destination) -> Result<()> {
    let top = PathBuf::from(&destination.directory);
    let mut archive = Archive::new(source);
    // Set last: they change while directories are filled, and a directory may not be writable to us.
    let mut directories: Vec<(PathBuf, u32, i64)> = Vec::new();
    let (mut names, mut skipped) = (Names::default(), 0);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let name = destination.name(&String::from_utf8_lossy(&entry.path_bytes()));
        let unpacked = target_path(&top, &name).and_then(|path| {
            names.claim(&path)?;
            one(&mut entry, &top, &path, destination).with_context(|| format!("unpack {name}"))
        });
        match unpacked {
            Err(error) if error.downcast_ref().is_some_and(is_unsupported) => {
                eprintln!("could not create {name:?}: {}", error.root_cause());
                skipped += 1;
            }
            unpacked => directories.extend(unpacked?),
        }
    }
    for (path, mode, mtime) in directories.into_iter().rev() {
        // Replaced by a link since? Then it is not ours to touch.
        if fs::symlink_metadata(&path).is_ok_and(|m| m.is_dir()) {
            file::set_mode(&path, mode)?;
            file::set_time(&path, mtime)?;
        }
    }
    ensure!(
        skipped == 0,
        "skipped {skipped} of the files, which cannot be stored here: save a tar archive to keep them"
    );
    Ok(())
}

fn is_unsupported(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Unsupported
}

fn unsupported(why: String) -> anyhow::Error {
    io::Error::new(io::ErrorKind::Unsupported, why).into()
}

/// The paths so far, by their lower-case form. The file systems of macOS and Windows usually ignore case.
#[derive(Default)]
struct Names(HashMap<String, PathBuf>);

impl Names {
    /// Fails if the path would replace an earlier file that has another name in the archive.
    fn claim(&mut self, path: &Path) -> Result<()> {
        if cfg!(target_os = "linux") {
            return Ok(());
        }
        let first = self
            .0
            .entry(path.to_string_lossy().to_lowercase())
            .or_insert_with(|| path.into());
        match first != path
            && path.symlink_metadata().is_ok()
            && canonical(&*first).ok() == canonical(path).ok()
        {
            true => Err(unsupported(format!(
                "its name differs only in case from {}",
                first.display()
            ))),
            false => Ok(()),
        }
    }
}

/// Where an entry goes. Every directory on the way is a directory, made if it is missing.
fn target_path(top: &Path, name: &str) -> Result<PathBuf> {
    let mut path = top.to_owned();
    let parts: Vec<_> = name
        .split('/')
        .filter(|part| !matches!(*part, "" | "."))
        .collect();
    for (at, part) in parts.iter().enumerate() {
        ensure!(*part != "..", "invalid entry name {name:?}");
        if !is_valid_name(part) {
            return Err(unsupported(format!("{part:?} is not a valid name on Windows")));
        }
        path.push(part);
        if at + 1 == parts.len() {
            break;
        }
        match fs::symlink_metadata(&path) {
            Ok(found) if found.is_dir() => {}
            Ok(_) => bail!("{} is not a directory", path.display()),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                fs::create_dir(&path).with_context(|| format!("mkdir {}", path.display()))?;
            }
            Err(e) => return Err(e).with_context(|| format!("lstat {}", path.display())),
        }
    }
    Ok(path)
}

/// Makes one entry; a directory's attributes are left for later.
fn one(
    entry: &mut Entry<'_, impl Read>,
    top: &Path,
    path: &Path,
    destination: &Destination,
) -> Result<Option<(PathBuf, u32, i64)>> {
    let kind = entry.header().entry_type();
    let is_file = matches!(
        kind,
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse
    );
    let mode = entry.header().mode()? & 0o7777;
    let mtime = i64::try_from(entry.header().mtime()?).unwrap_or(0);
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() && kind.is_dir() => {
            return Ok((path != top).then(|| (path.to_owned(), mode, mtime)));
        }
        Ok(found) if found.is_dir() => {
            bail!(
                "cannot overwrite directory {:?} with non-directory",
                path.display().to_string()
            )
        }
        Ok(_) if kind.is_dir() => {
            bail!(
                "cannot overwrite non-directory {:?} with directory",
                path.display().to_string()
            )
        }
        Ok(_) if !is_file => fs::remove_file(path)?,
        _ => {}
    }
    match kind {
        EntryType::Directory => {
            fs::create_dir(path)?;
            return Ok(Some((path.to_owned(), mode, mtime)));
        }
        _ if is_file => write_file(entry, path, mode)?,
        EntryType::Symlink => {
            let target = entry.link_name_bytes().unwrap_or_default();
            file::symlink(&String::from_utf8_lossy(&target), path)?;
        }
        EntryType::Link => {
            let target = entry.link_name_bytes().unwrap_or_default();
            let target = target_path(top, &destination.name(&String::from_utf8_lossy(&target)))?;
            if fs::symlink_metadata(&target)?.is_symlink() {
                bail!("hard link to a symbolic link");
            }
            fs::hard_link(target, path)?;
            return Ok(None);
        }
        EntryType::Fifo | EntryType::Char | EntryType::Block => {
            let header = entry.header();
            let numbers = || {
                io::Result::Ok((
                    header.device_major()?.unwrap_or(0),
                    header.device_minor()?.unwrap_or(0),
                ))
            };
            let special = match kind {
                EntryType::Fifo => Special::Fifo,
                EntryType::Char => Special::Character(numbers()?),
                _ => Special::Block(numbers()?),
            };
            match file::create_special(path, special, mode) {
                // It holds no data.
                Err(error) if is_unsupported(&error) => {
                    eprintln!("WARNING: skipped the device or pipe {path:?}");
                    return Ok(None);
                }
                created => created?,
            }
        }
        _ => return Ok(None),
    }
    file::set_time(path, mtime)?;
    Ok(None)
}

/// Gives the file its name only when it is complete. Unlike a `Draft` it is not synced, since there may be many.
fn write_file(entry: &mut Entry<'_, impl Read>, path: &Path, mode: u32) -> Result<()> {
    // Windows sets no mode afterwards, so there the folder decides.
    let access = if cfg!(windows) {
        Access::Default
    } else {
        Access::Private
    };
    let part = path.with_file_name(format!(".shoal-{:016x}.tmp", RandomState::new().hash_one(path)));
    let created = file::create_new(&part, access)?;
    let mut write = |mut created: fs::File| {
        ensure!(
            io::copy(entry, &mut created)? == entry.size(),
            "the archive ends inside this file"
        );
        file::set_file_mode(&created, mode)?;
        drop(created);
        Ok(fs::rename(&part, path)?)
    };
    write(created).inspect_err(|_| drop(fs::remove_file(&part)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tar::{Builder, Header};

    fn archive(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
        let mut tar = Builder::new(Vec::new());
        for (name, kind, text) in entries {
            let mut header = Header::new_gnu();
            header.set_entry_type(*kind);
            header.set_mode(0o755);
            header.set_mtime(5);
            // By hand: the writer would refuse such names.
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            let data = if kind.is_file() { text.as_bytes() } else { b"" };
            if !kind.is_file() {
                header.as_old_mut().linkname[..text.len()].copy_from_slice(text.as_bytes());
            }
            header.set_size(data.len() as u64);
            header.set_cksum();
            tar.append(&header, data).unwrap();
        }
        tar.into_inner().unwrap()
    }

    #[test]
    fn a_cut_archive_keeps_the_previous_file() {
        let top = tempfile::tempdir().unwrap();
        fs::write(top.path().join("f"), "good").unwrap();
        let destination = Destination {
            directory: top.path().display().to_string(),
            rename: None,
        };
        for name in ["f", "new"] {
            assert!(
                extract(
                    &archive(&[(name, EntryType::Regular, "longer")])[..515],
                    &destination
                )
                .is_err()
            );
        }
        assert_eq!(fs::read_to_string(top.path().join("f")).unwrap(), "good");
        assert_eq!(fs::read_dir(top.path()).unwrap().count(), 1);
    }

    #[test]
    fn nothing_leaves_the_directory() {
        let dir = std::env::temp_dir().join(format!("shoal-extract-{}", std::process::id()));
        let (top, outside) = (dir.join("top"), dir.join("outside"));
        fs::create_dir_all(&top).unwrap();
        fs::create_dir_all(&outside).unwrap();
        fs::write(outside.join("f"), "mine").unwrap();
        let destination = Destination {
            directory: top.display().to_string(),
            rename: None,
        };
        let target = outside.display().to_string();
        use EntryType::{Directory, Link, Regular, Symlink};
        for (entries, fails) in [
            (vec![("../x", Regular, "1")], true),
            (vec![("l", Symlink, target.as_str()), ("l/x", Regular, "1")], true),
            (vec![("up", Symlink, "../outside"), ("up/x", Regular, "1")], true),
            (vec![("h", Link, "../outside/f")], true),
            (vec![("l2", Symlink, target.as_str()), ("h2", Link, "l2/f")], true),
            (vec![("g", Symlink, "../outside/f"), ("g", Regular, "new")], false),
            (
                vec![
                    ("d", Directory, ""),
                    ("d/f", Regular, "in"),
                    ("/abs", Regular, "in"),
                ],
                false,
            ),
        ] {
            let done = extract(&archive(&entries)[..], &destination);
            assert_eq!(done.is_err(), fails, "{entries:?}: {done:?}");
        }
        assert_eq!(fs::read_dir(&outside).unwrap().count(), 1);
        assert_eq!(fs::read_to_string(outside.join("f")).unwrap(), "mine");
        assert_eq!(fs::read_to_string(top.join("g")).unwrap(), "new");
        assert_eq!(fs::read_to_string(top.join("d/f")).unwrap(), "in");
        assert_eq!(fs::read_to_string(top.join("abs")).unwrap(), "in");
        fs::remove_dir_all(&dir).unwrap();
    }
}
