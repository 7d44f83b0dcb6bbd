//! Every code of a problem, with its title and usual severity. Codes are part of the API.

use shoal_api_types::Timestamp;
use shoal_api_types::problems::Problem;
use shoal_api_types::problems::Severity::{self, Error, Warning};

#[derive(Clone, Copy)]
pub struct Code(pub &'static str, pub &'static str, pub Severity);

pub const NO_QUORUM: Code = Code("no-quorum", "No quorum", Error);
pub const QUORUM_AT_RISK: Code = Code("quorum-at-risk", "Quorum at risk", Error);
pub const ONE_MANAGER: Code = Code("one-manager", "One manager", Warning);
pub const TWO_MANAGERS: Code = Code("two-managers", "Two managers", Warning);
pub const FAILOVER_LAYOUT: Code = Code("failover-layout", "Failover depends on one host", Warning);
pub const EVEN_MANAGERS: Code = Code("even-managers", "Even number of managers", Warning);

pub const NODE_SHUT_DOWN: Code = Code("node-shut-down", "Shut down", Warning);
pub const NODE_DOWN: Code = Code("node-down", "Down", Error);
pub const NODE_UNREACHABLE: Code = Code("node-unreachable", "Not responding", Warning);
pub const NODE_FLAPPING: Code = Code("node-flapping", "Keeps failing", Warning);
pub const NODE_REMOVED: Code = Code("node-removed", "Removed", Error);
pub const NODE_CLONED: Code = Code("node-cloned", "Clone refused", Warning);
pub const MANAGER_UNREACHABLE: Code = Code("manager-unreachable", "Unreachable", Error);
pub const MANAGER_STOPPED: Code = Code("manager-stopped", "Manager stopped", Error);
pub const DISK_LOW: Code = Code("disk-low", "Disk almost full", Warning);
pub const DISK_FAILED: Code = Code("disk-failed", "Disk failed", Error);
pub const CERTIFICATE: Code = Code("certificate", "Certificate", Warning);
pub const RAFT_LAG: Code = Code("raft-lag", "Raft lag", Warning);
pub const DAEMON_WARNING: Code = Code("daemon-warning", "Daemon warning", Warning);
pub const FIREWALL_WARNING: Code = Code(DAEMON_WARNING.0, "Port closed", Warning);
pub const DATA_PATH_WARNING: Code = Code(DAEMON_WARNING.0, "Data path", Warning);

pub const NETWORK_FAULT: Code = Code("network-fault", "Network fault", Error);
pub const SUBNET_OVERLAP: Code = Code("subnet-overlap", "Subnet overlap", Error);
pub const SUBNET_CHANGING: Code = Code("subnet-changing", "Subnet changing", Warning);

pub const CRASH_LOOP: Code = Code("crash-loop", "Crash loop", Error);
pub const OUT_OF_MEMORY: Code = Code("out-of-memory", "Out of memory", Error);
pub const PROCESS_LIMIT: Code = Code("process-limit", "Process limit", Error);
pub const UNHEALTHY: Code = Code("unhealthy", "Unhealthy", Error);
pub const FAILED: Code = Code("failed", "Failed", Error);
pub const START_FAILED: Code = Code("start-failed", "Cannot start", Error);
pub const RESTARTING: Code = Code("restarting", "Restarting", Warning);
pub const REPLICA_PAUSED: Code = Code("replica-paused", "Paused", Error);
pub const DEAD: Code = Code("dead", "Dead", Warning);

pub const PENDING: Code = Code("pending", "Pending", Warning);
pub const RESTORE_UNFINISHED: Code = Code("restore-unfinished", "Restore unfinished", Error);
pub const DATA_MISSING: Code = Code("data-missing", "Data missing", Error);
pub const SLOW_START: Code = Code("slow-start", "Slow to start", Warning);
pub const LOST: Code = Code("lost", "Lost", Warning);
pub const JOB_FAILED: Code = Code("job-failed", "Job failed", Error);
pub const JOB_OVERDUE: Code = Code("job-overdue", "Job overdue", Warning);
pub const DEPENDENCY_FAILED: Code = Code("dependency-failed", "Dependency failed", Error);
pub const UPDATE_PAUSED: Code = Code("update-paused", "Update paused", Error);
pub const ROLLBACK_PAUSED: Code = Code("rollback-paused", "Rollback paused", Error);
pub const ROLLED_BACK: Code = Code("rolled-back", "Rolled back", Warning);
pub const NO_ELIGIBLE_NODE: Code = Code("no-eligible-node", "No node fits", Warning);

pub const SECOND_SERVER: Code = Code("second-server", "Second server", Error);
pub const DATA_LEFT_BEHIND: Code = Code("data-left-behind", "Data left behind", Warning);
pub const SHARED_DATA: Code = Code("shared-data", "Shared data", Warning);
pub const NO_RESTART_SETTING: Code = Code("no-restart-setting", "No restart setting", Warning);
pub const NO_LEASE: Code = Code("no-lease", "Shared storage without a lease", Warning);

pub const BACKUP_FAILED: Code = Code("backup-failed", "Backup failed", Error);
pub const BACKUP_UNAPPROVED: Code = Code("backup-unapproved", "Backup not approved", Error);
pub const BACKUP_ENDED: Code = Code(
    shoal_api_types::problems::BACKUP_ENDED_CODE,
    "Backups ended",
    Error,
);
pub const BACKUP_OVERDUE: Code = Code("backup-overdue", "Backup overdue", Error);
pub const BACKUP_DAMAGED: Code = Code("backup-damaged", "Backup damaged", Error);
pub const BACKUP_TARGET_UNKNOWN: Code = Code("backup-target-unknown", "No backup target", Error);
pub const RESTIC_MISSING: Code = Code("restic-missing", "No restic", Error);
pub const BACKUP_UNAVAILABLE: Code = Code("backup-unavailable", "Cannot run backups", Warning);
pub const BACKUP_PAUSED: Code = Code("backup-paused", "Backups paused", Warning);
pub const BACKUP_NOT_RESTORED: Code = Code("backup-not-restored", "Not restored", Warning);
pub const BACKUP_CHECK_FAILED: Code = Code("backup-check-failed", "Backup check failed", Warning);
pub const BACKUP_RETENTION_FAILED: Code = Code("backup-retention-failed", "Retention failed", Warning);
pub const BACKUP_SHRUNK: Code = Code("backup-shrunk", "Data has shrunk", Warning);
pub const FOLDER_RECREATED: Code = Code(BACKUP_SHRUNK.0, "Folder recreated", Warning);
pub const BACKUP_KEEP_HELD: Code = Code("backup-keep-held", "Retention not approved", Warning);
pub const BACKUP_FORMER_DATA: Code = Code("backup-former-data", "Former data kept", Warning);
pub const DATA_UNPROTECTED: Code = Code("data-unprotected", "Data has no backup", Warning);
pub const BACKUP_PARTIAL: Code = Code("backup-partial", "Backup partial", Warning);

pub const NO_STANDBY: Code = Code("no-standby", "No standby", Warning);
pub const STANDBY_FAILED: Code = Code("standby-failed", "Standby failing", Warning);
pub const STANDBY_STALE: Code = Code("standby-stale", "Standby stale", Error);
pub const STANDBY_PARTIAL: Code = Code("standby-partial", "Standby partial", Warning);
pub const FAILOVER_NEEDED: Code = Code("failover-needed", "Failover needed", Error);
pub const FAILOVER_REFUSED: Code = Code("failover-refused", "Failover refused", Error);
pub const FAILED_OVER: Code = Code("failed-over", "Failed over", Warning);
pub const DATA_DIVERGED: Code = Code("data-diverged", "Data diverged", Error);
pub const OLD_DATA_KEPT: Code = Code("old-data-kept", "Old data kept", Warning);
pub const LEASE_EXPIRED: Code = Code("lease-expired", "Frozen", Error);

pub const NO_CERTIFICATE: Code = Code("no-certificate", "No certificate", Error);
pub const CERTIFICATE_EXPIRING: Code = Code("certificate-expiring", "Certificate expiring", Warning);
pub const CERTIFICATE_EXPIRED: Code = Code("certificate-expired", "Certificate expired", Error);
pub const CERTIFICATE_SETUP: Code = Code("certificate-setup", "Certificate set-up", Warning);
pub const ROUTE_REFUSED: Code = Code("route-refused", "Route refused", Error);
pub const LOGIN_UNAVAILABLE: Code = Code("login-unavailable", "Login unavailable", Error);
pub const ROUTE_FAILING: Code = Code("route-failing", "Route failing", Error);
pub const PROBE_FAILING: Code = Code("probe-failing", "Probe failing", Warning);
pub const PORT_UNREACHABLE: Code = Code("port-unreachable", "Port unreachable", Error);
pub const PROXY_FAILED: Code = Code("proxy-failed", "Proxy failed", Error);
pub const NO_PROXY: Code = Code("no-proxy", "No proxy", Error);
pub const INGRESS_PAUSED: Code = Code("ingress-paused", "Ingress paused", Warning);

pub const PLUGIN_FAILED: Code = Code("plugin-failed", "Plugin failed", Error);
pub const WEBHOOK_FAILING: Code = Code("webhook-failing", "Delivery fails", Warning);
pub const NO_WEBHOOK: Code = Code("no-webhook", "No webhook", Warning);
pub const USER_EXPIRING: Code = Code("user-expiring", "User expiring", Warning);

impl Code {
    /// A problem that has no object yet.
    pub fn because(self, reason: impl Into<String>) -> Problem {
        Problem {
            code: self.0.into(),
            title: self.1.into(),
            severity: self.2,
            reason: reason.into(),
            ..Problem::default()
        }
    }

    pub fn error_if(self, is_error: bool) -> Self {
        Self(self.0, self.1, if is_error { Error } else { Warning })
    }
}

/// Gives `found` the fields that name `object`, and an id below that of `object`.
pub fn of_object(object: &Problem, topic: &str, found: Problem) -> Problem {
    Problem {
        id: format!("{}/{topic}", object.id),
        kind: object.kind,
        name: object.name.clone(),
        object_id: object.object_id.clone(),
        node: object.node.clone(),
        stack: object.stack.clone(),
        ..found
    }
}

/// `None` for 0, which means never.
pub fn timestamp(unix_nanos: i64) -> Option<Timestamp> {
    (unix_nanos != 0).then(|| Timestamp::from_unix_nanos(unix_nanos.into()))
}
