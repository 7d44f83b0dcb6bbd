//! File system operations that several crates need.
//!
//! ```text
//! file        small files replaced as a whole, durably
//! root        paths inside a container's root: links are followed and never lead outside
//! beneath     the same, but a relative link that leads outside is refused
//! layers      the same over the layers of an overlay that is not mounted
//! descriptor  what an open file or directory is, and another descriptor of it
//! listing     names in a directory, sorted, in bounded memory
//! errno       system errors in Go's wording
//! copy, tree  copying, removing and measuring a directory with all that is in it
//! xattrs      extended attributes, and which of them may travel
//! overlay     the marks that overlayfs leaves in a layer
//! selinux     the labels of files, trees and new sockets
//! userns      whether this process runs in a user namespace
//! netns       the network namespace of an engine without root
//! echo        replies that show other nodes that a process of this host runs
//! decompress  gzip, bzip2, xz and zstd, told by the first bytes (feature `decompress`)
//! ```
//!
//! Everything blocks, and nothing here knows containers, images or the cluster: any crate may call it, the shim and the
//! CLI too. No path that a container or an archive chose is ever given to the kernel as a whole.

pub mod beneath;
pub mod copy;
#[cfg(feature = "decompress")]
pub mod decompress;
pub mod descriptor;
pub mod echo;
pub mod errno;
pub mod file;
pub mod layers;
pub mod listing;
pub mod netns;
pub mod overlay;
pub mod root;
pub mod selinux;
pub mod tree;
pub mod userns;
pub mod xattrs;
