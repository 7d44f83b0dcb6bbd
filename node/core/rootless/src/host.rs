//! The user, and the view of the host from outside any namespace of ours.

use std::path::Path;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub name: String,
    pub uid: u32,
    pub gid: u32,
}

pub trait Host {
    /// `None` if the file is missing or unreadable.
    fn read(&self, path: &Path) -> Option<String>;
    /// As `access(2)` with `W_OK`.
    fn is_writable(&self, path: &Path) -> bool;
    /// Searches `PATH`.
    fn has_program(&self, name: &str) -> bool;
}

impl dyn Host + '_ {
    /// The trimmed contents, or nothing.
    pub(crate) fn text(&self, path: impl AsRef<Path>) -> String {
        self.read(path.as_ref()).unwrap_or_default().trim().to_owned()
    }
}
