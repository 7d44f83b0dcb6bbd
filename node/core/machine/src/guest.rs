//! The script in the guest.

pub const SCRIPT: &str = include_str!("../../../../deploy/machine/guest.sh");
pub const PATH: &str = "/usr/local/sbin/shoal-machine";

/// The output of `shoal-machine installed`.
#[derive(Debug, PartialEq, Eq)]
pub struct Installed {
    /// Debian's name.
    pub architecture: String,
    /// `None` until the package is completely installed.
    pub version: Option<String>,
}

impl Installed {
    /// Skips whatever the user's login scripts print.
    pub fn parse(output: &str) -> Option<Installed> {
        let line = output
            .lines()
            .rev()
            .find_map(|line| line.strip_prefix("shoal-machine "))?;
        let mut words = line.split_whitespace().map(str::to_owned);
        Some(Installed {
            architecture: words.next()?,
            version: words.next(),
        })
    }
}
