//! SELinux on this host: whether containers are labelled, which labels each gets (`assign`), and those of their files (`relabel`).

mod assign;
mod relabel;

pub(crate) use assign::SERVICE_ID;
pub use relabel::{label_own, reset};

use crate::config::Config;
use crate::files::{self, Durability};
use crate::home::Home;
use crate::state::{Record, Registry};
use parking_lot::Mutex;
use shoal_node_core_host::selinux::{Labels, setting};
use shoal_node_drivers_runtime::selinux as kernel;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// In the data root: `selinux-enabled` is not left over from a release that ignored it.
const ALLOWED: &str = "selinux-allowed";

pub struct Selinux {
    state: State,
    registry: Registry,
    /// By owner: the levels of sandboxes, build steps and containers that are being created, each with the service that shares it.
    reserved: Mutex<HashMap<String, (String, Option<String>)>>,
    data_root: PathBuf,
    exec_root: PathBuf,
}

enum State {
    /// Neither the host nor the configuration has SELinux.
    Absent,
    Off,
    /// The option is set. The text has the obstacle and its remedy.
    Blocked(String),
    /// With the policy's labels.
    On(Labels),
}

impl Selinux {
    /// Blocks.
    pub fn open(config: &Config, home: &Home, registry: Registry) -> Selinux {
        let allowed = is_allowed(&home.root, home.is_new || !config.selinux_enabled);
        let state = match (config.selinux_enabled, kernel::is_enabled()) {
            (false, false) => State::Absent,
            (false, true) => State::Off,
            (true, false) => State::Blocked("SELinux is disabled on this host".into()),
            (true, true) if !allowed => State::Blocked(format!(
                "the option had no effect when this data root was last used, and labels would lock new containers out of binds \
                 without :z or :Z; to opt in, check the binds, run `touch {}` and restart the daemon",
                home.root.join(ALLOWED).display()
            )),
            (true, true) => load_policy(&config.exec_root).map_or_else(State::Blocked, State::On),
        };
        let selinux = Selinux {
            state,
            registry,
            reserved: Mutex::default(),
            data_root: config.data_root.clone(),
            exec_root: config.exec_root.clone(),
        };
        if let Some(warning) = selinux.warning() {
            tracing::warn!("{warning}");
        }
        selinux
    }

    /// The labels without categories, if containers are labelled.
    pub fn policy(&self) -> Option<&Labels> {
        match &self.state {
            State::On(labels) => Some(labels),
            _ => None,
        }
    }

    pub fn warning(&self) -> Option<String> {
        let State::Blocked(why) = &self.state else {
            return None;
        };
        Some(format!(
            "selinux-enabled is set, but containers get no SELinux labels: {why}"
        ))
    }

    /// The labels of a container's next start.
    pub fn labels<'a>(&self, record: &'a Record) -> Option<&'a Labels> {
        self.policy().and(record.selinux.as_ref())
    }

    /// The labels in effect. A running container may have started before labelling was turned on or off.
    pub fn shown<'a>(&self, record: &'a Record, pid: Option<i32>) -> Option<&'a Labels> {
        let labels = record.selinux.as_ref()?;
        match pid.and_then(|pid| files::host_text(format!("/proc/{pid}/attr/current")).ok()) {
            Some(current) => {
                (current.split(':').nth(2) == labels.process.split(':').nth(2)).then_some(labels)
            }
            None => self.labels(record),
        }
    }
}

/// `fresh`: whoever sets the option from now on does so for a release that honours it.
fn is_allowed(data_root: &Path, fresh: bool) -> bool {
    let marked = data_root.join(ALLOWED).exists();
    if fresh
        && !marked
        && let Err(error) = files::replace(data_root, ALLOWED, b"", Durability::Synced)
    {
        tracing::warn!(%error, "could not create {ALLOWED} in the data root");
    }
    marked || fresh
}

fn load_policy(exec_root: &Path) -> Result<Labels, String> {
    let config = files::host_text("/etc/selinux/config").unwrap_or_default();
    let path = format!(
        "/etc/selinux/{}/contexts/lxc_contexts",
        setting(&config, "SELINUXTYPE").unwrap_or("targeted")
    );
    let labels = Labels::of_policy(&files::host_text(&path).unwrap_or_default())
        .filter(|labels| kernel::is_valid(&labels.process) && kernel::is_valid(&labels.mount))
        .ok_or_else(|| {
            format!("{path} has no valid labels: install container-selinux, or the policy of Debian 13 or later, and restart the daemon")
        })?;
    if kernel::needs_module() {
        tracing::info!("installing the SELinux policy module shoal");
        let file = exec_root.join("shoal.cil");
        kernel::install_module(&file).map_err(|why| {
            format!("could not install the policy module ({why}): run `semodule -i {}` as root and restart the daemon", file.display())
        })?;
    }
    Ok(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_from_before_an_upgrade_needs_a_fresh_opt_in() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let starts = [false, false, true, false].map(|fresh| is_allowed(root.path(), fresh));
        assert_eq!(starts, [false, false, true, true]);
    }
}
