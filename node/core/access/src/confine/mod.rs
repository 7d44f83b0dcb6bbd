//! Finds the settings that give a service or container access to its host.
//!
//! These are allow-lists. Each struct is destructured without `..`, so a new field does not compile until it is judged here.

mod container;
mod service;

pub use container::{check_container, check_exec, check_mounted_volume, check_process};
pub(crate) use service::ULIMITS;
pub use service::host_access;

use crate::stacks::STACK_LABEL;
use shoal_api_types::access::Role;
use shoal_api_types::labels::Label;

/// Those that every container has. Hardened stacks drop all capabilities, and add some of these again.
const DEFAULT_CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

fn is_default_capability(name: &str) -> bool {
    let upper = name.to_ascii_uppercase();
    DEFAULT_CAPABILITIES.contains(&upper.strip_prefix("CAP_").unwrap_or(&upper))
}

/// Whether a bind neither passes mounts on to the host nor receives the host's.
fn is_private(propagation: &str) -> bool {
    matches!(propagation, "" | "private" | "rprivate")
}

/// Whether a label grants something, or makes its object pass for another. The stack's label is judged by its value.
pub(crate) fn is_reserved_label(key: &str) -> bool {
    let lower = key.to_ascii_lowercase();
    let is_reserved = ["shoal.", "io.shoal.", "com.docker."]
        .iter()
        .any(|prefix| lower.starts_with(prefix));
    let is_for_deployers = Label::named(key).is_some_and(|label| label.role <= Role::Deployer);
    is_reserved && !is_for_deployers && ![STACK_LABEL, "com.docker.stack.image"].contains(&key)
}

/// Descriptions of the settings that only an admin may use. They hold no value that is hidden from a viewer.
#[derive(Default)]
struct Findings(Vec<String>);

impl Findings {
    fn add(&mut self, what: impl std::fmt::Display) {
        self.0.push(what.to_string());
    }

    fn add_if(&mut self, found: bool, what: impl std::fmt::Display) {
        if found {
            self.add(what);
        }
    }

    /// Adds each of `names` that `is_allowed` rejects.
    fn add_unless(
        &mut self,
        what: &str,
        names: impl IntoIterator<Item = impl AsRef<str>>,
        is_allowed: impl Fn(&str) -> bool,
    ) {
        for name in names {
            let name = name.as_ref();
            self.add_if(!is_allowed(name), format_args!("{what} {name:?}"));
        }
    }
}

fn one_of(allowed: &[&str]) -> impl Fn(&str) -> bool {
    |name| allowed.contains(&name)
}
