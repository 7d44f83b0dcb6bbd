//! The commands that install Shoal over ssh. `tests/hosts` runs them with real packages and systemd.

pub mod servers;
mod up;
mod upgrade;
