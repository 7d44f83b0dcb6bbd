//! A mounted file whose content comes with the mount instead of from a path: a secret or a config of a service's task.
//! It lies on a tmpfs of its own, which no path of the host leads to and which ends with the container.

use std::os::fd::OwnedFd;
use std::path::PathBuf;

use rustix::fs::{Gid, Mode, OFlags, Uid};
use rustix::io::Errno;
use rustix::mount::MountAttrFlags;

use crate::mount_options::Options;
use crate::mounts;

/// The type of such a mount in a specification.
pub const KIND: &str = "content";

/// The file's name on its tmpfs.
const NAME: &str = "file";

/// Options of a mount of this type. `uid` and `gid` are the host's ids.
pub fn options(data: &[u8], uid: u32, gid: u32, mode: u32) -> Vec<String> {
    let mut options: Vec<String> = ["ro", "nosuid", "nodev"].map(String::from).into();
    // The script of a Dockerfile's heredoc is run from where it is mounted.
    if mode & 0o111 == 0 {
        options.push("noexec".into());
    }
    options.push(format!("uid={uid}"));
    options.push(format!("gid={gid}"));
    options.push(format!("mode={mode:o}"));
    options.push(format!("data={}", hex::encode(data)));
    options
}

/// The tmpfs, attached nowhere, and where the file is in it.
pub(crate) fn make(options: &Options) -> Result<(OwnedFd, PathBuf), Errno> {
    let value = |name: &str| {
        let mut all = options.data.iter();
        let found = all.find(|(key, _)| key == name);
        found.and_then(|(_, value)| value.as_deref()).ok_or(Errno::INVAL)
    };
    let id = |name| value(name)?.parse::<u32>().map_err(|_| Errno::INVAL);
    let (uid, gid) = (id("uid")?, id("gid")?);
    let mode = u32::from_str_radix(value("mode")?, 8).map_err(|_| Errno::INVAL)?;
    let data = hex::decode(value("data")?).map_err(|_| Errno::INVAL)?;
    // A container's root in a user namespace has to pass its root directory, of which nothing but the file is ever shown.
    let root = [("mode".to_owned(), Some("0711".to_owned()))];
    let tree = mounts::make(
        "tmpfs",
        "tmpfs",
        &options.labelled(&root),
        MountAttrFlags::empty(),
    )?;
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    let file = rustix::fs::openat(&tree, NAME, flags, Mode::from_raw_mode(0o600))?;
    let mut rest = &data[..];
    while !rest.is_empty() {
        let written = rustix::io::write(&file, rest)?;
        rest = &rest[written..];
    }
    rustix::fs::fchown(&file, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
    // After the owner, whose change takes bits away.
    rustix::fs::fchmod(&file, Mode::from_raw_mode(mode))?;
    Ok((tree, NAME.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use oci_spec::runtime::MountBuilder;
    use std::io::Read;
    use std::os::unix::fs::MetadataExt;

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn file_has_its_content_owner_and_mode() {
        let mount = MountBuilder::default()
            .destination("/run/secrets/a")
            .typ(KIND)
            .source("secret")
            .options(options(b"a=b,\0\n", 7, 8, 0o440))
            .build()
            .unwrap();
        let (tree, name) = make(&Options::of(&mount)).unwrap();
        let file = rustix::fs::openat(&tree, name, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
        let mut file = std::fs::File::from(file.unwrap());
        let mut text = Vec::new();
        file.read_to_end(&mut text).unwrap();
        let about = file.metadata().unwrap();
        assert_eq!(text, b"a=b,\0\n");
        assert_eq!((about.uid(), about.gid(), about.mode() & 0o7777), (7, 8, 0o440));
    }
}
