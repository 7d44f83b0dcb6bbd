//! Entries that cannot be stored in a user namespace, as on a rootless node. They are refused before anything is written.

use std::io;

use shoal_node_core_host::tarball::{Kind, Member};
use shoal_node_os::userns;

use super::quoted;
use crate::error::{Error, Result};
use crate::exact::attributes::{ACL, Scope};

/// The tags of the ACL entries that name a user and a group.
const ACL_USER: u8 = 2;
const ACL_GROUP: u8 = 8;

pub(super) fn check_owner(member: &Member, (uid, gid): (u32, u32)) -> Result<()> {
    userns::check_ids(uid, gid).map_err(|source| failed(member, source))
}

/// For an exact archive, of which nothing may be skipped.
pub(super) fn check_exact(member: &Member) -> Result<()> {
    if !userns::is_inside() {
        return Ok(());
    }
    let needs_root = |what: &str| {
        let why = format!(
            "a rootless node cannot create {what}: remove it from the source, or use a node with root"
        );
        Err(failed(member, io::Error::other(why)))
    };
    check_owner(member, (member.uid, member.gid))?;
    // Anyone may create the device 0:0, which is a whiteout.
    if member.kind == Kind::BlockDevice || member.kind == Kind::CharDevice && member.device != (0, 0) {
        return needs_root("a device node");
    }
    for (name, value) in member
        .xattrs
        .iter()
        .filter(|(name, _)| Scope::Volume.includes(name))
    {
        if name.starts_with(ACL) || name == b"security.capability" {
            named_ids(name, value)
                .into_iter()
                .try_for_each(|ids| check_owner(member, ids))?;
        } else if !name.starts_with(b"user.") {
            return needs_root(&format!("the attribute {}", quoted(name)));
        }
    }
    Ok(())
}

/// The users and groups of an ACL, or the root user in version 3 of a file's capabilities.
fn named_ids(name: &[u8], value: &[u8]) -> Vec<(u32, u32)> {
    let id = |bytes: &[u8], at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
    if !name.starts_with(ACL) {
        return Vec::from_iter(id(value, 20).map(|root| (root, 0)));
    }
    let entries = value.get(4..).unwrap_or_default().chunks(8);
    entries
        .filter_map(|entry| match entry[0] {
            ACL_USER => Some((id(entry, 4)?, 0)),
            ACL_GROUP => Some((0, id(entry, 4)?)),
            _ => None,
        })
        .collect()
}

fn failed(member: &Member, source: io::Error) -> Error {
    Error::Io {
        what: format!("store {}", quoted(&member.path)),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_found_in_attributes_of_any_length() {
        let acl = [2, 0x6_0001, u32::MAX, 0x6_0002, 70_000, 0x4_0008, 9]
            .map(u32::to_le_bytes)
            .concat();
        for length in 0..=acl.len() {
            let whole = usize::from(length >= 20) + usize::from(length == 28);
            assert_eq!(named_ids(ACL, &acl[..length]), [(70_000, 0), (0, 9)][..whole]);
        }
        let capabilities = [0x300_0001, 1, 0, 0, 0, 70_000].map(u32::to_le_bytes).concat();
        assert_eq!(named_ids(b"security.capability", &capabilities), [(70_000, 0)]);
        assert_eq!(named_ids(b"security.capability", &capabilities[..20]), []);
    }
}
