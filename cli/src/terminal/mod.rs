//! The user's terminal and pipes, joined to a container's stream.

pub mod colour;
mod confirm;
mod join;
mod raw;

pub use confirm::{confirm, confirm_if_interactive};
pub use join::{demultiplex, join};
pub use raw::{Raw, hidden_line, is_terminal, size};
