//! `shoal machine`: an engine in a virtual machine on the user's computer, through Lima or WSL 2.
//!
//! Each command reads the state from the provider and does what is missing, so repeating it finishes interrupted work. Only
//! [`Machine::remove`] deletes anything. The tests are in `cli/tests/it/machine` and `tests/hosts/desktop`.

mod context;
mod lima;
mod machine;
mod program;
mod provider;
#[cfg(windows)]
mod relay;
mod remove;
mod server;
mod start;
mod wsl;

pub use machine::{Machine, Status};
#[cfg(windows)]
pub use relay::serve;
pub use shoal_node_core_machine::Resources;
