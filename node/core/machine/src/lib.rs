//! The decisions of `shoal machine`: the arguments for `limactl` and `wsl.exe`, and the meaning of their output.
//!
//! `cli/machine` runs those programs. Everything inside the guest is in `deploy/machine/guest.sh`.

pub mod guest;
pub mod lima;
#[cfg(test)]
mod tests;
pub mod wsl;

/// The name of the Lima instance or WSL distribution.
pub const NAME: &str = "shoal";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    Absent,
    /// Lima's data disk exists without an instance.
    DataOnly,
    Stopped,
    Running,
    /// With the provider's explanation.
    Broken(String),
}

/// The options of `machine start`. An omitted one keeps its current value, or the provider's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Resources {
    pub cpus: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub disk_bytes: Option<u64>,
}
