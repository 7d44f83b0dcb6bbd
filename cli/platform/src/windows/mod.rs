//! Windows 10 and later. The functions' contracts are documented in `unix/`.

pub mod companion;
mod ffi;
pub mod file;
pub mod pipe;
pub mod process;
mod security;
pub mod terminal;
