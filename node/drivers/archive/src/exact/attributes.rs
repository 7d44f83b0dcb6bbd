//! The extended attributes of an exact archive. ACLs are two of them.

use std::os::fd::BorrowedFd;

use rustix::fs::{XattrFlags, removexattr, setxattr};
use rustix::io::Errno;
use shoal_node_os::descriptor::proc_path;
use shoal_node_os::xattrs::{self, Xattr};

use crate::error::{Error, Result};

pub(crate) const ACL: &[u8] = b"system.posix_acl_";
/// GNU tar's escapes in names, since a PAX key ends at `=`.
const ESCAPES: [(u8, &[u8]); 2] = [(b'%', b"%25"), (b'=', b"%3D")];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Includes the marks of overlayfs: a volume may hold the layers of a nested engine.
    #[default]
    Volume,
    Layer,
}

impl Scope {
    pub(crate) fn includes(self, name: &[u8]) -> bool {
        let has = |prefix: &[u8]| name.starts_with(prefix);
        match self {
            // Each host assigns its own.
            _ if name == b"security.selinux" || name == b"security.evm" => false,
            // XFS lists each ACL a second time, in its own format.
            _ if has(b"trusted.SGI_ACL_") => false,
            Scope::Volume => has(ACL) || has(b"user.") || has(b"trusted.") || has(b"security."),
            Scope::Layer => {
                has(ACL) || name == b"security.capability" || (has(b"user.") && !xattrs::is_overlay(name))
            }
        }
    }
}

/// Returns a file's attributes with escaped names.
pub(super) fn read(fd: BorrowedFd<'_>, scope: Scope) -> Result<Vec<Xattr>, Errno> {
    let mut found = xattrs::all(fd)?;
    found.retain(|(name, _)| scope.includes(name));
    if scope == Scope::Layer && !found.is_empty() {
        // A layer's capabilities must not name this host's user namespace.
        found.retain(|(name, _)| name.starts_with(ACL));
        found.extend(xattrs::archived(fd)?);
    }
    Ok(found
        .into_iter()
        .map(|(name, value)| (escape(&name), value))
        .collect())
}

/// Gives a file these attributes and no others, such as an ACL that it has inherited. Fails if one cannot be stored.
pub(crate) fn replace(fd: BorrowedFd<'_>, scope: Scope, escaped: &[Xattr], path: &[u8]) -> Result<()> {
    let wanted: Vec<Xattr> = escaped
        .iter()
        .map(|(name, value)| (unescape(name), value.clone()))
        .collect();
    let present = xattrs::all(fd).map_err(Error::on("listxattr", path))?;
    let failed = |name: &[u8]| {
        Error::on(
            &format!("set attribute {} of", String::from_utf8_lossy(name)),
            path,
        )
    };
    for (name, _) in present
        .iter()
        .filter(|had| scope.includes(&had.0) && !wanted.contains(had))
    {
        removexattr(proc_path(fd), &name[..]).map_err(failed(name))?;
    }
    for (name, value) in wanted
        .iter()
        .filter(|new| scope.includes(&new.0) && !present.contains(new))
    {
        setxattr(proc_path(fd), &name[..], value, XattrFlags::empty()).map_err(failed(name))?;
    }
    Ok(())
}

fn escape(name: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::new();
    for &byte in name {
        match ESCAPES.iter().find(|(plain, _)| *plain == byte) {
            Some((_, text)) => escaped.extend_from_slice(text),
            None => escaped.push(byte),
        }
    }
    escaped
}

fn unescape(mut escaped: &[u8]) -> Vec<u8> {
    let mut name = Vec::new();
    while let Some(&first) = escaped.first() {
        let found = ESCAPES.iter().find(|(_, text)| escaped.starts_with(text));
        let (byte, length) = found.map_or((first, 1), |(plain, text)| (*plain, text.len()));
        name.push(byte);
        escaped = &escaped[length..];
    }
    name
}
