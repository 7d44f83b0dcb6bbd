//! `docker swarm init`: a cluster of one.

use super::Swarm;
use super::membership::Membership;
use super::raft::{self, RunningManager};
use crate::SwarmError;
use crate::address;
use crate::error;
use crate::listener::Server;
use crate::state_file::{Saved, blocking};
use shoal_api_backend::{Error, Result};
use shoal_api_types::labels::ENCRYPT;
use shoal_api_types::swarm::InitRequest;
use shoal_node_core_cluster::allocator::{DEFAULT_POOL, networks, settings};
use shoal_node_drivers_certs::{Credentials, Files, Issued, Request};
use shoal_node_manager::authority::{self, Signed, rotation};
use shoal_node_manager::autolock;
use shoal_node_manager::convert::cluster::{newer_setting, spec_from};
use shoal_node_manager::convert::node::availability_from;
use shoal_node_manager::ids::{Ids, now};
use shoal_raft_consensus::{FIRST, State, epoch};
use shoal_raft_objects::network::OVERLAY;
use shoal_raft_objects::node::{ManagerStatus, NodeStatus};
use shoal_raft_objects::{
    Annotations, CaState, Cluster, ClusterId, ClusterSpec, FeatureLevel, Network, NetworkId, NetworkSpec,
    Node, NodeId, NodeSpec, NodeState, Proposal, Role, Write,
};
use std::net::SocketAddr;
use std::sync::Arc;

const SUBNET_SIZE: u32 = 24;
const DATA_PATH_PORT: u32 = 4789;

impl Swarm {
    /// The addresses that a new cluster would listen on, advertise, and use for its data path.
    pub fn choose_addresses(&self, request: &InitRequest) -> Result<(SocketAddr, SocketAddr, String)> {
        let listen = address::listen(&request.listen_addr)?;
        let default = &self.inner.default_advertise_addr;
        let advertise = address::advertise(&request.advertise_addr, default, listen, None)?;
        Ok((listen, advertise, address::data_path(&request.data_path_addr)?))
    }

    /// With the settings and objects of `backup`, if there is one.
    pub(super) async fn start_cluster(&self, request: InitRequest, backup: Option<State>) -> Result<String> {
        let _guard = self.inner.changing.lock().await;
        match self.check_free() {
            Err(_) if request.force_new_cluster => return self.recover(&request).await,
            free => free?,
        }
        let (listen, advertise, data_path) = self.choose_addresses(&request)?;
        let pool = pool(&request)?;
        let node_spec = NodeSpec {
            role: Role::Manager,
            availability: availability_from(&request.availability)?,
            ..Default::default()
        };
        let mut spec = spec_from(&request.spec, &ClusterSpec::default())?;
        if request.prefer_encryption && self.inner.executor.has_kernel_wireguard() {
            spec.annotations
                .labels
                .entry(ENCRYPT.into())
                .or_insert_with(|| "true".into());
        }
        if let port @ (1..1024 | 49152..) = request.data_path_port {
            return Err(Error::invalid(format!(
                "Datapath port number is not in valid range (1024-49151) : {port}"
            )));
        }
        let listener = Server::listen(&listen.to_string())?;
        let mut new = match backup.as_ref().and_then(State::cluster) {
            Some(original) => NewCluster::like(original)?,
            None => NewCluster::new(spec, pool, &request)?,
        };
        let saved = Saved {
            listen_addr: listen.to_string(),
            advertise_addr: advertise.to_string(),
            advertise_asked: Some(request.advertise_addr.clone()),
            data_path_addr: data_path,
            ..Default::default()
        };
        let node = new.certificate.identity.node.clone();
        self.inner.users.copy_into(&mut new.cluster, &node)?;
        let cluster = new.cluster.clone();
        match self.create(new, node_spec, saved, listener, backup).await {
            Ok(membership) => {
                self.inner.users.enter(&cluster);
                self.inner.files.clear();
                *self.inner.membership.write() = Some(membership);
                Ok(node.to_string())
            }
            Err(error) => {
                // A failed init leaves nothing behind.
                self.remove_files().await;
                Err(error.into())
            }
        }
    }

    async fn create(
        &self,
        mut new: NewCluster,
        node_spec: NodeSpec,
        saved: Saved,
        listener: tokio::net::TcpListener,
        backup: Option<State>,
    ) -> std::result::Result<Arc<Membership>, SwarmError> {
        let parts = &self.inner;
        let home = parts.home.clone();
        blocking(move || home.clear()).await?;
        let files = Files::new(parts.home.certificates());
        if let Some(key) = autolock::unlock_key(&new.cluster)? {
            files.lock_next(key);
        }
        let credentials = Credentials::new(&new.issued)?;
        let membership = Membership::new(parts, credentials, files.clone(), saved);
        let server = membership.serve(listener, parts, Role::Manager);
        let issued = new.issued.clone();
        let home = parts.home.clone();
        let certificates = blocking(move || -> std::result::Result<(), SwarmError> {
            home.create().map_err(|source| SwarmError::File {
                path: home.certificates(),
                source,
            })?;
            Ok(files.save(&issued)?)
        });
        let raft_id = backup.as_ref().map_or(FIRST, epoch::after);
        let (certificates, consensus, description) = tokio::join!(
            certificates,
            raft::create(&membership, parts, raft_id, backup),
            parts.description()
        );
        let (consensus, ()) = match (consensus, certificates) {
            (Ok(consensus), Ok(done)) => (consensus, done),
            (Err(error), _) | (Ok(_), Err(error)) => {
                server.close().await;
                return Err(error);
            }
        };
        // A restored swarm's clock continues from the backup's.
        let clock = Some(consensus.state().clock())
            .filter(|clock| !clock.is_zero())
            .unwrap_or_else(now);
        let addr = membership.saved().advertise_addr;
        let mut node = Node {
            id: new.certificate.identity.node.clone(),
            spec: node_spec,
            role: Role::Manager,
            description,
            // So that the next list of nodes already shows it as ready.
            status: NodeStatus {
                state: NodeState::Ready,
                addr: addr
                    .rsplit_once(':')
                    .map_or(addr.as_str(), |(ip, _)| ip)
                    .to_owned(),
                since: clock,
                ..Default::default()
            },
            manager: Some(ManagerStatus { raft_id, addr }),
            ..Default::default()
        };
        new.certificate.record(&mut node);
        let stored = parts
            .files
            .copy_into(&mut new.cluster, &node.id, &consensus.state());
        let mut proposal = Proposal {
            at: now(),
            writes: vec![Write::Create(new.cluster.into()), Write::Create(node.into())],
            clock,
        };
        if raft_id == FIRST {
            // If the pool has no space for it, publishing a port reports that later.
            match ingress(&proposal) {
                Ok(network) => proposal.writes.push(Write::Create(network.into())),
                Err(error) => tracing::warn!(%error, "could not create the ingress network"),
            }
        }
        proposal.writes.extend(stored);
        consensus
            .propose(&proposal)
            .await
            .map_err(|e| SwarmError::Refused(error::propose(&e)))?;
        // The membership counts from here on.
        membership.save(|saved| saved.raft_id = Some(raft_id)).await?;
        membership.set_manager(RunningManager::start(&membership, server, consensus, parts));
        membership.start_agent(parts, Vec::new(), None)?;
        membership.follow();
        Ok(membership)
    }

    /// After a failed init or join, and after leaving.
    pub(super) async fn remove_files(&self) {
        if let Some(ingress) = &self.inner.ingress {
            ingress.leave().await;
        }
        let home = self.inner.home.clone();
        if let Err(error) = blocking(move || home.clear()).await {
            tracing::error!(%error, "could not remove the files of a failed swarm init or join");
        }
        self.inner.executor.set_trust_policy("");
        self.inner.users.use_host();
        if let Some(standby) = &self.inner.standby {
            standby.leave().await;
        }
    }
}

/// A new cluster's secrets and its first node's certificate.
struct NewCluster {
    cluster: Cluster,
    issued: Issued,
    certificate: Signed,
}

impl NewCluster {
    /// With the settings of a backup's cluster.
    fn like(original: &Cluster) -> Result<Self> {
        if original.required_levels.of(Role::Manager) > FeatureLevel::CURRENT {
            return Err(Error::invalid(
                "cannot restore the swarm: it uses features of a newer version",
            ));
        }
        let mut spec = original.spec.clone();
        // They sign for the original's root.
        spec.external_cas.clear();
        let asked = InitRequest {
            data_path_port: original.data_path_port,
            ..Default::default()
        };
        let mut new = Self::new(
            spec,
            (original.default_addr_pool.clone(), original.subnet_size),
            &asked,
        )?;
        new.cluster.required_levels = original.required_levels;
        new.cluster.first_uses.clone_from(&original.first_uses);
        new.cluster.trust_policy.clone_from(&original.trust_policy);
        Ok(new)
    }

    fn new(spec: ClusterSpec, (pool, subnet_size): (Vec<String>, u32), asked: &InitRequest) -> Result<Self> {
        let data_path_port = asked.data_path_port;
        let root = rotation::desired_root(&asked.spec.ca_config)?;
        let mut cluster = Cluster {
            id: ClusterId::draw(&mut Ids),
            tokens: rotation::new_tokens(&root)?,
            ca: CaState {
                root,
                last_force_rotate: spec.ca_force_rotate,
                ..Default::default()
            },
            default_addr_pool: pool,
            subnet_size,
            data_path_port: if data_path_port == 0 {
                DATA_PATH_PORT
            } else {
                data_path_port
            },
            spec,
            ..Default::default()
        };
        cluster.spec.autolock |= asked.auto_lock_managers;
        autolock::set_key(&mut cluster, false);
        if newer_setting(&cluster.spec).is_some() || !asked.spec.ca_config.signing_ca_cert.is_empty() {
            cluster.required_levels.managers = FeatureLevel::V1;
        }
        if settings::encrypts_all(&cluster.spec) {
            cluster.required_levels.nodes = FeatureLevel::V8;
            cluster
                .first_uses
                .push((FeatureLevel::V8, "encrypting the whole cluster".into()));
        }
        let request = Request::new().map_err(error::certificate)?;
        let node = NodeId::draw(&mut Ids);
        let certificate = authority::sign_locally(&cluster, &request.csr_pem, &node, Role::Manager)?;
        Ok(Self {
            issued: Issued {
                certificate_pem: certificate.chain_pem.clone(),
                key_pem: request.key_pem,
                root_pem: cluster.ca.trusted_pem(),
            },
            cluster,
            certificate,
        })
    }
}

/// The network of the routing mesh.
fn ingress(new: &Proposal) -> std::result::Result<Network, networks::Error> {
    let mut state = State::default();
    state.apply(1, new);
    let spec = NetworkSpec {
        annotations: Annotations {
            name: networks::INGRESS.into(),
            ..Default::default()
        },
        driver: OVERLAY.into(),
        ingress: true,
        // Clients of published ports come by either family.
        ipv6: true,
        ..Default::default()
    };
    networks::network(&state, NetworkId::draw(&mut Ids), spec, &[])
}

fn pool(request: &InitRequest) -> Result<(Vec<String>, u32)> {
    let within = shoal_api_types::limits::SUBNETS.check(request.default_addr_pool.len());
    within.map_err(|e| Error::invalid(e.to_string()))?;
    let size = if request.subnet_size == 0 {
        SUBNET_SIZE
    } else {
        request.subnet_size
    };
    if size > 29 {
        return Err(Error::invalid(format!("subnet size is out of range: {size}")));
    }
    let mut pool = Vec::new();
    for text in request.default_addr_pool.iter() {
        let net: ipnet::Ipv4Net = text
            .parse()
            .map_err(|_| Error::invalid(format!("invalid base pool {text}: invalid CIDR address: {text}")))?;
        if size < u32::from(net.prefix_len()) {
            return Err(Error::invalid(format!(
                "invalid CIDR: {text:?}. Subnet size is too small for pool: {size}"
            )));
        }
        pool.push(net.to_string());
    }
    if pool.is_empty() {
        pool.push(DEFAULT_POOL.to_owned());
    }
    Ok((pool, size))
}
