//! Limits that a host's kernel cannot enforce are discarded with Docker's warnings.

use shoal_api_types::container::Resources;

/// The limits that a host can enforce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Support {
    pub memory: bool,
    pub swap: bool,
    pub swappiness: bool,
    pub oom_kill_disable: bool,
    pub pids: bool,
    pub cpu_shares: bool,
    pub cpu_quota: bool,
    pub cpuset: bool,
    pub io_weight: bool,
    pub io_weight_device: bool,
    pub io_throttling: bool,
}

fn unsupported(feature: &str, consequence: &str) -> String {
    format!("Your kernel does not support {feature} or the cgroup is not mounted. {consequence}.")
}

impl Support {
    /// Refuses `--cpus` in a request: it is the one limit that Docker does not discard.
    pub fn check(&self, asked: &Resources) -> Result<(), &'static str> {
        match asked.nano_cpus > 0 && !self.cpu_quota {
            true => Err(
                "NanoCPUs can not be set, as your kernel does not support CPU CFS scheduler or the cgroup is not mounted",
            ),
            false => Ok(()),
        }
    }

    /// Removes what the host cannot enforce, and returns a warning for each removed limit.
    pub fn discard(&self, r: &mut Resources) -> Vec<String> {
        let mut warnings = Vec::new();
        self.discard_memory(r, &mut warnings);
        if !self.pids && r.pids_limit.take().is_some_and(|limit| limit > 0) {
            warnings.push(unsupported("PIDs limit capabilities", "PIDs limit discarded"));
        }
        if !self.cpu_shares && r.cpu_shares > 0 {
            r.cpu_shares = 0;
            warnings.push(unsupported("CPU shares", "Shares discarded"));
        }
        if !self.cpu_quota && (r.cpu_period, r.cpu_quota, r.nano_cpus) != (0, 0, 0) {
            (r.cpu_period, r.cpu_quota, r.nano_cpus) = (0, 0, 0);
            warnings
                .push("Your kernel does not support CPU CFS scheduler. CPU period/quota discarded.".into());
        }
        if !self.cpuset && (!r.cpuset_cpus.is_empty() || !r.cpuset_mems.is_empty()) {
            (r.cpuset_cpus, r.cpuset_mems) = Default::default();
            warnings.push(unsupported("cpuset", "Cpuset discarded"));
        }
        self.discard_io(r, &mut warnings);
        warnings
    }

    fn discard_memory(&self, r: &mut Resources, warnings: &mut Vec<String>) {
        if !self.memory && r.memory > 0 {
            (r.memory, r.memory_swap) = (0, -1);
            warnings.push(unsupported("memory limit capabilities", "Limitation discarded"));
        }
        if !self.swap && (r.memory > 0 || r.memory_swap > 0) && r.memory_swap != -1 {
            r.memory_swap = -1;
            warnings.push(unsupported(
                "swap limit capabilities",
                "Memory limited without swap",
            ));
        }
        if !self.swappiness && r.memory_swappiness.take().is_some_and(|value| value != -1) {
            warnings.push(unsupported(
                "memory swappiness capabilities",
                "Memory swappiness discarded",
            ));
        }
        if !self.memory && r.memory_reservation > 0 {
            r.memory_reservation = 0;
            warnings.push(unsupported(
                "memory soft limit capabilities",
                "Limitation discarded",
            ));
        }
        if !self.oom_kill_disable && r.oom_kill_disable.take() == Some(true) {
            warnings.push("Your kernel does not support OomKillDisable. OomKillDisable discarded.".into());
        }
    }

    fn discard_io(&self, r: &mut Resources, warnings: &mut Vec<String>) {
        if !self.io_weight && r.blkio_weight > 0 {
            r.blkio_weight = 0;
            warnings.push(unsupported("Block I/O weight", "Weight discarded"));
        }
        if !self.io_weight_device && !r.blkio_weight_device.is_empty() {
            r.blkio_weight_device = Vec::new().into();
            warnings.push(unsupported("Block I/O weight_device", "Weight-device discarded"));
        }
        for (devices, feature, limit) in [
            (
                &mut r.blkio_device_read_bps,
                "BPS Block I/O read limit",
                "BPS read",
            ),
            (
                &mut r.blkio_device_write_bps,
                "BPS Block I/O write limit",
                "BPS write",
            ),
            (
                &mut r.blkio_device_read_iops,
                "IOPS Block read limit",
                "IOPS read",
            ),
            (
                &mut r.blkio_device_write_iops,
                "IOPS Block write limit",
                "IOPS write",
            ),
        ] {
            if !self.io_throttling && !devices.is_empty() {
                *devices = Vec::new().into();
                warnings.push(unsupported(
                    feature,
                    &format!("Block I/O {limit} limit discarded"),
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn all_limits() -> Resources {
        let rate = json!([{"Path": "/dev/a", "Rate": 1}]);
        let limits = json!({
            "Memory": 64 << 20, "MemorySwap": 128 << 20, "MemoryReservation": 32 << 20, "MemorySwappiness": 10,
            "OomKillDisable": true, "PidsLimit": 9, "CpuShares": 512, "CpuQuota": 5000, "CpusetCpus": "0",
            "BlkioWeight": 100, "BlkioWeightDevice": [{"Path": "/dev/a", "Weight": 100}],
            "BlkioDeviceReadBps": rate, "BlkioDeviceWriteBps": rate, "BlkioDeviceReadIOps": rate, "BlkioDeviceWriteIOps": rate,
        });
        serde_json::from_value(limits).unwrap()
    }

    #[test]
    fn without_controllers_every_limit_is_discarded_once() {
        let mut limits = all_limits();
        let warnings = Support::default().discard(&mut limits);
        assert_eq!(warnings.len(), 14, "{warnings:#?}");
        assert_eq!(
            warnings[0],
            "Your kernel does not support memory limit capabilities or the cgroup is not mounted. Limitation discarded."
        );
        assert_eq!(
            (limits.memory, limits.memory_swap, limits.pids_limit),
            (0, -1, None)
        );
        assert_eq!(Support::default().discard(&mut limits), [""; 0]);
    }

    #[test]
    fn supported_limits_stay() {
        let support = Support {
            memory: true,
            pids: true,
            ..Support::default()
        };
        let mut limits = all_limits();
        let warnings = support.discard(&mut limits);
        assert!(warnings[0].ends_with("Memory limited without swap."));
        assert_eq!(
            (limits.memory, limits.memory_swap, limits.pids_limit),
            (64 << 20, -1, Some(9))
        );
        limits.nano_cpus = 1;
        assert!(support.check(&limits).is_err());
    }
}
