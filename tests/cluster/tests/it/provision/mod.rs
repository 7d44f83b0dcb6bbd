//! The commands that install Shoal over ssh. `tests/hosts` runs them with real packages and systemd.

mod servers;
mod up;
