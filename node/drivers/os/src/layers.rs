//! Paths in a root file system that is not mounted: the layers of an overlay are walked one name at a time, by descriptor.
//! No path of the container's is ever given to the kernel as a whole, so nothing in it leads outside.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{AtFlags, FileType, Mode, OFlags, fstat, openat, readlinkat, statat};
use rustix::io::Errno;

use crate::descriptor::{kind, subdirectory};
use crate::overlay;

/// As the kernel has it for one path.
const LINKS_MAX: u32 = 40;

/// The layers, top first.
pub struct Layers {
    roots: Vec<OwnedFd>,
}

/// A path that leads to nothing.
pub struct Missing {
    /// The directories on the way that are there, with their names, from the root on.
    pub parents: Vec<(Vec<u8>, OwnedFd)>,
    /// What comes after them.
    pub names: Vec<Vec<u8>>,
}

/// One directory as it appears: the same directory in each layer that shows through, top first. Empty for the root.
struct Directory(Vec<OwnedFd>);

enum Entry {
    File(OwnedFd),
    Directory(Directory),
    Symlink(Vec<u8>),
    Nothing,
}

impl Layers {
    pub fn open<'a>(directories: impl IntoIterator<Item = &'a Path>) -> io::Result<Layers> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let roots = directories.into_iter();
        let roots = roots.map(|path| Ok(rustix::fs::open(path, flags, Mode::empty())?));
        Ok(Layers {
            roots: roots.collect::<io::Result<_>>()?,
        })
    }

    /// The beginning of a regular file, at most `bytes_max`; `None` if there is none.
    pub fn read(&self, path: &str, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
        let Entry::File(fd) = self.find(path)? else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        File::from(fd).take(bytes_max as u64).read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    /// Whether the path is a directory.
    pub fn is_dir(&self, path: &str) -> io::Result<bool> {
        Ok(matches!(self.find(path)?, Entry::Directory(_)))
    }

    /// The permissions of a directory; `None` if there is none.
    pub fn mode_of_dir(&self, path: &str) -> io::Result<Option<u32>> {
        let Entry::Directory(Directory(shown)) = self.find(path)? else {
            return Ok(None);
        };
        let stat = shown.first().map(fstat).transpose()?;
        Ok(stat.map(|stat| stat.st_mode & 0o7777))
    }

    /// The permissions and the owner of a regular file; `None` if there is none.
    pub fn mode_and_owner(&self, path: &str) -> io::Result<Option<(u32, u32)>> {
        let Entry::File(fd) = self.find(path)? else {
            return Ok(None);
        };
        let stat = fstat(&fd)?;
        Ok(Some((stat.st_mode & 0o7777, stat.st_uid)))
    }

    /// What there would have to be made for something to be at this path; `None` if something is.
    pub fn missing(&self, path: &str) -> io::Result<Option<Missing>> {
        Ok(self.walk(path, &mut Vec::new())?.err())
    }

    /// Where the path leads by the layers' links, whether or not something is there.
    pub fn resolve(&self, path: &str) -> io::Result<String> {
        let mut names = Vec::new();
        if let Err(missing) = self.walk(path, &mut names)? {
            names = missing
                .parents
                .into_iter()
                .map(|(name, _)| name)
                .chain(missing.names)
                .collect();
        }
        Ok(format!("/{}", String::from_utf8_lossy(&names.join(&b'/'))))
    }

    fn find(&self, path: &str) -> io::Result<Entry> {
        Ok(self.walk(path, &mut Vec::new())?.unwrap_or(Entry::Nothing))
    }

    /// `reached` receives the names that lead to the entry without links.
    fn walk(&self, path: &str, reached: &mut Vec<Vec<u8>>) -> io::Result<Result<Entry, Missing>> {
        let mut todo: Vec<Vec<u8>> = names(path.as_bytes()).collect();
        let mut trail: Vec<(Vec<u8>, Directory)> = Vec::new();
        let mut links = 0;
        while let Some(name) = todo.pop() {
            if name == b".." {
                trail.pop();
                continue;
            }
            let here = trail.last().map_or(&self.roots, |(_, directory)| &directory.0);
            match look(here, &name)? {
                Entry::Directory(directory) => trail.push((name, directory)),
                Entry::File(fd) => {
                    reached.extend(trail.into_iter().map(|(name, _)| name).chain([name]));
                    return Ok(Ok(if todo.is_empty() {
                        Entry::File(fd)
                    } else {
                        Entry::Nothing
                    }));
                }
                Entry::Nothing => return Ok(Err(missing(trail, name, todo))),
                Entry::Symlink(target) => {
                    links += 1;
                    if links > LINKS_MAX {
                        return Err(Errno::LOOP.into());
                    }
                    if target.starts_with(b"/") {
                        trail.clear();
                    }
                    todo.extend(names(&target));
                }
            }
        }
        reached.extend(trail.iter().map(|(name, _)| name.clone()));
        let found = trail
            .pop()
            .map_or(Directory(Vec::new()), |(_, directory)| directory);
        Ok(Ok(Entry::Directory(found)))
    }
}

/// `name` is not in the last directory of `trail`; `todo` would come after it, last name first.
fn missing(trail: Vec<(Vec<u8>, Directory)>, name: Vec<u8>, todo: Vec<Vec<u8>>) -> Missing {
    let mut names = vec![name];
    for name in todo.into_iter().rev() {
        match &name[..] {
            b".." => drop(names.pop()),
            _ => names.push(name),
        }
    }
    let shown = |(name, directory): (Vec<u8>, Directory)| Some((name, directory.0.into_iter().next()?));
    Missing {
        parents: trail.into_iter().filter_map(shown).collect(),
        names,
    }
}

/// Last name first.
fn names(path: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let names = path.split(|&b| b == b'/').rev();
    names
        .filter(|name| !matches!(*name, b"" | b"."))
        .map(<[u8]>::to_vec)
}

fn look(layers: &[OwnedFd], name: &[u8]) -> io::Result<Entry> {
    let mut shown = Vec::new();
    for layer in layers {
        let stat = match statat(layer, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT | Errno::NOTDIR) => continue,
            stat => stat?,
        };
        if overlay::is_whiteout(&stat) {
            break;
        }
        if kind(&stat) == FileType::Directory {
            let directory = subdirectory(layer, name)?;
            let opaque = overlay::is_opaque(&directory);
            shown.push(directory);
            if opaque {
                break;
            }
            continue;
        }
        if !shown.is_empty() {
            break;
        }
        return match kind(&stat) {
            FileType::Symlink => Ok(Entry::Symlink(readlinkat(layer, name, Vec::new())?.into_bytes())),
            FileType::RegularFile => {
                let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
                let fd = openat(layer, name, flags, Mode::empty())?;
                match kind(&fstat(&fd)?) {
                    // Its owner or mode was changed and nothing else: the data is a layer below's.
                    FileType::RegularFile if overlay::lacks_data(&fd) => continue,
                    FileType::RegularFile => Ok(Entry::File(fd)),
                    _ => Ok(Entry::Nothing),
                }
            }
            _ => Ok(Entry::Nothing),
        };
    }
    Ok(match shown.is_empty() {
        true => Entry::Nothing,
        false => Entry::Directory(Directory(shown)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn the_top_layer_wins_and_lower_ones_show_through() {
        let dir = tempfile::tempdir().unwrap();
        let (top, low) = (dir.path().join("top"), dir.path().join("low"));
        for name in ["top/etc", "top/gone", "low/etc", "low/usr/etc", "low/lnk"] {
            fs::create_dir_all(dir.path().join(name)).unwrap();
        }
        fs::write(low.join("etc/passwd"), "low").unwrap();
        fs::write(low.join("etc/group"), "group").unwrap();
        fs::write(low.join("usr/etc/deep"), "deep").unwrap();
        fs::write(top.join("etc/passwd"), "top").unwrap();
        symlink("/usr/etc", low.join("lnk/abs")).unwrap();
        symlink("../../../../usr/./etc/deep", low.join("lnk/up")).unwrap();
        symlink("/lnk/loop", low.join("lnk/loop")).unwrap();
        symlink("/etc/hostname", top.join("etc/outside")).unwrap();
        let layers = Layers::open([top.as_path(), low.as_path()]).unwrap();
        let text = |path: &str| {
            let bytes = layers.read(path, 100).unwrap();
            bytes.map(|bytes| String::from_utf8(bytes).unwrap())
        };
        assert_eq!(text("/etc/passwd").as_deref(), Some("top"));
        assert_eq!(text("etc/group").as_deref(), Some("group"));
        assert_eq!(text("/lnk/abs/deep").as_deref(), Some("deep"));
        assert_eq!(text("/lnk/up").as_deref(), Some("deep"), ".. stops at the root");
        assert_eq!(text("/etc/outside"), None, "not the host's file");
        assert_eq!(text("/etc"), None);
        let copied = top.join("etc/group");
        fs::write(&copied, [0u8; 5]).unwrap();
        let flags = rustix::fs::XattrFlags::empty();
        rustix::fs::setxattr(&copied, "user.overlay.metacopy", b"", flags).unwrap();
        assert_eq!(
            text("etc/group").as_deref(),
            Some("group"),
            "only its mode changed"
        );
        assert!(layers.read("/lnk/loop", 1).is_err());
        assert!(layers.is_dir("/usr/etc").unwrap() && !layers.is_dir("/nope").unwrap());
        assert_eq!(layers.read("/etc/group", 2).unwrap().unwrap().len(), 2);
        assert!(layers.missing("/lnk/abs/deep").unwrap().is_none());
        let missing = layers.missing("/lnk/abs/a/./b").unwrap().unwrap();
        let parents: Vec<&[u8]> = missing.parents.iter().map(|(name, _)| &name[..]).collect();
        assert_eq!(
            (parents, missing.names),
            (vec![&b"usr"[..], b"etc"], vec![b"a".into(), b"b".into()])
        );
    }
}
