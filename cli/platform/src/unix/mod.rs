//! Linux and macOS.

pub mod companion;
pub mod file;
pub mod process;
pub mod terminal;
