//! The format and the rotation of a log.

/// How records lie in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Docker's json-file.
    Json,
    /// Our own, for the `local` driver.
    Local,
    /// The lines that kubelet reads.
    Cri,
}

/// When the writer starts a new file and how many it keeps, the current one included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rotation {
    /// Bytes; `None` never rotates.
    pub max_size: Option<u64>,
    /// At least 1; 1 starts over instead of keeping an old file.
    pub max_file: u32,
}

impl Default for Rotation {
    fn default() -> Rotation {
        Rotation {
            max_size: None,
            max_file: 1,
        }
    }
}
