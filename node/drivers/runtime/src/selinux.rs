//! SELinux: the host's policy, and the labels of new processes and file systems.

use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::process::Command;

use oci_spec::runtime::Spec;
use rustix::fs::{Mode, OFlags};

use crate::error::{Result, doing};

const MODULE: &str = include_str!("selinux.cil");
const MODULE_LABEL: &str = "system_u:object_r:shoal_module_1_t:s0";
/// Only the reference policy has this type. `container-selinux` already has the module's rules.
const REFERENCE_LABEL: &str = "system_u:object_r:dockerd_exec_t:s0";
const RUNTIME_LABEL: &str = "system_u:system_r:spc_t:s0";
const CURRENT: &str = "/proc/thread-self/attr/current";
const AT_EXEC: &str = "/proc/thread-self/attr/exec";

/// Whether the kernel has a policy, enforcing or permissive.
pub fn is_enabled() -> bool {
    Path::new("/sys/fs/selinux/class/process").exists()
}

/// Whether the loaded policy defines every part of a label, and allows their combination.
pub fn is_valid(label: &str) -> bool {
    std::fs::write("/sys/fs/selinux/context", label).is_ok()
}

pub fn needs_module() -> bool {
    is_valid(REFERENCE_LABEL) && !is_valid(MODULE_LABEL)
}

/// Adds our module to the host's policy permanently. This recompiles the whole policy. The file's name becomes the module's.
pub fn install_module(file: &Path) -> Result<(), String> {
    std::fs::write(file, MODULE).map_err(|e| format!("write {}: {e}", file.display()))?;
    // The domain of semodule may not read our files or write to our pipes, so it stays in ours.
    let run = || {
        std::fs::write(AT_EXEC, std::fs::read(CURRENT)?)?;
        Command::new("/usr/sbin/semodule")
            .arg("--install")
            .arg(file)
            .output()
    };
    let output = std::thread::scope(|scope| scope.spawn(run).join()).map_err(|_| "semodule did not run")?;
    let output = output.map_err(|e| format!("run semodule of the package policycoreutils: {e}"))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ")),
    }
}

/// Chooses the domain of the OCI runtime that this thread starts. The reference policy's own may not read our bundles.
/// A runtime executes itself again, so it would also get there from the daemon's domain.
pub(crate) fn prepare_for_runtime() {
    if is_valid(MODULE_LABEL) {
        // If this is refused, the runtime reports what it may not do.
        let _ = std::fs::write(AT_EXEC, RUNTIME_LABEL);
    }
}

/// Lowers this process, which must have one thread, to the level of a system service if `spec` is confined.
///
/// A login has all categories, and pipes take their creator's label. The reference policy would deny them to the container.
pub fn drop_categories(spec: &Spec) -> std::io::Result<()> {
    let label = spec.process().as_ref().and_then(|p| p.selinux_label().as_ref());
    if label.is_none() {
        return Ok(());
    }
    match at_low_level(&std::fs::read_to_string(CURRENT)?) {
        Some(low) if is_valid(MODULE_LABEL) => std::fs::write(CURRENT, low),
        _ => Ok(()),
    }
}

/// None if the label has a single level.
fn at_low_level(label: &str) -> Option<&str> {
    let (_, high) = label.splitn(4, ':').nth(3)?.split_once('-')?;
    label.strip_suffix(high)?.strip_suffix('-')
}

pub(crate) fn mount_label(spec: &Spec) -> Option<&str> {
    spec.linux().as_ref()?.mount_label().as_deref()
}

/// The attributes of a new process, opened while `/proc` is the host's.
pub(crate) struct Attributes([OwnedFd; 2]);

impl Attributes {
    pub fn open() -> Result<Attributes> {
        let open = |path: &str| {
            rustix::fs::open(path, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())
                .map_err(doing("open the process's SELinux attributes"))
        };
        Ok(Attributes([
            open("/proc/self/attr/exec")?,
            open("/proc/self/attr/keycreate")?,
        ]))
    }

    pub fn descriptors(&self) -> [RawFd; 2] {
        self.0.each_ref().map(AsRawFd::as_raw_fd)
    }

    /// Labels the next program and the keyrings that are created before it.
    pub fn confine(&self, label: &str) -> Result<()> {
        let written = self
            .0
            .iter()
            .try_for_each(|file| rustix::io::write(file, label.as_bytes()).map(drop));
        written.map_err(doing(format_args!("apply the SELinux label {label}")))
    }
}

#[cfg(test)]
mod tests {
    use super::at_low_level;

    #[test]
    fn only_a_range_of_levels_is_lowered() {
        assert_eq!(at_low_level("a-b:r:t:s0-s0:c0.c1023\0"), Some("a-b:r:t:s0"));
        assert_eq!(at_low_level("a-b:r:t:s0\0"), None);
    }
}
