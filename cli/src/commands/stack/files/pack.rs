//! A project path as a tar whose digest depends on names, content, owners and modes, but not on the checkout's place or times.

use super::paths::{normalized, relative};
use crate::commands::upload::{Archive, walk};
use anyhow::{Context, Result, anyhow, bail, ensure};
use sha2::{Digest, Sha256};
use shoal_api_types::backup::KEPT_DIRECTORY;
use shoal_cli_platform::file::attributes;
use shoal_cli_platform::path::{canonical, from_linux, with_slashes};
use shoal_node_core_build::Patterns;
use shoal_node_core_compose::project_files::{
    BYTES_MAX, ENTRIES_MAX, PackRequest, Packed, PathKind, TOP, WHITEOUT, is_owner_irrelevant,
};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::path::{Path, PathBuf};
use tar::{EntryType, Header};

const IGNORE_FILE: &str = ".shoalignore";
const REMEDY: &str = "remove it, or list it in .shoalignore";
/// 2020-01-01.
const EPOCH: u64 = 1_577_836_800;

pub struct Packer {
    pub directory: PathBuf,
    ignored: Patterns,
    /// The keys of the project's secrets, by canonical path.
    secrets: BTreeMap<PathBuf, String>,
}

struct Item {
    kind: EntryType,
    owner: (u32, u32),
    mode: u32,
    size: u64,
    /// A file's path on this host, or a link's target. Empty for a mount point.
    content: PathBuf,
}

/// By path in the archive.
type Items = BTreeMap<PathBuf, Item>;

impl Item {
    fn mount_point(is_file: bool) -> Item {
        Item {
            kind: if is_file {
                EntryType::Regular
            } else {
                EntryType::Directory
            },
            owner: (0, 0),
            mode: if is_file { 0o644 } else { 0o755 },
            size: 0,
            content: PathBuf::new(),
        }
    }
}

#[derive(Default)]
struct Hasher(Sha256, u64);

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        self.1 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Packer {
    pub fn new(directory: &Path, secrets: BTreeMap<PathBuf, String>) -> Result<Packer> {
        let ignored = match fs::read(directory.join(IGNORE_FILE)) {
            Ok(text) => Patterns::parse(&text).map_err(|why| anyhow!("invalid {IGNORE_FILE}: {why}"))?,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                Patterns::default()
            }
            Err(error) => return Err(error).with_context(|| format!("could not read {IGNORE_FILE}")),
        };
        Ok(Packer {
            directory: directory.into(),
            ignored,
            secrets,
        })
    }

    /// Whether `.shoalignore` lists the whole source.
    pub fn excludes(&self, source: &str) -> bool {
        let path = self.directory.join(from_linux(source));
        let real = canonical(&path)
            .ok()
            .filter(|real| real.starts_with(&self.directory));
        self.is_ignored(&real.unwrap_or_else(|| normalized(&path)), true)
    }

    /// What cannot be examined counts as a folder, whose packing then says why.
    pub fn kind(&self, source: &str) -> PathKind {
        let path = self.directory.join(from_linux(source));
        match path.metadata() {
            _ if self.excludes(source) => PathKind::Missing,
            Err(error) if error.kind() == ErrorKind::NotFound => PathKind::Missing,
            Ok(found) if !found.is_dir() => PathKind::File,
            _ => {
                let is_placeholder = |entry: io::Result<fs::DirEntry>| {
                    entry.is_ok_and(|entry| {
                        [".gitignore", ".gitkeep", ".keep"]
                            .iter()
                            .any(|name| entry.file_name() == *name)
                    })
                };
                match fs::read_dir(&path).is_ok_and(|mut entries| entries.all(is_placeholder)) {
                    true => PathKind::EmptyFolder,
                    false => PathKind::Folder,
                }
            }
        }
    }

    pub fn digest(&self, request: &PackRequest) -> Result<Packed> {
        let (mut packed, mut hasher) = (Packed::default(), Hasher::default());
        let items = self.list(request, &mut packed)?;
        Archive::write(&mut hasher, |archive| self.append(archive, &items))?;
        ensure!(hasher.1 <= BYTES_MAX, too_large());
        let digits: String = hasher
            .0
            .finalize()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        (packed.digest, packed.bytes) = (format!("sha256:{digits}"), hasher.1);
        Ok(packed)
    }

    pub fn write(&self, request: &PackRequest, archive: &mut Archive) -> Result<()> {
        self.append(archive, &self.list(request, &mut Packed::default())?)
    }

    fn is_ignored(&self, path: &Path, is_folder: bool) -> bool {
        let name = with_slashes(relative(path, &self.directory));
        let name = name.to_string_lossy();
        !name.is_empty()
            && self.ignored.exclude(&name)
            && (!is_folder || self.ignored.exclude_all_below(&name))
    }

    fn list(&self, request: &PackRequest, packed: &mut Packed) -> Result<Items> {
        let mut items = Items::from([(TOP.into(), Item::mount_point(false))]);
        if self.kind(&request.source) != PathKind::Missing {
            self.list_tree(request, &mut items, packed)?;
        }
        for (path, is_file) in &request.mount_points {
            let mut point = PathBuf::from(TOP);
            let mut names = path.split('/').peekable();
            // Behind a link, the mount point is the link's matter.
            while items.get(&point).is_some_and(|item| item.kind.is_dir())
                && let Some(name) = names.next()
            {
                point.push(name);
                let is_file = *is_file && names.peek().is_none();
                items
                    .entry(point.clone())
                    .or_insert_with(|| Item::mount_point(is_file));
            }
        }
        ensure!(items.len() <= ENTRIES_MAX, too_large());
        Ok(items)
    }

    fn list_tree(&self, request: &PackRequest, items: &mut Items, packed: &mut Packed) -> Result<()> {
        // The file names this path, so it may be a link to anywhere.
        let top = canonical(self.directory.join(from_linux(&request.source))).context("could not read it")?;
        let mut bytes = 0;
        walk(&top, |path, name, found| {
            let (text, shown) = (name.to_string_lossy(), || self.shown(path));
            if !text.is_empty() {
                if name.ends_with(KEPT_DIRECTORY)
                    || request.left_out.contains(&*text)
                    || self.is_ignored(path, found.is_dir())
                {
                    return Ok(false);
                }
                // It differs between checkouts of one commit, and may hold a login.
                if path.ends_with(".git")
                    && path
                        .parent()
                        .is_some_and(|folder| self.directory.starts_with(folder))
                {
                    packed.notes.push(format!("{} is not sent", shown()));
                    return Ok(false);
                }
                if let Some(is_file) = request.mount_points.get(&*text).filter(|_| !found.is_symlink()) {
                    items.insert(
                        Path::new(TOP).join(name),
                        Item::mount_point(*is_file && !found.is_dir()),
                    );
                    return Ok(false);
                }
                if let Some(key) = self.secrets.get(path) {
                    packed.notes.push(format!(
                        "{}, the file of the secret {key}, is stored unencrypted with this folder: list it in {IGNORE_FILE}",
                        shown()
                    ));
                }
                let is_whiteout = name
                    .file_name()
                    .is_some_and(|name| name.as_encoded_bytes().starts_with(WHITEOUT));
                ensure!(
                    !is_whiteout,
                    "{} has a name that images reserve: {REMEDY}",
                    shown()
                );
            }
            let attributes = attributes(found);
            let (kind, content) = match found.file_type() {
                kind if kind.is_dir() => (EntryType::Directory, PathBuf::new()),
                kind if kind.is_file() => (EntryType::Regular, path.to_owned()),
                kind if kind.is_symlink() => (EntryType::Symlink, self.link_target(&top, path, packed)?),
                _ if attributes.is_socket => bail!("{} is a socket, which cannot be sent: {REMEDY}", shown()),
                _ => bail!(
                    "{} is a pipe or a device, which cannot be sent: {REMEDY}",
                    shown()
                ),
            };
            let is_public = kind.is_symlink() || is_owner_irrelevant(attributes.mode, kind.is_dir());
            let item = Item {
                kind,
                owner: if request.drops_owners && is_public {
                    (0, 0)
                } else {
                    attributes.owner
                },
                mode: if kind.is_symlink() {
                    0o777
                } else {
                    attributes.mode & 0o7777
                },
                size: if kind.is_file() { found.len() } else { 0 },
                content,
            };
            bytes += item.size;
            items.insert(
                Path::new(TOP).components().chain(name.components()).collect(),
                item,
            );
            ensure!(bytes <= BYTES_MAX && items.len() <= ENTRIES_MAX, too_large());
            Ok(true)
        })
    }

    /// A link is sent as it is, and never followed.
    fn link_target(&self, top: &Path, link: &Path, packed: &mut Packed) -> Result<PathBuf> {
        let (target, shown) = (with_slashes(fs::read_link(link)?), self.shown(link));
        let reached = normalized(&link.with_file_name(&target));
        if reached.starts_with(top) || reached.starts_with(&self.directory) {
            return Ok(target);
        }
        let text = target.display().to_string();
        ensure!(
            target.has_root(),
            "the link {shown} leads out of the project, to {text}: replace it, or list it in {IGNORE_FILE}"
        );
        packed.absolute_links.push((shown, text));
        Ok(target)
    }

    fn append(&self, archive: &mut Archive, items: &Items) -> Result<()> {
        for (name, item) in items {
            let mut header = Header::new_gnu();
            header.set_entry_type(item.kind);
            header.set_uid(item.owner.0.into());
            header.set_gid(item.owner.1.into());
            header.set_mode(item.mode);
            header.set_size(item.size);
            header.set_mtime(EPOCH);
            if item.kind.is_symlink() {
                archive.tar().append_link(&mut header, name, &item.content)?;
            } else if item.content.as_os_str().is_empty() {
                archive.tar().append_data(&mut header, name, io::empty())?;
            } else {
                let opened = open_with_time(&item.content, item.size);
                let (file, time) =
                    opened.with_context(|| format!("could not read {}", self.shown(&item.content)))?;
                header.set_mtime(time);
                let exactly = file.take(item.size).chain(io::repeat(0)).take(item.size);
                archive.tar().append_data(&mut header, name, exactly)?;
            }
        }
        Ok(())
    }

    fn shown(&self, path: &Path) -> String {
        match path.strip_prefix(&self.directory) {
            Ok(inside) => format!("./{}", with_slashes(inside).display()),
            Err(_) => path.display().to_string(),
        }
    }
}

/// The time follows from the content: web servers derive an ETag from it, so a changed file must get another.
fn open_with_time(path: &Path, size: u64) -> io::Result<(File, u64)> {
    let (mut file, mut hasher) = (File::open(path)?, Hasher::default());
    io::copy(&mut (&file).take(size), &mut hasher)?;
    file.rewind()?;
    let hash = hasher.0.finalize();
    Ok((
        file,
        EPOCH + u64::from(u32::from_be_bytes([0, hash[0], hash[1], hash[2]])),
    ))
}

/// A folder that a local container has written, such as a database's, often belongs to another user.
pub fn explain(error: &anyhow::Error) -> String {
    match error.downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(ErrorKind::PermissionDenied) => {
            format!("{error:#}: make it readable, or list it in {IGNORE_FILE} to deploy without its content")
        }
        _ => format!("{error:#}"),
    }
}

fn too_large() -> String {
    format!(
        "it has more than {} MiB or {ENTRIES_MAX} files: list what tasks do not need in {IGNORE_FILE}, or deploy through \
         the node that has the data, with --in-place",
        BYTES_MAX >> 20
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};

    struct Checkout(PathBuf);

    impl Drop for Checkout {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    impl Checkout {
        fn new(name: &str) -> Checkout {
            let top = std::env::temp_dir().join(format!("shoal-pack-{name}-{}", std::process::id()));
            for folder in [".git", "node_modules/.bin", "wiki/.git"] {
                fs::create_dir_all(top.join(folder)).unwrap();
            }
            fs::write(top.join(".git/config"), name).unwrap();
            fs::write(top.join("node_modules/tool.js"), "1").unwrap();
            symlink("../tool.js", top.join("node_modules/.bin/tool")).unwrap();
            Checkout(top.canonicalize().unwrap())
        }

        fn pack(&self) -> Packed {
            let request = PackRequest {
                source: ".".into(),
                ..PackRequest::default()
            };
            let secrets = BTreeMap::from([(self.0.join("token.txt"), "token".to_owned())]);
            Packer::new(&self.0, secrets).unwrap().digest(&request).unwrap()
        }

        fn digest(&self) -> String {
            self.pack().digest
        }
    }

    #[test]
    fn kept_versions_are_left_out_and_secrets_are_named() {
        let project = Checkout::new("kept");
        let before = project.digest();
        fs::create_dir_all(project.0.join("wiki/.shoal-kept/data")).unwrap();
        assert_eq!(project.digest(), before);

        let is_named = || {
            project
                .pack()
                .notes
                .iter()
                .any(|note| note.contains("the secret token"))
        };
        fs::write(project.0.join("token.txt"), "1").unwrap();
        assert!(is_named());
        fs::write(project.0.join(IGNORE_FILE), "token.txt").unwrap();
        assert!(!is_named());
    }

    #[test]
    fn an_unreadable_folder_can_be_excluded() {
        let failure = |kind: ErrorKind| explain(&anyhow!(io::Error::from(kind)).context("open wiki"));
        assert!(failure(ErrorKind::PermissionDenied).contains(IGNORE_FILE));
        assert!(!failure(ErrorKind::NotFound).contains(IGNORE_FILE));

        let project = Checkout::new("excluded");
        fs::write(project.0.join(IGNORE_FILE), "wiki").unwrap();
        let packer = Packer::new(&project.0, BTreeMap::new()).unwrap();
        assert!(packer.excludes("wiki") && !packer.excludes("absent"));
    }

    #[test]
    fn the_digest_follows_content_and_modes_only() {
        let (a, b) = (Checkout::new("a"), Checkout::new("b"));
        let tool = b.0.join("node_modules/tool.js");
        File::open(&tool)
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
        let mut digests = vec![a.digest()];
        assert_eq!(b.digest(), digests[0]);
        fs::write(&tool, "2").unwrap();
        digests.push(b.digest());
        fs::set_permissions(&tool, fs::Permissions::from_mode(0o700)).unwrap();
        digests.push(b.digest());
        // Only the project's own repository is left out.
        fs::write(b.0.join("wiki/.git/HEAD"), "").unwrap();
        digests.push(b.digest());
        digests.dedup();
        assert_eq!(digests.len(), 4);
    }
}
