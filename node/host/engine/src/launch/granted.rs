//! Binds of folders that an admin has granted to a deployer. A grant names a path, which must not lead anywhere else.

use crate::error::{Result, invalid, io};
use crate::state::{MountRecord, Record};
use rustix::fs::{CWD, FileType, OFlags, fstat};
use rustix::io::Errno;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::granted_folders;
use shoal_node_os::root::{ResolveFlags, open_with};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

pub fn is_granted(record: &Record, mount: &MountRecord) -> bool {
    let labels = record.config.labels.0.as_ref();
    mount.point.kind == MountType::Bind
        && labels.is_some_and(|labels| granted_folders::is_listed(labels, &mount.point.source))
}

/// None if `source` does not exist and may be created. `own_paths` are the daemon's.
pub fn open(source: &str, own_paths: &[PathBuf]) -> Result<Option<OwnedFd>> {
    let refused = |why: &str| {
        invalid(format!(
            "cannot bind {source}, which a deployer has chosen: {why}"
        ))
    };
    let mut own_paths = own_paths.iter().map(|path| real(path));
    if let Some(own) = own_paths.find(|own| own.starts_with(source) || Path::new(source).starts_with(own)) {
        return Err(refused(&format!(
            "it overlaps the daemon's {}; an admin must grant another folder",
            own.display()
        )));
    }
    let found = match open_with(CWD, source, OFlags::PATH, ResolveFlags::NO_SYMLINKS) {
        Err(Errno::NOENT) => return Ok(None),
        Err(Errno::LOOP) => {
            return Err(refused(
                "its path has a symbolic link; an admin must remove the link, or grant the real path",
            ));
        }
        found => found.map_err(|error| io("open", source)(error.into()))?,
    };
    let status = fstat(&found).map_err(|error| io("inspect", source)(error.into()))?;
    match FileType::from_raw_mode(status.st_mode) {
        FileType::Directory | FileType::RegularFile => Ok(Some(found)),
        _ => Err(refused(
            "it is neither a folder nor a regular file, so it needs the admin role",
        )),
    }
}

/// A path to `source` that no later link can redirect. Its descriptor goes to `held`.
pub fn hold(source: &str, own_paths: &[PathBuf], held: &mut Vec<OwnedFd>) -> Result<PathBuf> {
    let found = open(source, own_paths)?.ok_or_else(|| io("open", source)(Errno::NOENT.into()))?;
    let path = format!("/proc/{}/fd/{}", std::process::id(), found.as_raw_fd());
    held.push(found);
    Ok(path.into())
}

/// A socket does not exist yet while the daemon starts.
fn real(path: &Path) -> PathBuf {
    let in_parent = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    path.canonicalize()
        .ok()
        .or_else(in_parent)
        .unwrap_or_else(|| path.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::os::unix::net::UnixListener;

    #[test]
    fn a_granted_path_leads_to_no_other_place() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().canonicalize().unwrap();
        let at = |name: &str| top.join(name).display().to_string();
        for folder in ["shop/db", "private", "disk/root/volumes", "sockets"] {
            fs::create_dir_all(at(folder)).unwrap();
        }
        fs::write(at("shop/db/rows"), "row").unwrap();
        symlink("../private", at("shop/link")).unwrap();
        symlink("../private/new", at("shop/dangling")).unwrap();
        symlink("disk/root", at("data-root")).unwrap();
        let _socket = UnixListener::bind(at("shop/socket")).unwrap();
        let own = [top.join("data-root"), top.join("sockets/api")];
        for (name, expected) in [
            ("shop/link", "symbolic link"),
            ("shop/link/new", "symbolic link"),
            ("shop/dangling", "symbolic link"),
            ("shop/socket", "neither a folder"),
            ("disk", "overlaps"),
            ("disk/root/volumes", "overlaps"),
            ("sockets", "overlaps"),
        ] {
            let error = open(&at(name), &own).expect_err(name).message;
            assert!(error.contains(expected), "{name}: {error}");
        }
        assert!(open(&at("shop/new/folder"), &own).unwrap().is_none());
        assert!(open(&at("shop/db/rows"), &own).unwrap().is_some());

        let mut held = Vec::new();
        let path = hold(&at("shop/db"), &own, &mut held).unwrap();
        fs::rename(at("shop/db"), at("shop/old")).unwrap();
        symlink("../private", at("shop/db")).unwrap();
        assert_eq!(fs::read(path.join("rows")).unwrap(), b"row");
    }
}
