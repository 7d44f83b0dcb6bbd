//! The commands that install Shoal over ssh. `tests/hosts` runs them with real packages and systemd.

mod contexts;
mod dashboard;
mod rented;
mod replace;
pub mod servers;
mod up;
mod upgrade;
