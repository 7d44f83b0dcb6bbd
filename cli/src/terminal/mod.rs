//! The user's terminal and pipes, joined to a container's stream.

pub mod colour;
mod confirm;
mod join;

pub use confirm::{confirm, confirm_if_interactive, is_interactive, is_terminal};
pub use join::{INCOMPLETE, demultiplex, join, passthrough};
pub use shoal_cli_platform::terminal::{Output, Raw, hidden_line, size};
