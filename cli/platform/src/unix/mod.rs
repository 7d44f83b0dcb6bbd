//! Linux and macOS.

pub mod file;
pub mod process;
pub mod terminal;
