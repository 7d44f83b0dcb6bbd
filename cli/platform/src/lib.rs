//! The client's calls that differ between Linux, macOS and Windows.
//!
//! The public modules are the same everywhere, except for `pipe`. `unix/` and `windows/` implement them, with a file for each.
//! Rules about text, such as Windows' file names, are compiled on every system so that the ordinary tests cover them.

pub mod file;
pub mod path;
pub mod program;
pub mod terminal;
pub mod time;
mod user;

#[cfg(unix)]
mod unix;
#[cfg(unix)]
use unix as system;
#[cfg(windows)]
mod windows;
#[cfg(windows)]
use windows as system;

pub use system::companion;
pub use system::process::{HOME_VARIABLE, Signals, host_name, interruption, run_main, user_id};
pub use user::home;
#[cfg(windows)]
pub use windows::pipe;
