//! The implementations behind the API.

use crate::windows_paths::WindowsDrives;
use shoal_api_backend::{
    Audit, BackupJobs, Backups, BuildKit, Builds, Containers, Dashboard, Execs, Forwarding, Images,
    IngressLog, Monitor, Networks, Plugins, Problems, Remote, Swarm, System, Trust, Users, Volumes,
};
use std::sync::Arc;

/// One implementation per resource; cheap to clone.
#[derive(Clone)]
pub struct Backends {
    pub containers: Arc<dyn Containers>,
    pub execs: Arc<dyn Execs>,
    pub images: Arc<dyn Images>,
    pub builds: Arc<dyn Builds>,
    pub buildkit: Arc<dyn BuildKit>,
    pub networks: Arc<dyn Networks>,
    pub volumes: Arc<dyn Volumes>,
    pub plugins: Arc<dyn Plugins>,
    pub system: Arc<dyn System>,
    pub swarm: Arc<dyn Swarm>,
    pub trust: Arc<dyn Trust>,
    pub forwarding: Arc<dyn Forwarding>,
    /// Without it nothing is audited.
    pub audit: Option<Arc<dyn Audit>>,
    /// Without it there are no scheduled backups.
    pub backups: Option<Arc<dyn Backups>>,
    /// Without it the leader cannot back up this node's volumes.
    pub backup_jobs: Option<Arc<dyn BackupJobs>>,
    pub ingress_log: Option<Arc<dyn IngressLog>>,
    /// Without it there are no links to the dashboard.
    pub dashboard: Option<Arc<dyn Dashboard>>,
    /// Without it there is no status, history or list of targets.
    pub monitor: Option<Arc<dyn Monitor>>,
    /// Without it there is no list of problems, and no webhook.
    pub problems: Option<Arc<dyn Problems>>,
    /// Without it no user can be added.
    pub users: Option<Arc<dyn Users>>,
    /// Without it only this node's containers are served.
    pub remote: Option<Arc<dyn Remote>>,
    pub windows_drives: WindowsDrives,
}
