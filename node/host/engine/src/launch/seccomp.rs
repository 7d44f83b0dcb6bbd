//! Which seccomp filter a container gets, compiled once and kept by content in the exec root.

use crate::config::SeccompDefault;
use crate::error::{Result, failed, rejected};
use crate::state::Record;
use oci_spec::runtime::{Capability, LinuxSeccomp};
use parking_lot::Mutex;
use shoal_api_types::go::parse_bool;
use shoal_node_core_host::seccomp::{self, Host};
use std::collections::HashMap;
use std::path::PathBuf;

/// More different filters than this start the memory afresh; the files stay.
const KNOWN_MAX: usize = 256;

/// Profiles, compiled for this kernel.
pub struct Profiles {
    dir: PathBuf,
    kernel: (u32, u32),
    default: SeccompDefault,
    known: Mutex<HashMap<String, PathBuf>>,
}

/// A filter in the form that its runtime takes.
pub enum Filter {
    /// Unconfined.
    None,
    Compiled(PathBuf),
    Rules(LinuxSeccomp),
}

impl Profiles {
    pub fn new(dir: PathBuf, kernel: (u32, u32), default: SeccompDefault) -> Self {
        Profiles {
            dir,
            kernel,
            default,
            known: Mutex::default(),
        }
    }

    /// The filter as another runtime compiles it itself.
    pub fn rules(&self, record: &Record, caps: &[Capability]) -> Result<Filter> {
        let Some(profile) = self.profile(record) else {
            return Ok(Filter::None);
        };
        let rules = seccomp::resolve(profile, self.host(caps));
        rules.map(Filter::Rules).map_err(rejected)
    }

    /// The text of the container's profile; none when it is unconfined.
    fn profile<'a>(&'a self, record: &'a Record) -> Option<&'a str> {
        let own = option(&record.host.security_opt, "seccomp").filter(|profile| !profile.is_empty());
        let profile = match (own, &self.default) {
            (Some("unconfined"), _) | (None, SeccompDefault::Unconfined) => None,
            // It goes without the daemon's profile, not without one of its own.
            (None, _) if record.host.privileged => None,
            (Some("builtin"), _) | (None, SeccompDefault::Builtin) => Some(seccomp::DEFAULT),
            (Some(profile), _) => Some(profile),
            (None, SeccompDefault::Profile { text, .. }) => Some(text.as_str()),
        };
        profile.filter(|profile| !seccomp::is_empty(profile))
    }

    fn host<'a>(&self, caps: &'a [Capability]) -> Host<'a> {
        Host {
            caps,
            kernel: self.kernel,
        }
    }

    /// The filter as our runtime loads it.
    pub fn compiled(&self, record: &Record, caps: &[Capability]) -> Result<Filter> {
        let Some(profile) = self.profile(record) else {
            return Ok(Filter::None);
        };
        self.compile(profile, caps).map(Filter::Compiled)
    }

    pub fn builtin(&self, caps: &[Capability]) -> Result<PathBuf> {
        self.compile(seccomp::DEFAULT, caps)
    }

    fn compile(&self, profile: &str, caps: &[Capability]) -> Result<PathBuf> {
        let host = self.host(caps);
        let key = seccomp::key(profile, host);
        if let Some(path) = self.known.lock().get(&key) {
            return Ok(path.clone());
        }
        let filter = seccomp::resolve(profile, host).map_err(rejected)?;
        let path = shoal_node_drivers_runtime::seccomp::cached(&self.dir, &filter)
            .map_err(|e| failed("compile the seccomp filter", e))?;
        let mut known = self.known.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(key, path.clone());
        Ok(path)
    }
}

/// `key=value` or `key:value` among the security options; the last one counts.
pub fn option<'a>(options: &'a [String], key: &str) -> Option<&'a str> {
    options.iter().rev().find_map(|o| {
        let rest = o.strip_prefix(key)?;
        rest.strip_prefix('=').or_else(|| rest.strip_prefix(':'))
    })
}

/// What an option says that is on or off; by itself it means on. The last one counts.
pub fn switch(options: &[String], key: &str) -> Option<bool> {
    options.iter().rev().find_map(|o| match o.strip_prefix(key)? {
        "" => Some(true),
        value => parse_bool(value.strip_prefix(['=', ':'])?),
    })
}

pub fn no_new_privileges(options: &[String]) -> bool {
    switch(options, "no-new-privileges") == Some(true)
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_new_privileges_in_every_spelling() {
        for (option, told) in [
            ("no-new-privileges", true),
            ("no-new-privileges:true", true),
            ("no-new-privileges=1", true),
            ("no-new-privileges:T", true),
            ("no-new-privileges=false", false),
            ("no-new-privileges:0", false),
            ("seccomp=unconfined", false),
        ] {
            assert_eq!(super::no_new_privileges(&[option.into()]), told, "{option}");
        }
        let options = ["writable-cgroups".into(), "writable-cgroups=false".into()];
        assert_eq!(super::switch(&options, "writable-cgroups"), Some(false));
        assert_eq!(super::switch(&options[..1], "writable-cgroups"), Some(true));
        assert_eq!(super::switch(&[], "writable-cgroups"), None);
    }

    #[test]
    fn a_privileged_container_goes_without_the_default_profile_only() {
        use super::{Profiles, SeccompDefault};
        use crate::state::Record;
        use shoal_node_core_host::seccomp::DEFAULT;
        let profiles = Profiles::new("/nonexistent".into(), (6, 1), SeccompDefault::Builtin);
        let record = |options: &[&str], privileged| {
            let mut record = Record::default();
            record.host.privileged = privileged;
            record.host.security_opt = options.iter().map(|o| o.to_string()).collect::<Vec<_>>().into();
            record
        };
        assert_eq!(profiles.profile(&record(&[], false)), Some(DEFAULT));
        assert_eq!(profiles.profile(&record(&[], true)), None);
        for (profile, applies) in [
            (r#"{"defaultAction":"SCMP_ACT_LOG"}"#, true),
            (r#"{"syscalls":[{}]}"#, true),
            (r#"{"defaultActon":"SCMP_ACT_ERRNO"}"#, true),
            (r#"{"defaultAction":"","syscalls":[]}"#, false),
            ("{}", false),
        ] {
            let record = record(&[&format!("seccomp={profile}")], true);
            assert_eq!(profiles.profile(&record), applies.then_some(profile));
        }
        assert_eq!(profiles.profile(&record(&["seccomp=unconfined"], true)), None);
    }
}
