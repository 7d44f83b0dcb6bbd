//! What this host is: read once when the engine starts.

use crate::error::{Result, invalid, system};
use rustix::thread::CapabilitySet;
use shoal_node_core_host::restrictions::{self, Restrictions};
use shoal_node_drivers_cgroup::{Hierarchy, Version};
use shoal_node_drivers_runtime::apparmor;
use shoal_node_os::userns;
use std::path::Path;

/// That of Debian 11. Older ones lack calls without which no container is made (`openat2`, `close_range`).
const KERNEL_MIN: (u32, u32) = (5, 10);

/// From here on an overlay shows layers by other ids than they have on the disk.
const USER_NAMESPACES_MIN: (u32, u32) = (5, 19);

#[derive(Clone, Debug)]
pub struct Host {
    /// As `uname -r`.
    pub kernel_release: String,
    pub kernel: (u32, u32),
    /// As `uname -m`.
    pub architecture: String,
    pub operating_system: String,
    pub os_version: String,
    pub cpus: u32,
    /// Bytes.
    pub memory: u64,
    /// The highest capability that the kernel knows.
    pub last_cap: usize,
    pub thermal_cpus: Vec<u32>,
    pub cgroup_v2: bool,
    /// The daemon runs in a user namespace.
    pub in_userns: bool,
    /// Set if an ordinary user started the daemon.
    pub restrictions: Option<Restrictions>,
    /// The lowest `oom_score_adj` that the daemon may give a process.
    pub oom_score_adj_min: i64,
    pub seccomp: bool,
    /// The kernel confines by AppArmor; and containers get our default profile, which only root can load.
    pub apparmor: bool,
    pub apparmor_default: bool,
}

impl Host {
    pub fn read(hierarchy: &Hierarchy, exec_root: &Path, rootless: bool) -> Result<Host> {
        let uname = rustix::system::uname();
        let kernel_release = uname.release().to_string_lossy().into_owned();
        let (operating_system, os_version) = os_release();
        let last_cap = text("/proc/sys/kernel/cap_last_cap").trim().parse().unwrap_or(40);
        let kernel =
            version(&kernel_release).ok_or_else(|| system(format!("unknown kernel {kernel_release}")))?;
        new_enough(kernel, &kernel_release, KERNEL_MIN, "shoald needs")?;
        let cpus = shoal_node_drivers_cgroup::online_cpus().max(1);
        let apparmor = apparmor::is_enabled();
        Ok(Host {
            apparmor,
            apparmor_default: apparmor && !rootless && load_apparmor_profile(exec_root),
            in_userns: userns::is_inside(),
            restrictions: rootless.then(|| crate::restrictions::read(hierarchy)),
            oom_score_adj_min: oom_score_adj_min(),
            kernel,
            kernel_release,
            architecture: uname.machine().to_string_lossy().into_owned(),
            operating_system,
            os_version,
            cpus,
            memory: memory(),
            last_cap,
            thermal_cpus: thermal(),
            cgroup_v2: hierarchy.version() == Version::V2,
            seccomp: text("/proc/self/status")
                .lines()
                .any(|l| l.starts_with("Seccomp:")),
        })
    }

    /// Refuses a request if `against` finds reasons in this host's restrictions.
    pub fn admit<R: IntoIterator<Item = String>>(
        &self,
        against: impl FnOnce(&Restrictions) -> R,
    ) -> Result<()> {
        let refusal = self
            .restrictions
            .as_ref()
            .map(against)
            .and_then(restrictions::message);
        refusal.map_or(Ok(()), |why| Err(invalid(why)))
    }

    /// Whether a process in the `host` network reaches the machine's loopback interface.
    pub fn shares_loopback(&self) -> bool {
        self.restrictions.is_none()
    }

    /// The name now: it may change while the daemon runs.
    pub fn name_now() -> String {
        rustix::system::uname().nodename().to_string_lossy().into_owned()
    }
}

/// Returns whether containers get the default profile. If the host could confine them and loading fails, they still ask for
/// it and so do not start. A daemon inside a container is often not allowed to load profiles.
fn load_apparmor_profile(exec_root: &Path) -> bool {
    let Err(error) = apparmor::load(&exec_root.join("apparmor-profile")) else {
        return true;
    };
    let in_container = userns::is_inside()
        || ["/run/systemd/container", "/.dockerenv", "/run/.containerenv"]
            .iter()
            .any(|marker| Path::new(marker).exists())
        || std::env::var_os("container").is_some();
    let confined = apparmor::is_loaded() || apparmor::has_parser() && !in_container;
    let profile = apparmor::DEFAULT;
    match confined {
        true => tracing::error!(%error, profile, "could not load the AppArmor profile"),
        false => {
            tracing::warn!(%error, profile, "could not load the AppArmor profile, so containers run unconfined")
        }
    }
    confined
}

/// Lowering a score takes `CAP_SYS_RESOURCE` in the machine's own user namespace.
fn oom_score_adj_min() -> i64 {
    let sets = rustix::thread::capabilities(None);
    if sets.is_ok_and(|sets| sets.effective.contains(CapabilitySet::SYS_RESOURCE)) && !userns::is_inside() {
        return -1000;
    }
    text("/proc/self/oom_score_adj")
        .trim()
        .parse()
        .unwrap_or(0)
        .min(0)
}

/// Whether containers can have user namespaces on this kernel.
pub fn user_namespaces(kernel: (u32, u32), release: &str) -> Result<()> {
    let who = "user namespaces of containers need";
    new_enough(kernel, release, USER_NAMESPACES_MIN, who)
}

fn text(path: &str) -> String {
    crate::files::host_text(path).unwrap_or_default()
}

/// `who` says what it is that needs `min`.
fn new_enough(kernel: (u32, u32), release: &str, min: (u32, u32), who: &str) -> Result<()> {
    if kernel >= min {
        return Ok(());
    }
    let (major, minor) = min;
    Err(system(format!(
        "this host runs Linux {release}, and {who} {major}.{minor} or later"
    )))
}

fn version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => Some((major, minor)),
        _ => None,
    }
}

fn memory() -> u64 {
    let info = text("/proc/meminfo");
    let kib = info.lines().find_map(|l| {
        l.strip_prefix("MemTotal:")?
            .split_whitespace()
            .next()?
            .parse::<u64>()
            .ok()
    });
    kib.unwrap_or(0) * 1024
}

fn os_release() -> (String, String) {
    let release = match text("/etc/os-release") {
        found if !found.is_empty() => found,
        _ => text("/usr/lib/os-release"),
    };
    let value = |key: &str| {
        release
            .lines()
            .find_map(|l| l.strip_prefix(key)?.strip_prefix('='))
            .map(|v| v.trim_matches(['"', '\'']).to_string())
            .unwrap_or_default()
    };
    let name = match value("PRETTY_NAME") {
        name if name.is_empty() => "Linux".into(),
        name => name,
    };
    (name, value("VERSION_ID"))
}

fn thermal() -> Vec<u32> {
    let Ok(entries) = std::fs::read_dir("/sys/devices/system/cpu") else {
        return Vec::new();
    };
    let mut cpus: Vec<u32> = entries
        .flatten()
        .filter(|e| e.path().join("thermal_throttle").exists())
        .filter_map(|e| e.file_name().to_str()?.strip_prefix("cpu")?.parse().ok())
        .collect();
    cpus.sort_unstable();
    cpus
}

#[cfg(test)]
mod tests {
    use super::{KERNEL_MIN, new_enough, user_namespaces, version};

    #[test]
    fn kernel_versions() {
        assert_eq!(version("6.1.0-26-amd64"), Some((6, 1)));
        assert_eq!(version("6.18.44-x"), Some((6, 18)));
        assert_eq!(version("x"), None);
        let shoald = |kernel, release| new_enough(kernel, release, KERNEL_MIN, "shoald needs");
        let refused = shoald((4, 19), "4.19.0-27-amd64").expect_err("too old").message;
        assert_eq!(
            refused,
            "this host runs Linux 4.19.0-27-amd64, and shoald needs 5.10 or later"
        );
        assert!(shoald((5, 10), "").is_ok() && shoald((6, 1), "").is_ok());
    }

    #[test]
    fn user_namespaces_need_a_newer_kernel() {
        let refused = user_namespaces((5, 10), "5.10.0-32-amd64").expect_err("too old");
        assert_eq!(
            refused.message,
            "this host runs Linux 5.10.0-32-amd64, and user namespaces of containers need 5.19 or later"
        );
        assert!(user_namespaces((5, 19), "").is_ok());
    }
}
