//! Any object of the cluster, for the places that treat all kinds alike: the log, events, the wire.

use crate::meta::Meta;
use crate::volume_record::Volume;
use crate::{
    BackupSource, BackupTarget, Certificate, Cluster, Config, Ingress, Network, Node, Proxy, Revision,
    Secret, Service, Standby, Task, Webhook,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Kind {
    Cluster,
    Node,
    Service,
    Task,
    Network,
    Secret,
    Config,
    Volume,
    Webhook,
    Standby,
    BackupTarget,
    BackupSource,
    Ingress,
    Certificate,
    Proxy,
    Revision,
}

/// Shared with the table that holds it: an event copies nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Object {
    Cluster(Arc<Cluster>),
    Node(Arc<Node>),
    Service(Arc<Service>),
    Task(Arc<Task>),
    Network(Arc<Network>),
    Secret(Arc<Secret>),
    Config(Arc<Config>),
    Volume(Arc<Volume>),
    Webhook(Arc<Webhook>),
    Standby(Arc<Standby>),
    BackupTarget(Arc<BackupTarget>),
    BackupSource(Arc<BackupSource>),
    Ingress(Arc<Ingress>),
    Certificate(Arc<Certificate>),
    Proxy(Arc<Proxy>),
    Revision(Arc<Revision>),
}

macro_rules! each {
    ($self:expr, $o:ident => $body:expr) => {
        match $self {
            Object::Cluster($o) => $body,
            Object::Node($o) => $body,
            Object::Service($o) => $body,
            Object::Task($o) => $body,
            Object::Network($o) => $body,
            Object::Secret($o) => $body,
            Object::Config($o) => $body,
            Object::Volume($o) => $body,
            Object::Webhook($o) => $body,
            Object::Standby($o) => $body,
            Object::BackupTarget($o) => $body,
            Object::BackupSource($o) => $body,
            Object::Ingress($o) => $body,
            Object::Certificate($o) => $body,
            Object::Proxy($o) => $body,
            Object::Revision($o) => $body,
        }
    };
}

impl Object {
    pub fn kind(&self) -> Kind {
        match self {
            Object::Cluster(_) => Kind::Cluster,
            Object::Node(_) => Kind::Node,
            Object::Service(_) => Kind::Service,
            Object::Task(_) => Kind::Task,
            Object::Network(_) => Kind::Network,
            Object::Secret(_) => Kind::Secret,
            Object::Config(_) => Kind::Config,
            Object::Volume(_) => Kind::Volume,
            Object::Webhook(_) => Kind::Webhook,
            Object::Standby(_) => Kind::Standby,
            Object::BackupTarget(_) => Kind::BackupTarget,
            Object::BackupSource(_) => Kind::BackupSource,
            Object::Ingress(_) => Kind::Ingress,
            Object::Certificate(_) => Kind::Certificate,
            Object::Proxy(_) => Kind::Proxy,
            Object::Revision(_) => Kind::Revision,
        }
    }

    pub fn id(&self) -> &str {
        each!(self, o => o.id.as_str())
    }

    pub fn meta(&self) -> &Meta {
        each!(self, o => &o.meta)
    }

    /// The user's name for it; a task's is made from its service, slot and id.
    pub fn name(&self) -> String {
        match self {
            Object::Cluster(o) => o.spec.annotations.name.clone(),
            Object::Node(o) => o.spec.name.clone(),
            Object::Service(o) => o.spec.name.clone(),
            Object::Task(o) => o.name(),
            Object::Network(o) => o.spec.annotations.name.clone(),
            Object::Secret(o) => o.spec.annotations.name.clone(),
            Object::Config(o) => o.spec.annotations.name.clone(),
            Object::Volume(o) => o.name.clone(),
            Object::Webhook(o) => o.name.clone(),
            Object::Standby(o) => o.name.clone(),
            Object::BackupTarget(o) => o.name.clone(),
            Object::BackupSource(o) => o.name.clone(),
            Object::Ingress(o) => o.name.clone(),
            Object::Certificate(o) => o.name.clone(),
            Object::Proxy(o) => o.name.clone(),
            Object::Revision(o) => o.stack.clone(),
        }
    }
}

macro_rules! from {
    ($($kind:ident),*) => {$(
        impl From<$kind> for Object {
            fn from(o: $kind) -> Object {
                Object::$kind(Arc::new(o))
            }
        }
    )*};
}
from!(
    Cluster,
    Node,
    Service,
    Task,
    Network,
    Secret,
    Config,
    Volume,
    Webhook,
    Standby,
    BackupTarget,
    BackupSource,
    Ingress,
    Certificate,
    Proxy,
    Revision
);
