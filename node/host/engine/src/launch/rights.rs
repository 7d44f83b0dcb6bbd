//! With which rights processes run on this host: user, capabilities, AppArmor, seccomp, subordinate ids.

use super::identity::Source;
use super::seccomp::{self, Filter, Profiles};
use crate::error::{Result, invalid, rejected};
use crate::host::Host;
use crate::selinux::Selinux;
use crate::state::Record;
use crate::subids::Subids;
use oci_spec::runtime::Capability;
use shoal_node_core_host::ocispec::Rights;
use shoal_node_core_host::subids::IdMap;
use shoal_node_core_host::{caps, users};
use shoal_node_drivers_runtime as runtime;
use shoal_node_os::userns;

pub struct Confinement {
    pub host: Host,
    pub profiles: Profiles,
    pub subids: Subids,
    pub selinux: Selinux,
}

impl Confinement {
    /// The ids of a container's user namespace, if it has one.
    pub fn ids(&self, record: &Record) -> Result<Option<IdMap>> {
        self.subids.of(record)
    }

    /// The AppArmor profile that confines this container; none where the kernel has none or it is unconfined.
    pub fn apparmor(&self, record: &Record) -> Option<String> {
        if !self.host.apparmor {
            return None;
        }
        match seccomp::option(&record.host.security_opt, "apparmor") {
            Some("unconfined") => None,
            Some(profile) => Some(profile.to_owned()),
            None if record.host.privileged || !self.host.apparmor_default => None,
            None => Some(runtime::apparmor::DEFAULT.to_owned()),
        }
    }

    /// The seccomp filter in the form that our runtime takes, or another one.
    pub fn filter(&self, record: &Record, caps: &[Capability], ours: bool) -> Result<Filter> {
        match ours {
            true => self.profiles.compiled(record, caps),
            false => self.profiles.rules(record, caps),
        }
    }

    /// Those of a process of this container that runs as `user` (empty: root).
    pub fn rights(&self, record: &Record, source: &Source, user: &str, privileged: bool) -> Result<Rights> {
        let host = &record.host;
        let user: users::User = match &record.pod {
            Some(pod) if user == record.config.user => pod.user.clone().into(),
            _ => users::resolve(
                user,
                &host.group_add,
                &source.text("/etc/passwd")?,
                &source.text("/etc/group")?,
            )
            .map_err(rejected)?,
        };
        for gid in [&user.gid].into_iter().chain(&user.groups) {
            userns::check_ids(user.uid, *gid)
                .map_err(|error| invalid(format!("could not set the process's user: {error}")))?;
        }
        let caps = caps::resolve(
            &host.cap_add,
            &host.cap_drop,
            privileged || host.privileged,
            self.host.last_cap,
        )
        .map_err(invalid)?;
        let rlimits = host
            .resources
            .ulimits
            .iter()
            .map(|u| (u.name.to_ascii_lowercase(), u.soft, u.hard))
            .collect();
        // A privileged exec gets all capabilities, and stays in the profile of its container.
        let apparmor = self.apparmor(record);
        if self.host.apparmor_default
            && apparmor.as_deref() == Some(runtime::apparmor::DEFAULT)
            && let Err(error) = runtime::apparmor::ensure_loaded()
        {
            tracing::error!(%error, "could not load the AppArmor profile");
        }
        Ok(Rights {
            user,
            caps,
            no_new_privileges: seccomp::no_new_privileges(&host.security_opt),
            apparmor,
            rlimits,
            umask: host.umask,
            oom_score_adj: i32::try_from(host.oom_score_adj).unwrap_or(0),
        })
    }
}
