//! A folder or file of a Compose project that travels with its stack.
//!
//! The client packs it as a tar with everything below [`TOP`]. Nodes store the tar as the only layer of an image whose
//! configuration follows from the stack and the tar's digest, so an image's id proves its content and its owner.

use crate::tarball::{Kind, Tar, damaged};
use sha2::{Digest, Sha256};
use shoal_api_types::labels::{PRIVATE_TO, PROJECT_FILES};
use shoal_api_types::mount::{Mount, MountType};
use std::{fmt, io};

/// The name of the folder or file in its archive, and in a volume that it seeds.
pub const TOP: &str = "files";
/// The value of [`PROJECT_FILES`] for a folder that the project lacks.
pub const NO_FILES: &str = "none";
/// Limits of one archive.
pub const BYTES_MAX: u64 = 1 << 30;
pub const ENTRIES_MAX: usize = 200_000;
/// A layer cannot have a name that begins so.
pub const WHITEOUT: &[u8] = b".wh.";

/// A seeded mount's label: a JSON list of the paths in it that git ignores. An archive that lacks them does not withdraw them.
pub const IGNORED_LABEL: &str = "stack.files.ignored";

const SCHEME: &str = "shoal-files:";
const STACK_LABEL: &str = "com.docker.stack.namespace";

/// An archive as specs name it: `shoal-files:STACK@sha256:DIGITS`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    pub stack: String,
    pub digest: String,
}

impl Reference {
    pub fn new(stack: &str, digest: &str) -> Result<Self, String> {
        let is_name = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
        if !(1..=255).contains(&stack.len()) || !stack.bytes().all(is_name) {
            return Err(format!("invalid stack name {stack:?}"));
        }
        let digits = digest.strip_prefix("sha256:").unwrap_or_default();
        if digits.len() != 64 || !digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')) {
            return Err(format!("invalid digest {digest:?}"));
        }
        Ok(Self {
            stack: stack.into(),
            digest: digest.into(),
        })
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (stack, digest) = text.strip_prefix(SCHEME)?.split_once('@')?;
        Self::new(stack, digest).ok()
    }

    /// Stored specs depend on these exact bytes. It has no architecture, so every node accepts it.
    pub fn image_config(&self) -> String {
        let Self { stack, digest } = self;
        let labels =
            format!(r#""{STACK_LABEL}":"{stack}","{PRIVATE_TO}":"{stack}","{PROJECT_FILES}":"true""#);
        let rootfs = format!(r#""type":"layers","diff_ids":["{digest}"]"#);
        format!(
            r#"{{"architecture":"","os":"linux","config":{{"Labels":{{{labels}}}}},"rootfs":{{{rootfs}}}}}"#
        )
    }

    pub fn image_id(&self) -> String {
        let hash = Sha256::digest(self.image_config());
        let digits: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("sha256:{digits}")
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}@{}", self.stack, self.digest)
    }
}

/// The label of a volume mount that is seeded before each start.
pub fn seed(mount: &Mount) -> Option<&str> {
    let options = mount.volume_options.as_ref();
    let options = options.filter(|_| mount.kind == MountType::Volume)?;
    options.labels.get(PROJECT_FILES).map(String::as_str)
}

/// Reads [`IGNORED_LABEL`]. The empty path stands for the whole mount.
pub fn ignored_paths(mount: &Mount) -> Vec<String> {
    let list = mount
        .volume_options
        .as_ref()
        .and_then(|options| options.labels.get(IGNORED_LABEL));
    list.map_or(Vec::new(), |list| {
        serde_json::from_str(list).unwrap_or_else(|_| vec![String::new()])
    })
}

/// The archive that a mount shows, or that seeds it.
pub fn of_mount(mount: &Mount) -> Option<Reference> {
    match mount.kind {
        MountType::Image => Reference::parse(&mount.source),
        _ => Reference::parse(seed(mount)?),
    }
}

/// A task's mount as its container has it.
pub fn resolved(mut mount: Mount) -> Mount {
    if let Some(files) = of_mount(&mount).filter(|_| mount.kind == MountType::Image) {
        mount.source = files.image_id();
    }
    mount
}

/// Refuses a malformed seed, and files of another stack than `stack`.
pub fn check_mount(mount: &Mount, stack: Option<&str>) -> Result<(), String> {
    let refuse = |why: String| Err(format!("invalid mount at {}: {why}", mount.target));
    let files = of_mount(mount);
    if let Some((seed, options)) = seed(mount).zip(mount.volume_options.as_ref()) {
        if files.is_none() && seed != NO_FILES {
            return refuse(format!("{PROJECT_FILES} has the unknown value {seed:?}"));
        }
        if mount.source.is_empty() || !is_below_top(options.subpath.as_bytes()) {
            return refuse(format!(
                "{PROJECT_FILES} needs a named volume and a subpath in {TOP}"
            ));
        }
    }
    match files {
        Some(files) if stack != Some(&files.stack) => {
            refuse(format!("these project files belong to the stack {}", files.stack))
        }
        _ => Ok(()),
    }
}

/// Whether `path` is [`TOP`], or a path in it that consists of names only.
pub fn is_below_top(path: &[u8]) -> bool {
    let mut names = path.split(|&b| b == b'/');
    names.next() == Some(TOP.as_bytes()) && names.all(|name| !matches!(name, b"" | b"." | b".."))
}

/// Admits only what the client packs. Deployers send archives, and a layer could hold devices and capabilities.
pub fn check_archive(source: impl io::BufRead) -> io::Result<()> {
    let (mut tar, mut entries) = (Tar::new(source), 0);
    while let Some(member) = tar.next_member()? {
        entries += 1;
        if entries > ENTRIES_MAX {
            return Err(damaged(format!("it has more than {ENTRIES_MAX} entries")));
        }
        let path = member.path.strip_suffix(b"/").unwrap_or(&member.path);
        let is_plain = match member.kind {
            Kind::Directory | Kind::File => member.sparse.is_none() && member.xattrs.is_empty(),
            Kind::Symlink => path != TOP.as_bytes(),
            _ => false,
        };
        let hides = path.split(|&b| b == b'/').any(|name| name.starts_with(WHITEOUT));
        if !is_plain || hides || !is_below_top(path) {
            let path = String::from_utf8_lossy(path);
            return Err(damaged(format!(
                "{path} is no plain file, folder or link in {TOP}"
            )));
        }
    }
    match entries {
        0 => Err(damaged("it is empty")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tar::EntryType;

    fn reference(stack: &str) -> Reference {
        Reference::new(stack, &format!("sha256:{}", "0".repeat(64))).unwrap()
    }

    #[test]
    fn the_configuration_of_stored_files_never_changes() {
        let expected = r#"{"architecture":"","os":"linux","config":{"Labels":{"com.docker.stack.namespace":"a","shoal.private-to":"a","shoal.project-files":"true"}},"rootfs":{"type":"layers","diff_ids":["DIGEST"]}}"#;
        let files = reference("a");
        assert_eq!(files.image_config(), expected.replace("DIGEST", &files.digest));
        assert_eq!(Reference::parse(&files.to_string()), Some(files.clone()));
        assert!(Reference::new("a\"", &files.digest).is_err());
    }

    #[test]
    fn a_mount_names_only_files_of_its_stack() {
        let seeded = |seed: String, subpath: &str| -> Mount {
            let options = json!({"Subpath": subpath, "Labels": {PROJECT_FILES: seed}});
            serde_json::from_value(json!({"Type": "volume", "Source": "v", "VolumeOptions": options}))
                .unwrap()
        };
        let check = |seed, subpath| check_mount(&seeded(seed, subpath), Some("a")).is_ok();
        assert!(check(reference("a").to_string(), "files/x"));
        assert!(check(NO_FILES.into(), "files"));
        assert!(!check(reference("b").to_string(), "files"));
        assert!(!check(NO_FILES.into(), "files/../.shoal"));
        assert!(!check("other".into(), "files"));
    }

    #[test]
    fn archives_hold_only_files_folders_and_links() {
        let check = |kind, path: &str| {
            let (mut tar, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
            header.set_entry_type(kind);
            header.set_size(0);
            tar.append_data(&mut header, path, io::empty()).unwrap();
            check_archive(&tar.into_inner().unwrap()[..]).is_ok()
        };
        assert!(check(EntryType::Directory, "files") && check(EntryType::Regular, "files/a"));
        assert!(!check(EntryType::Regular, "etc/a") && !check(EntryType::Regular, "files/.wh.a"));
        assert!(!check(EntryType::Fifo, "files/a") && !check(EntryType::Symlink, "files"));
    }
}
