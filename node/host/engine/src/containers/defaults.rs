//! What a container gets where its request leaves something out, as Docker shows it.

use super::validate::Checks;
use shoal_api_types::Dict;
use shoal_api_types::container::{HostConfig, LogConfig};

impl Checks {
    /// Adds the daemon's options that the container does not set: all for its default driver, and those of the cache for any.
    pub fn log_config(&self, given: &LogConfig) -> LogConfig {
        let mut log = given.clone();
        if log.kind.is_empty() {
            log.kind.clone_from(&self.defaults.log_driver);
        }
        if log.config.is_nil() {
            log.config = Dict::new();
        }
        for (key, value) in &self.defaults.log_opts {
            let applies =
                log.kind == self.defaults.log_driver || crate::logging::CACHE_OPTIONS.contains(&key.as_str());
            if applies && !log.config.contains_key(key) {
                log.config.insert(key.clone(), value.clone());
            }
        }
        log
    }

    /// Fills in what Docker shows for what was left out.
    pub fn complete(&self, host: &mut HostConfig) {
        let live = self.settings.get();
        if matches!(host.network_mode.as_str(), "" | "default") {
            host.network_mode = "bridge".into();
        }
        if host.ipc_mode.is_empty() {
            host.ipc_mode.clone_from(&live.ipc_mode);
        }
        if host.cgroupns_mode.is_empty() {
            // On cgroup v2 a privileged container needs its own namespace too: systemd and Docker-in-Docker rearrange the
            // tree that they see, and would leave their limits in the host's.
            host.cgroupns_mode = match (self.confinement.host.cgroup_v2, live.cgroupns_mode.as_str()) {
                (false, _) if host.privileged => "host",
                (false, "") => "host",
                (true, "") => "private",
                (_, configured) => configured,
            }
            .into();
        }
        if host.shm_size == 0 {
            host.shm_size = live.shm_bytes;
        }
        host.log_config = self.log_config(&host.log_config);
        if host.restart_policy.name.is_empty() {
            host.restart_policy.name = "no".into();
        }
        if host.runtime.is_empty() {
            host.runtime.clone_from(&live.default_runtime);
        }
        let resources = &mut host.resources;
        if resources.memory > 0 && resources.memory_swap == 0 {
            resources.memory_swap = resources.memory.saturating_mul(2);
        }
        // Docker's CLI sends 0 without the flag. A negative limit lifts the default.
        resources.pids_limit = resources.pids_limit.filter(|n| *n != 0);
        resources.memory_swappiness = resources.memory_swappiness.filter(|n| *n >= 0);
        if self.groups.support.oom_kill_disable && resources.oom_kill_disable.is_none() {
            resources.oom_kill_disable = Some(false);
        }
        if self.defaults.no_new_privileges
            && !host
                .security_opt
                .iter()
                .any(|o| o.starts_with("no-new-privileges"))
        {
            host.security_opt.push("no-new-privileges".into());
        }
        // Tools that compare inspect with a definition expect it, also without SELinux.
        let shares_host = host.privileged || host.pid_mode == "host" || host.ipc_mode == "host";
        if shares_host && !host.security_opt.iter().any(|o| o.starts_with("label")) {
            host.security_opt.push("label=disable".into());
        }
        // The CLI turns `--security-opt systempaths=unconfined` into empty lists; other clients leave it to us.
        if host.security_opt.iter().any(|o| o == "systempaths=unconfined") {
            host.masked_paths = Vec::new().into();
            host.readonly_paths = Vec::new().into();
        }
    }
}
