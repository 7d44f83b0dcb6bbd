//! A directory that a container is to have before anything is put there.

use std::os::fd::BorrowedFd;

use shoal_node_os::beneath;

use crate::error::{Error, Result};
use crate::path::ClientPath;

/// Makes a directory with its parents, for the container's root and with mode 0755. What is there stays as it is.
pub fn make_directory(root: BorrowedFd<'_>, path: &ClientPath) -> Result<()> {
    let names = path.clean().split('/').filter(|name| !name.is_empty());
    let names: Vec<&[u8]> = names.map(str::as_bytes).collect();
    match beneath::make(root, &names, |_| Ok(())) {
        Ok(_) => Ok(()),
        Err(beneath::Error::Escapes) => Err(Error::Refused(format!(
            "mkdir {}: a symbolic link in the path points outside the root",
            path.clean()
        ))),
        Err(beneath::Error::Os(errno)) => Err(Error::os(format!("mkdir {}", path.clean()), errno)),
    }
}
