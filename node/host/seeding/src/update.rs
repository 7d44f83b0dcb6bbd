//! Carries out a merge. New files are staged and synced first, so a crash or a full disk leaves each path in its old or new state.

use crate::merge::{Attributes, Entries, Entry, Kind, Merge, Plan, Volume, ancestors, parent};
use crate::state::{Applied, DIRECTORY, Sent};
use crate::tree::{Tree, at, decode, encode};
use parking_lot::Mutex;
use rustix::fs::{self, AtFlags, FileType, Gid, Mode, OFlags, RenameFlags, Uid};
use rustix::io::Errno;
use shoal_node_core_host::project_files::{NO_FILES, TOP};
use shoal_node_os::descriptor::{self, proc_path};
use shoal_node_os::listing::Listing;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

const STAGING: &str = ".shoal/staging";
const WITHDRAWN: &str = ".shoal/withdrawn";
/// More paths are synced with the whole file system, which waits for the writes of all containers.
const SYNCED_SINGLY_MAX: usize = 64;
pub const NAMED_MAX: usize = 3;
const WARNING_CHARS_MAX: usize = 400;

/// The tasks of a group start together.
static UPDATING: Mutex<()> = Mutex::new(());

pub struct Seed {
    /// What the task mounts: `files`, or a path in it.
    pub subpath: String,
    /// Names the content, or is `none`.
    pub version: String,
    /// The unpacked archive, if this node has it.
    pub layer: Option<PathBuf>,
    /// Paths in the subpath that are not withdrawn if the archive lacks them.
    pub ignored: Vec<String>,
}

impl Seed {
    pub(crate) fn ignored_paths(&self) -> Vec<String> {
        let full = |path| {
            encode(
                format!("{}/{path}", self.subpath)
                    .trim_end_matches('/')
                    .as_bytes(),
            )
        };
        self.ignored.iter().map(full).collect()
    }
}

/// Makes sure that the subpath exists, and has this version's changes.
pub fn apply(volume: &Path, seed: &Seed) -> io::Result<()> {
    let (volume, root) = (Tree::open(volume)?, encode(seed.subpath.as_bytes()));
    let is_current = || -> io::Result<bool> {
        let is_it =
            |applied: &Applied| applied.version == seed.version && (!applied.refused || seed.layer.is_none());
        Ok(Applied::load(&volume)?.get(&root).is_some_and(is_it) && volume.handle(&root)?.is_some())
    };
    if is_current()? {
        return Ok(());
    }
    let _turn = UPDATING.lock();
    if is_current()? {
        return Ok(());
    }
    check_layout(&volume)?;
    let layer = seed.layer.as_deref().map(Tree::open).transpose()?;
    let new = match &layer {
        Some(layer) => layer.entries_at(&root)?,
        None if seed.version != NO_FILES => {
            return Err(io::Error::other(
                "this node could not get them; `shoal stack deploy` sends them again",
            ));
        }
        None => Entries::new(),
    };
    make_directory(&volume, DIRECTORY)?;
    let (mut sent, mut applied) = (Sent::load(&volume)?, Applied::load(&volume)?);
    let update = Update {
        volume: &volume,
        layer: layer.as_ref(),
        root: &root,
    };
    let directories = ancestors(&root).skip(usize::from(layer.is_some()));
    update.add_directories(&mut sent, directories.collect())?;
    let mut outcome = Applied {
        version: seed.version.clone(),
        ..Applied::default()
    };
    if layer.is_some() {
        let merge = Merge {
            volume: &volume,
            root: &root,
            sent: &sent.entries,
            new: &new,
            mounted: applied.keys().map(String::as_str).collect(),
            ignored: seed.ignored_paths(),
        };
        let plan = merge.plan()?;
        (outcome.refused, outcome.warning) = (plan.diverged.is_some(), describe(&plan, &root));
        if !outcome.refused {
            update.run(&mut sent, plan)?;
        }
    }
    if applied.get(&root) == Some(&outcome) {
        return Ok(());
    }
    applied.insert(root, outcome);
    Applied::save(&applied, &volume)
}

/// What the last [`apply`] for this subpath left out.
pub fn warning(volume: &Path, subpath: &str) -> Option<String> {
    let applied = Applied::load(&Tree::open(volume).ok()?)
        .ok()?
        .remove(&encode(subpath.as_bytes()))?;
    let printable = applied.warning.chars().filter(|c| !c.is_control());
    Some(printable.take(WARNING_CHARS_MAX).collect()).filter(|text: &String| !text.is_empty())
}

/// A path below `root`, for a message.
pub fn show(path: &str, root: &str) -> String {
    let inside = path[root.len()..].strip_prefix('/').unwrap_or("the file");
    format!(
        "{:.80}",
        String::from_utf8_lossy(&decode(inside)).replace(char::is_control, "")
    )
}

fn describe(plan: &Plan, root: &str) -> String {
    let show = |path: &String| show(path, root);
    if let Some(path) = &plan.diverged {
        return format!(
            "none of the project's changes were applied, because {} changed both in the project and in the volume, \
             which may hold two different databases",
            show(path)
        );
    }
    let named: Vec<String> = plan.kept.iter().take(NAMED_MAX).map(show).collect();
    let more = match plan.kept.len() - named.len() {
        0 if named.is_empty() => return String::new(),
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    format!(
        "the project's changes to {}{more} were not applied, because they would replace or delete the volume's data",
        named.join(", ")
    )
}

/// Someone may have put data into the volume by hand. A task must not start beside it on a new folder.
fn check_layout(volume: &Tree) -> io::Result<()> {
    if volume.handle(TOP)?.is_some() {
        return Ok(());
    }
    let mut listing = Listing::open(volume.directory("")?)?;
    while let Some(name) = listing.next()? {
        if ![DIRECTORY.as_bytes(), b"lost+found"].contains(&name.as_bytes()) {
            return Err(io::Error::other(format!(
                "the volume has {name:?} but no {TOP:?}, which is what tasks see: move its data there"
            )));
        }
    }
    Ok(())
}

fn make_directory(volume: &Tree, path: &str) -> io::Result<OwnedFd> {
    let (parent, name) = volume.locate(path)?;
    match fs::mkdirat(&parent, name, Mode::from_raw_mode(0o700)) {
        Ok(()) => fs::fsync(&parent)?,
        Err(Errno::EXIST) => {}
        Err(errno) => return Err(at(path)(errno)),
    }
    volume.directory(path)
}

/// `fd` may be an `O_PATH` descriptor of a link.
fn set_attributes(fd: &OwnedFd, attributes: Attributes) -> Result<(), Errno> {
    let (uid, gid) = (Uid::from_raw(attributes.uid), Gid::from_raw(attributes.gid));
    fs::chownat(fd, "", Some(uid), Some(gid), AtFlags::EMPTY_PATH)?;
    match descriptor::kind(&fs::fstat(fd)?) {
        FileType::Symlink => Ok(()),
        _ => fs::chmod(proc_path(fd), Mode::from_raw_mode(attributes.mode)),
    }
}

struct Update<'a> {
    volume: &'a Tree,
    layer: Option<&'a Tree>,
    root: &'a str,
}

impl Update<'_> {
    /// Creates those of `paths` (innermost first) that are missing. They count as sent, so the project's may take their place.
    fn add_directories(&self, sent: &mut Sent, paths: Vec<&str>) -> io::Result<()> {
        let mut plan = Plan::default();
        for path in paths.into_iter().rev() {
            if self.volume.handle(path)?.is_none() {
                plan.write.push((path.into(), Entry::new_directory().attributes));
                plan.sent.insert(path.into(), Some(Entry::new_directory()));
            }
        }
        self.run(sent, plan)
    }

    fn run(&self, sent: &mut Sent, plan: Plan) -> io::Result<()> {
        if plan.sent.is_empty() {
            return Ok(());
        }
        let clear = || {
            shoal_node_os::tree::remove(self.volume.directory(DIRECTORY)?, b"staging").map_err(at(STAGING))
        };
        if self.volume.handle(STAGING)?.is_some() {
            clear()?;
        }
        let staging = make_directory(self.volume, STAGING)?;
        let done = self.stage_and_publish(&staging, sent, plan);
        done.and(clear())
    }

    fn stage_and_publish(&self, staging: &OwnedFd, sent: &mut Sent, plan: Plan) -> io::Result<()> {
        let is_small = plan.sent.len() <= SYNCED_SINGLY_MAX;
        let kind = |path: &String| {
            plan.sent
                .get(path)
                .and_then(Option::as_ref)
                .map(|entry| entry.kind)
        };
        for (number, (path, attributes)) in plan.write.iter().enumerate() {
            let staged = self.stage(
                staging,
                &number.to_string(),
                path,
                kind(path),
                *attributes,
                is_small,
            );
            staged.map_err(at(path))?;
        }
        if !is_small {
            fs::syncfs(staging)?;
        }
        sent.pending.clone_from(&plan.sent);
        sent.save(self.volume)?;
        for path in &plan.remove {
            self.withdraw(path)?;
        }
        for (number, (path, _)) in plan.write.iter().enumerate() {
            let (directory, name) = self.volume.locate(path)?;
            // Another service of the group is running, and may just have created it.
            let is_new = !sent.entries.contains_key(path);
            let flags = if is_new {
                RenameFlags::NOREPLACE
            } else {
                RenameFlags::empty()
            };
            match fs::renameat_with(staging, number.to_string(), directory, name, flags) {
                Ok(()) | Err(Errno::EXIST) => {}
                Err(errno) => return Err(at(path)(errno)),
            }
        }
        for (path, attributes) in &plan.set_attributes {
            if let Some(fd) = self.volume.handle(path)? {
                set_attributes(&fd, *attributes).map_err(at(path))?;
            }
        }
        if is_small {
            let directories: BTreeSet<&str> = plan.sent.keys().map(|path| parent(path)).collect();
            // Some were withdrawn.
            for directory in directories
                .into_iter()
                .filter_map(|path| self.volume.directory(path).ok())
            {
                fs::fsync(directory)?;
            }
        } else {
            fs::syncfs(staging)?;
        }
        sent.settle();
        sent.save(self.volume)
    }

    fn stage(
        &self,
        staging: &OwnedFd,
        name: &str,
        path: &str,
        kind: Option<Kind>,
        attributes: Attributes,
        sync: bool,
    ) -> io::Result<()> {
        let source = || -> io::Result<OwnedFd> {
            let layer = self.layer.ok_or(Errno::NOENT)?;
            Ok(layer
                .handle(&format!("{TOP}{}", &path[self.root.len()..]))?
                .ok_or(Errno::NOENT)?)
        };
        let staged = match kind {
            Some(Kind::File) => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let mut file = File::from(fs::openat(staging, name, flags, Mode::from_raw_mode(0o600))?);
                io::copy(&mut descriptor::regular_file(&source()?)?, &mut file)?;
                file.into()
            }
            Some(Kind::Link) => {
                fs::symlinkat(descriptor::link_target(source()?)?, staging, name)?;
                return Ok(set_attributes(
                    &descriptor::entry(staging, name.as_bytes())?,
                    attributes,
                )?);
            }
            _ => {
                fs::mkdirat(staging, name, Mode::from_raw_mode(0o700))?;
                descriptor::subdirectory(staging, name.as_bytes())?
            }
        };
        set_attributes(&staged, attributes)?;
        if sync {
            fs::fsync(staged)?;
        }
        Ok(())
    }

    /// A file is moved out of the tasks' view, and not deleted: the project's copy may have been the only other one.
    fn withdraw(&self, path: &str) -> io::Result<()> {
        let (directory, name) = self.volume.locate(path)?;
        match fs::unlinkat(&directory, &name[..], AtFlags::REMOVEDIR) {
            Err(Errno::NOTDIR) => {}
            Ok(()) | Err(Errno::NOENT | Errno::NOTEMPTY) => return Ok(()),
            Err(errno) => return Err(at(path)(errno)),
        }
        let target = format!("{WITHDRAWN}/{path}");
        let above: Vec<&str> = ancestors(&target).collect();
        for step in above.into_iter().rev().skip(1) {
            // An earlier withdrawal may have left a file where a directory belongs, or the reverse.
            let is_last = step == target;
            if self
                .volume
                .entry(step)?
                .is_some_and(|found| found.is_directory() == is_last)
            {
                let (parent, name) = self.volume.locate(step)?;
                shoal_node_os::tree::remove(parent, &name)?;
            }
            if !is_last {
                make_directory(self.volume, step)?;
            }
        }
        let (new_directory, _) = self.volume.locate(&target)?;
        fs::renameat(directory, &name[..], new_directory, &name[..]).map_err(at(path))
    }
}
