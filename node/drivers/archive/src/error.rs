//! What can go wrong, in the words that Docker's clients know.

use rustix::io::Errno;
use shoal_node_os::errno::describe;
use std::io;

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The path, or something that an archive relies on, is not there.
    #[error("{0}: no such file or directory")]
    NotFound(String),
    #[error("extraction point is not a directory")]
    NotADirectory,
    /// The archive is damaged, or asks for what it must not have.
    #[error("{0}")]
    Refused(String),
    #[error("{what}: {}", describe(.source))]
    Io { what: String, source: io::Error },
    /// Nobody takes the output any more, or the input broke off.
    #[error("{}", describe(.0))]
    Stream(io::Error),
}

impl Error {
    pub(crate) fn os(what: impl Into<String>, errno: Errno) -> Error {
        match errno {
            Errno::NOENT => Error::NotFound(what.into()),
            errno => Error::Io {
                what: what.into(),
                source: errno.into(),
            },
        }
    }

    pub(crate) fn on(operation: &str, name: &[u8]) -> impl Fn(Errno) -> Error + use<> {
        let name = &name[..name.len().min(4096)];
        let what = format!("{operation} {}", String::from_utf8_lossy(name));
        move |errno| Error::os(what.clone(), errno)
    }
}
