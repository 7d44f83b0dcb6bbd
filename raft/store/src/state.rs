//! All tables together.

use crate::released::{FormerVip, Release};
use crate::table::{Index, Row, Table, TaskIndex};
use imbl::{OrdMap, OrdSet};
use shoal_raft_objects::{
    BackupSource, BackupTarget, Certificate, Cluster, Config, Ingress, Kind, Network, NetworkId, Node,
    NodeId, Object, Proxy, RaftId, Revision, Secret, Service, ServiceId, Standby, StandbyId, Task, TaskSpec,
    Time, Volume, Webhook,
};
use std::sync::Arc;

/// The whole cluster at one log index.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// Index of the last log entry that this state has seen, writes or not.
    pub(crate) applied: u64,
    /// The swarm's clock at the last write; see [`shoal_raft_objects::Now`].
    pub(crate) clock: Time,
    pub(crate) clusters: Table<Cluster>,
    pub(crate) nodes: Table<Node>,
    pub(crate) services: Table<Service>,
    pub(crate) tasks: Table<Task>,
    pub(crate) networks: Table<Network>,
    pub(crate) secrets: Table<Secret>,
    pub(crate) configs: Table<Config>,
    pub(crate) volumes: Table<Volume>,
    pub(crate) webhooks: Table<Webhook>,
    pub(crate) standbys: Table<Standby>,
    pub(crate) backup_targets: Table<BackupTarget>,
    pub(crate) backup_sources: Table<BackupSource>,
    pub(crate) ingresses: Table<Ingress>,
    pub(crate) certificates: Table<Certificate>,
    pub(crate) proxies: Table<Proxy>,
    pub(crate) revisions: Table<Revision>,
    pub(crate) task_index: TaskIndex,
    pub(crate) services_by_network: Index<NetworkId, ServiceId>,
    pub(crate) services_by_host: Index<String, ServiceId>,
    pub(crate) standbys_by_node: Index<NodeId, StandbyId>,
    pub(crate) standbys_by_service: Index<String, StandbyId>,
    pub(crate) raft_ids: OrdMap<RaftId, NodeId>,
    pub(crate) released: OrdSet<Release>,
    pub(crate) former_vips: OrdSet<FormerVip>,
}

/// A kind's table, for code that treats all kinds alike.
pub(crate) trait Holds<T: Row> {
    fn table(&self) -> &Table<T>;
    /// Inserts or replaces and keeps every index in step. Answers the row as it is stored.
    fn put(&mut self, row: Arc<T>) -> Arc<T>;
    fn take(&mut self, id: &T::Id) -> Option<Arc<T>>;
}

macro_rules! plain {
    ($($kind:ident in $table:ident),*) => {$(
        impl Holds<$kind> for State {
            fn table(&self) -> &Table<$kind> {
                &self.$table
            }
            fn put(&mut self, row: Arc<$kind>) -> Arc<$kind> {
                self.$table.put(&row);
                row
            }
            fn take(&mut self, id: &<$kind as Row>::Id) -> Option<Arc<$kind>> {
                self.$table.take(id)
            }
        }
    )*};
}
plain!(Cluster in clusters, Network in networks, Secret in secrets, Config in configs, Volume in volumes, Webhook in webhooks);
plain!(BackupTarget in backup_targets, BackupSource in backup_sources);
plain!(Ingress in ingresses, Certificate in certificates, Proxy in proxies, Revision in revisions);

impl Holds<Service> for State {
    fn table(&self) -> &Table<Service> {
        &self.services
    }
    fn put(&mut self, row: Arc<Service>) -> Arc<Service> {
        let old = self.services.put(&row);
        self.services_by_network
            .update(&row.id, (old.as_deref(), Some(&row)), Service::networks);
        self.services_by_host
            .update(&row.id, (old.as_deref(), Some(&row)), |s| s.http_hosts().cloned());
        if let Some(old) = old {
            self.release_virtual_ips(&old, Some(&row));
        }
        row
    }
    fn take(&mut self, id: &ServiceId) -> Option<Arc<Service>> {
        let row = self.services.take(id)?;
        self.services_by_network
            .update(id, (Some(&*row), None), Service::networks);
        self.services_by_host
            .update(id, (Some(&*row), None), |s| s.http_hosts().cloned());
        self.release_virtual_ips(&row, None);
        Some(row)
    }
}

impl Holds<Task> for State {
    fn table(&self) -> &Table<Task> {
        &self.tasks
    }
    fn put(&mut self, mut row: Arc<Task>) -> Arc<Task> {
        // Each task that is decoded brings its own copy of the spec, which is most of its size.
        if let Some(sibling) = self.task_with_spec(&row.service_id, &row.spec) {
            let row = Arc::make_mut(&mut row);
            row.spec = sibling.spec.clone();
            if row.image == sibling.image {
                row.image.clone_from(&sibling.image);
            }
        }
        let old = self.tasks.put(&row);
        self.task_index.update(&row.id, (old.as_deref(), Some(&row)));
        row
    }
    fn take(&mut self, id: &<Task as Row>::Id) -> Option<Arc<Task>> {
        let row = self.tasks.take(id)?;
        self.task_index.update(id, (Some(&row), None));
        self.release_attachments(&row.networks);
        Some(row)
    }
}

impl Holds<Node> for State {
    fn table(&self) -> &Table<Node> {
        &self.nodes
    }
    fn put(&mut self, row: Arc<Node>) -> Arc<Node> {
        self.forget_raft_id(&row.id);
        if let Some(manager) = &row.manager {
            self.raft_ids.insert(manager.raft_id, row.id.clone());
        }
        self.nodes.put(&row);
        row
    }
    fn take(&mut self, id: &NodeId) -> Option<Arc<Node>> {
        self.forget_raft_id(id);
        let row = self.nodes.take(id)?;
        self.release_attachments(&row.attachments);
        Some(row)
    }
}

impl Holds<Standby> for State {
    fn table(&self) -> &Table<Standby> {
        &self.standbys
    }
    fn put(&mut self, row: Arc<Standby>) -> Arc<Standby> {
        let old = self.standbys.put(&row);
        self.index_standby(&row.id, (old.as_deref(), Some(&row)));
        row
    }
    fn take(&mut self, id: &StandbyId) -> Option<Arc<Standby>> {
        let row = self.standbys.take(id)?;
        self.index_standby(id, (Some(&row), None));
        Some(row)
    }
}

impl State {
    fn index_standby(&mut self, id: &StandbyId, change: (Option<&Standby>, Option<&Standby>)) {
        self.standbys_by_node.update(id, change, Standby::nodes);
        self.standbys_by_service
            .update(id, change, Standby::service_names);
    }

    /// One of the service's first tasks, if it has an equal spec.
    fn task_with_spec(&self, service: &ServiceId, spec: &Arc<TaskSpec>) -> Option<&Arc<Task>> {
        self.tasks_of_service(service)
            .take(4)
            .find(|task| task.spec == *spec)
    }

    fn forget_raft_id(&mut self, id: &NodeId) {
        if let Some(manager) = self.nodes.get(id).and_then(|n| n.manager.as_ref()) {
            self.raft_ids.remove(&manager.raft_id);
        }
    }

    /// Puts an object without any check; for snapshots, whose objects were checked when they were first written.
    pub(crate) fn restore(&mut self, object: Object) {
        match object {
            Object::Cluster(o) => self.restore_row::<Cluster>(o),
            Object::Node(o) => self.restore_row::<Node>(o),
            Object::Service(o) => self.restore_row::<Service>(o),
            Object::Task(o) => self.restore_row::<Task>(o),
            Object::Network(o) => self.restore_row::<Network>(o),
            Object::Secret(o) => self.restore_row::<Secret>(o),
            Object::Config(o) => self.restore_row::<Config>(o),
            Object::Volume(o) => self.restore_row::<Volume>(o),
            Object::Webhook(o) => self.restore_row::<Webhook>(o),
            Object::Standby(o) => self.restore_row::<Standby>(o),
            Object::BackupTarget(o) => self.restore_row::<BackupTarget>(o),
            Object::BackupSource(o) => self.restore_row::<BackupSource>(o),
            Object::Ingress(o) => self.restore_row::<Ingress>(o),
            Object::Certificate(o) => self.restore_row::<Certificate>(o),
            Object::Proxy(o) => self.restore_row::<Proxy>(o),
            Object::Revision(o) => self.restore_row::<Revision>(o),
        }
    }

    fn restore_row<T: Row>(&mut self, mut row: Arc<T>)
    where
        State: Holds<T>,
    {
        let meta = Arc::make_mut(&mut row).meta_mut();
        if meta.changed.is_zero() {
            // From a build without the swarm's clock. Its leader's wall clock stands for it, as in `apply`.
            meta.changed = meta.updated_at;
            meta.entered = meta.updated_at;
        }
        self.clock = self.clock.max(meta.changed);
        Holds::<T>::put(self, row);
    }

    /// All objects of all kinds, one table after the other, in the order of their ids.
    pub fn objects(&self) -> impl Iterator<Item = Object> + '_ {
        fn all<T: Row>(table: &Table<T>) -> impl Iterator<Item = Object> + '_ {
            table.iter().map(|row| row.clone().shared())
        }
        all(&self.clusters)
            .chain(all(&self.nodes))
            .chain(all(&self.services))
            .chain(all(&self.tasks))
            .chain(all(&self.networks))
            .chain(all(&self.secrets))
            .chain(all(&self.configs))
            .chain(all(&self.volumes))
            .chain(all(&self.webhooks))
            .chain(all(&self.standbys))
            .chain(all(&self.backup_targets))
            .chain(all(&self.backup_sources))
            .chain(all(&self.ingresses))
            .chain(all(&self.certificates))
            .chain(all(&self.proxies))
            .chain(all(&self.revisions))
    }

    /// One object of any kind.
    pub fn object(&self, kind: Kind, id: &str) -> Option<Object> {
        fn one<T: Row>(table: &Table<T>, id: &str) -> Option<Object> {
            table.get(&T::id_from(id)).map(|row| row.clone().shared())
        }
        match kind {
            Kind::Cluster => one(&self.clusters, id),
            Kind::Node => one(&self.nodes, id),
            Kind::Service => one(&self.services, id),
            Kind::Task => one(&self.tasks, id),
            Kind::Network => one(&self.networks, id),
            Kind::Secret => one(&self.secrets, id),
            Kind::Config => one(&self.configs, id),
            Kind::Volume => one(&self.volumes, id),
            Kind::Webhook => one(&self.webhooks, id),
            Kind::Standby => one(&self.standbys, id),
            Kind::BackupTarget => one(&self.backup_targets, id),
            Kind::BackupSource => one(&self.backup_sources, id),
            Kind::Ingress => one(&self.ingresses, id),
            Kind::Certificate => one(&self.certificates, id),
            Kind::Proxy => one(&self.proxies, id),
            Kind::Revision => one(&self.revisions, id),
        }
    }
}

/// Equal when they hold the same objects at the same index; indexes follow from the objects.
impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        fn same<T: Row>(a: &Table<T>, b: &Table<T>) -> bool {
            a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| Arc::ptr_eq(a, b) || a == b)
        }
        self.applied == other.applied
            && same(&self.clusters, &other.clusters)
            && same(&self.nodes, &other.nodes)
            && same(&self.services, &other.services)
            && same(&self.tasks, &other.tasks)
            && same(&self.networks, &other.networks)
            && same(&self.secrets, &other.secrets)
            && same(&self.configs, &other.configs)
            && same(&self.volumes, &other.volumes)
            && same(&self.webhooks, &other.webhooks)
            && same(&self.standbys, &other.standbys)
            && same(&self.backup_targets, &other.backup_targets)
            && same(&self.backup_sources, &other.backup_sources)
            && same(&self.ingresses, &other.ingresses)
            && same(&self.certificates, &other.certificates)
            && same(&self.proxies, &other.proxies)
            && same(&self.revisions, &other.revisions)
    }
}
