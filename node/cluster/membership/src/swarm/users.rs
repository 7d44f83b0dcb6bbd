//! The users in force on this node: its swarm's, or those of a file on a single host.
//!
//! `swarm init` moves the host's users into the new swarm, and `swarm join` deletes them. A node that has left its swarm, was
//! removed from it, or cannot resume its membership has none.

use super::Swarm;
use super::engines::within;
use crate::state_file::blocking;
use crate::{address, error};
use shoal_api_backend::{Error, Result};
use shoal_api_wire::dispatcher::ServerCertificateRequest;
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_node_agent::OnCluster;
use shoal_node_core_cluster::server_names;
use shoal_node_drivers_certs::users::sign_server;
use shoal_node_manager::Control;
use shoal_node_os::file;
use shoal_raft_objects::{Cluster, NodeId, Users};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::watch;

const FILE_BYTES_MAX: u64 = 4 << 20;
const ISSUE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ActiveUsers {
    /// Without the CA's key.
    pub users: Users,
    /// Rises with each change. In a swarm it is a log index.
    pub revision: u64,
    /// Whether they are a swarm's.
    pub of_swarm: bool,
}

impl ActiveUsers {
    fn new(mut users: Users, revision: u64, of_swarm: bool) -> Self {
        users.ca.key_pem.clear();
        Self {
            users,
            revision,
            of_swarm,
        }
    }
}

#[derive(Clone)]
pub(super) struct UserSource {
    file: PathBuf,
    active: watch::Sender<ActiveUsers>,
}

impl UserSource {
    pub fn open(file: PathBuf, is_member: bool) -> Self {
        let active = watch::Sender::default();
        let source = Self { file, active };
        match is_member {
            // The daemon may have been killed before it deleted the host's users.
            true => source.enter(&Cluster::default()),
            false => source.use_host(),
        }
        source
    }

    /// Gives a new cluster the host's users, so that their contexts keep working.
    pub fn copy_into(&self, cluster: &mut Cluster, node: &NodeId) -> Result<()> {
        cluster.users = self.load()?;
        for user in &mut cluster.users.list {
            user.node = node.clone();
        }
        if !cluster.users.is_unused() {
            let (level, feature) = cluster.users.required_level();
            if level > shoal_raft_objects::FeatureLevel::V7 {
                cluster.first_uses.push((level, feature.into()));
            }
            cluster.required_levels.managers = cluster.required_levels.managers.max(level);
        }
        Ok(())
    }

    /// Deletes the host's users. Those of `cluster` are in force until a manager sends newer ones.
    pub fn enter(&self, cluster: &Cluster) {
        self.active.send_modify(|active| {
            if !active.of_swarm {
                *active = ActiveUsers::new(cluster.users.clone(), 0, true);
            }
        });
        if let Err(error) = file::remove(&self.file) {
            tracing::error!(%error, path = %self.file.display(), "could not remove this host's API users file");
        }
    }

    pub fn on_cluster(&self) -> OnCluster {
        let sender = self.active.clone();
        Arc::new(move |cluster: &Cluster| {
            sender.send_if_modified(|active| {
                // A manager whose replica lags must not bring a removed user back.
                let is_newer =
                    !cluster.id.is_empty() && (!active.of_swarm || cluster.meta.touched > active.revision);
                if is_newer {
                    *active = ActiveUsers::new(cluster.users.clone(), cluster.meta.touched, true);
                }
                is_newer
            });
        })
    }

    /// Revokes the swarm's users, and ignores what its managers still send.
    pub fn close(&self) {
        self.active
            .send_replace(ActiveUsers::new(Users::default(), u64::MAX, true));
    }

    pub fn use_host(&self) {
        let users = self.load().inspect_err(
            |error| tracing::error!(%error, "could not load API users; their connections will be refused"),
        );
        self.active
            .send_replace(ActiveUsers::new(users.unwrap_or_default(), 0, false));
    }

    fn load(&self) -> Result<Users> {
        let read = || -> io::Result<Users> {
            let bytes = file::read(&self.file, FILE_BYTES_MAX)?;
            Ok(bytes
                .map(|bytes| serde_json::from_slice(&bytes))
                .transpose()?
                .unwrap_or_default())
        };
        read().map_err(|e| Error::internal(e).context(format!("could not read {}", self.file.display())))
    }

    /// Returns the new revision.
    fn save(&self, users: Users) -> Result<u64> {
        let written = file::replace(
            &self.file,
            &serde_json::to_vec(&users).map_err(Error::internal)?,
            0o600,
        );
        written
            .map_err(|e| Error::internal(e).context(format!("could not write {}", self.file.display())))?;
        let revision = self.active.borrow().revision + 1;
        self.active.send_replace(ActiveUsers::new(users, revision, false));
        Ok(revision)
    }
}

impl Swarm {
    pub fn users(&self) -> watch::Receiver<ActiveUsers> {
        self.inner.users.active.subscribe()
    }

    /// Changes the users durably, on a manager or a single host. Returns the result of `change`, which may be called more
    /// than once, and the new revision.
    pub async fn change_users<T>(&self, change: impl Fn(&mut Users) -> Result<T>) -> Result<(T, u64)> {
        // Keeps `swarm init` and other changes from reading the file meanwhile.
        let guard = self.inner.changing.lock().await;
        let source = self.inner.users.clone();
        let of_swarm = source.active.borrow().of_swarm;
        if of_swarm {
            drop(guard);
            let membership = self.membership().ok_or_else(|| self.no_membership())?;
            let manager = membership
                .manager()
                .ok_or_else(|| Error::unavailable(error::WORKER))?;
            return Control { manager }.change_users(change).await;
        }
        let mut users = source.load()?;
        let result = change(&mut users)?;
        Ok((result, blocking(move || source.save(users)).await?))
    }

    /// Returns the certificate that this node shows to users, in PEM. A worker gets only those of `names` that are its own.
    pub async fn issue_server_certificate(&self, csr_pem: String, names: Vec<String>) -> Result<String> {
        let of_swarm = self.inner.users.active.borrow().of_swarm;
        if !of_swarm {
            let ca = self.inner.users.load()?.ca;
            return sign_server(&ca, &csr_pem, names, SystemTime::now()).map_err(error::certificate);
        }
        let mut client = DispatcherClient::new(self.session()?);
        let issued = client.issue_server_certificate(ServerCertificateRequest { csr_pem, names });
        Ok(within(ISSUE_TIMEOUT, issued).await?.into_inner().certificate_pem)
    }

    /// The node that has this name or IP address. Only a manager knows it.
    pub fn node_at(&self, host: &str) -> Option<NodeId> {
        let state = self.membership()?.manager()?.ledger.state();
        server_names::owner(&state, host).map(|node| node.id.clone())
    }

    /// This host's IP addresses for other hosts, the advertised one first.
    pub fn own_addresses(&self) -> Vec<IpAddr> {
        let advertised = self
            .membership()
            .and_then(|m| m.saved().advertise_addr.parse::<SocketAddr>().ok());
        advertised
            .map(|address| address.ip())
            .into_iter()
            .chain(address::external())
            .collect()
    }
}
