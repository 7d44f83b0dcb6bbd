//! How the state is asked.

use crate::state::State;
use crate::table::Table;
use shoal_raft_objects::{
    BackupSource, BackupSourceId, BackupTarget, BackupTargetId, Certificate, CertificateId, Cluster, Config,
    ConfigId, FeatureLevel, Ingress, Network, NetworkId, Node, NodeId, Proxy, RaftId, Revision, RevisionId,
    Secret, SecretId, Service, ServiceId, Standby, StandbyId, Task, TaskId, Time, Volume, VolumeId, Webhook,
    WebhookId,
};
use std::sync::Arc;

macro_rules! tables {
    ($($one:ident, $all:ident: $kind:ident by $id:ident;)*) => {$(
        pub fn $one(&self, id: &$id) -> Option<&Arc<$kind>> {
            self.$all.get(id)
        }
        /// The table itself: in the order of ids, by name, by prefix of the id.
        pub fn $all(&self) -> &Table<$kind> {
            &self.$all
        }
    )*};
}

impl State {
    /// The swarm's clock at the last write; see [`shoal_raft_objects::Now`].
    pub fn clock(&self) -> Time {
        self.clock
    }

    tables! {
        node, nodes: Node by NodeId;
        service, services: Service by ServiceId;
        task, tasks: Task by TaskId;
        network, networks: Network by NetworkId;
        secret, secrets: Secret by SecretId;
        config, configs: Config by ConfigId;
        volume, volumes: Volume by VolumeId;
        webhook, webhooks: Webhook by WebhookId;
        standby, standbys: Standby by StandbyId;
        backup_target, backup_targets: BackupTarget by BackupTargetId;
        backup_source, backup_sources: BackupSource by BackupSourceId;
        certificate, certificates: Certificate by CertificateId;
        proxy, proxies: Proxy by NodeId;
        revision, revisions: Revision by RevisionId;
    }

    /// Index of the last log entry that this state has seen.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The cluster object; absent until `swarm init` has written it.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.clusters.iter().next()
    }

    /// Absent until the HTTPS ingress is first enabled.
    pub fn ingress(&self) -> Option<&Arc<Ingress>> {
        self.ingresses.iter().next()
    }

    /// The host names that services were granted, in order.
    pub fn http_hosts(&self) -> impl Iterator<Item = &String> {
        self.services_by_host.keys()
    }

    pub fn services_of_host(&self, host: &str) -> impl Iterator<Item = &Arc<Service>> + use<'_> {
        let ids = self.services_by_host.get(host.to_owned());
        ids.filter_map(|id| self.services.get(id))
    }

    pub fn service_named(&self, name: &str) -> Option<&Arc<Service>> {
        self.services.named(name).next()
    }

    /// The manager with that id inside Raft.
    pub fn node_of_raft(&self, id: RaftId) -> Option<&Arc<Node>> {
        self.nodes.get(self.raft_ids.get(&id)?)
    }

    /// The nodes that have an id inside Raft, in the order in which they joined it.
    pub fn managers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.raft_ids.values().filter_map(|id| self.nodes.get(id))
    }

    /// Services that name a network or have an address on it.
    pub fn services_of_network(&self, id: &NetworkId) -> impl Iterator<Item = &Arc<Service>> {
        self.services_by_network
            .get(id.clone())
            .filter_map(|id| self.services.get(id))
    }

    /// The records in which the node has any part.
    pub fn standbys_of_node(&self, id: &NodeId) -> impl Iterator<Item = &Arc<Standby>> + use<'_> {
        let ids = self.standbys_by_node.get(id.clone());
        ids.filter_map(|id| self.standbys.get(id))
    }

    /// The records of which a service of this name is a member.
    pub fn standbys_of_service(&self, name: &str) -> impl Iterator<Item = &Arc<Standby>> + use<'_> {
        let ids = (!self.standbys.is_empty()).then(|| self.standbys_by_service.get(name.to_owned()));
        ids.into_iter().flatten().filter_map(|id| self.standbys.get(id))
    }

    /// Whether the build of every member of Raft has this level.
    pub fn managers_support(&self, level: FeatureLevel) -> bool {
        self.managers()
            .all(|node| node.description.feature_level() >= level)
    }

    /// Tasks of a service, in the order of their ids; also after the service itself is gone.
    pub fn tasks_of_service(&self, id: &ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.task_index
            .by_service
            .get(id.clone())
            .filter_map(|id| self.tasks.get(id))
    }

    /// Tasks that were given to a node.
    pub fn tasks_of_node(&self, id: &NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.task_index
            .by_node
            .get(id.clone())
            .filter_map(|id| self.tasks.get(id))
    }

    /// Tasks, past and present, of one replica of a replicated service (`slot` from 1).
    pub fn tasks_of_slot(&self, id: &ServiceId, slot: u64) -> impl Iterator<Item = &Arc<Task>> {
        self.task_index
            .by_slot
            .get((id.clone(), slot))
            .filter_map(|id| self.tasks.get(id))
    }

    /// Tasks that are or were on a network.
    pub fn tasks_of_network(&self, id: &NetworkId) -> impl Iterator<Item = &Arc<Task>> {
        self.task_index
            .by_network
            .get(id.clone())
            .filter_map(|id| self.tasks.get(id))
    }

    /// Ids of all services that have tasks, including services that are gone.
    pub fn services_with_tasks(&self) -> impl Iterator<Item = &ServiceId> {
        self.task_index.by_service.keys()
    }
}
