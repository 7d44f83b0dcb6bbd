//! The stored state of the HTTPS ingress. It needs `FeatureLevel::V7` on all nodes.

use crate::certificate::{AcmeAccount, KeyedChain};
use crate::id::{IngressId, NodeId, ServiceId, TaskId};
use crate::labels::{HttpRoute, HttpTls};
use crate::meta::Meta;
use serde::{Deserialize, Serialize};
use shoal_api_types::backup::Secret;
use shoal_api_types::ingress::{IngressSettings, ProxyState};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// There is one, from the first `enable` on. It is not part of the cluster object, which a restore replaces.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Ingress {
    pub id: IngressId,
    pub meta: Meta,
    pub name: String,
    pub enabled: bool,
    /// Set by a restore: the original cluster may still order certificates for the same names.
    pub paused: bool,
    pub settings: IngressSettings,
    /// Rises with each `enable`.
    pub revision: u64,
    pub account: Option<AcmeAccount>,
    /// At the CAs that were selected before.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_accounts: Vec<AcmeAccount>,
    /// Belongs to the settings' `eab_key_id`, and is kept apart because the API shows those. Needs `FeatureLevel::V8` on all managers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eab_key: Option<Secret>,
    pub internal_ca: Option<KeyedChain>,
    /// Only the leader's step reads it, so managers of 0.4.0 may drop it.
    pub former: FormerAddresses,
}

/// The addresses of ended tasks on the ingress network, to which some node's proxy may still send requests.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct FormerAddresses {
    /// Every task that had ended by this log index was considered.
    pub listed: u64,
    /// Ordered by address and service.
    pub addresses: Vec<FormerAddress>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FormerAddress {
    pub address: Ipv4Addr,
    pub service: ServiceId,
    /// The log indexes between which the service's tasks had it.
    pub created: u64,
    pub ended: u64,
}

/// What the leader has granted of a service's `shoal.http.*` labels.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(from = "StoredRoutes", into = "StoredRoutes")]
pub struct HttpRoutes {
    /// Empty for a service outside of stacks.
    pub stack: String,
    /// One whose hosts were all refused stays, without them.
    pub routes: Vec<HttpRoute>,
    /// Guarded routes whose place another service of the stack still has. They serve from the instant that it is free,
    /// or this service's shorter paths would take those requests until the next grant.
    pub waiting: Vec<HttpRoute>,
}

impl HttpRoutes {
    pub fn all(&self) -> impl Iterator<Item = &HttpRoute> {
        self.routes.iter().chain(&self.waiting)
    }

    pub fn hosts(&self) -> BTreeSet<&String> {
        self.all().flat_map(|route| &route.hosts).collect()
    }

    /// Each host name of each of `routes`.
    pub fn claims(&self) -> impl Iterator<Item = (&HttpRoute, &String)> {
        let routes = self.routes.iter();
        routes.flat_map(|route| route.hosts.iter().map(move |host| (route, host)))
    }

    /// The one of `routes` for `host` that has the place of `other`.
    pub fn at(&self, other: &HttpRoute, host: &str) -> Option<&HttpRoute> {
        let mut routes = self.routes.iter();
        routes.find(|own| own.place() == other.place() && own.hosts.contains(host))
    }

    /// A claim whose requests go to tasks.
    pub fn first_forwarded(&self) -> Option<(&HttpRoute, &String)> {
        self.claims().find(|(route, _)| route.is_forwarded())
    }
}

/// One plain route has the fields of release 0.4. Anything else is in the lists, of which that release serves nothing.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredRoutes {
    stack: String,
    hosts: BTreeSet<String>,
    path: String,
    tls: Option<HttpTls>,
    #[serde(skip_serializing_if = "Option::is_none")]
    routes: Option<Vec<HttpRoute>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waiting: Vec<HttpRoute>,
}

impl From<HttpRoutes> for StoredRoutes {
    fn from(
        HttpRoutes {
            stack,
            mut routes,
            waiting,
        }: HttpRoutes,
    ) -> Self {
        let is_alone = routes.len() == 1;
        let plain = routes.pop_if(|route| is_alone && route.is_plain());
        let routes = plain.is_none().then_some(routes);
        let HttpRoute { hosts, path, tls, .. } = plain.unwrap_or_default();
        Self {
            stack,
            hosts,
            path,
            tls,
            routes,
            waiting,
        }
    }
}

impl From<StoredRoutes> for HttpRoutes {
    fn from(
        StoredRoutes {
            stack,
            hosts,
            path,
            tls,
            routes,
            waiting,
        }: StoredRoutes,
    ) -> Self {
        let routes = routes.unwrap_or_else(|| {
            vec![HttpRoute {
                hosts,
                path,
                tls,
                ..HttpRoute::default()
            }]
        });
        Self {
            stack,
            routes,
            waiting,
        }
    }
}

/// A node's last report on its proxy.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Proxy {
    pub id: NodeId,
    pub meta: Meta,
    pub name: String,
    pub report: ProxyReport,
}

/// Replaces the node's earlier reports.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyReport {
    /// Of the settings that `state` refers to.
    pub revision: u64,
    pub state: ProxyState,
    pub error: String,
    /// The draining backends that have no request from this node, and will get none.
    pub drained: BTreeSet<TaskId>,
    /// The tokens of the challenges that the proxy serves.
    pub challenges: BTreeSet<String>,
    /// The tasks that fail most of this proxy's requests, with their services.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failing: BTreeMap<TaskId, ServiceId>,
}
