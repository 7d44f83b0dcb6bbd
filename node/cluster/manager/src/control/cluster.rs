//! `/swarm`: settings, join tokens and the unlock key.

use super::Control;
use crate::authority::rotation;
use crate::convert::cluster::{info, newer_setting, spec_from};
use crate::convert::node::role_from;
use crate::feature_level::{Scope, require};
use crate::ids::now;
use crate::{autolock, error};
use async_trait::async_trait;
use shoal_api_backend::{Class, ClusterSettings, Error, Result, UpdateSwarm};
use shoal_api_types::swarm as api;
use shoal_node_core_cluster::allocator::settings::{check_keys, encrypts_all};
use shoal_node_drivers_certs::{Claims, Credentials, Token};
use shoal_raft_objects::{Cluster, FeatureLevel, Refusal, Write};
use std::sync::Arc;
use std::time::Duration;

#[async_trait]
impl ClusterSettings for Control {
    async fn inspect(&self) -> Result<api::Cluster> {
        let cluster = self.cluster().await?;
        Ok(api::Cluster {
            info: info(&cluster),
            join_tokens: api::JoinTokens {
                worker: cluster.tokens.worker.clone(),
                manager: cluster.tokens.manager.clone(),
            },
        })
    }

    async fn update(&self, options: UpdateSwarm, spec: api::Spec) -> Result<()> {
        let ledger = &self.manager.ledger;
        let cluster = self.cluster_at(options.version).await?;
        if rotation::is_asked(&cluster.ca, &spec.ca_config) {
            require(
                ledger,
                Scope::Nodes,
                FeatureLevel::V1,
                "rotating the root certificate",
            )
            .await?;
        } else if let Some(setting) = newer_setting(&spec_from(&spec, &cluster.spec)?) {
            require(ledger, Scope::Managers, FeatureLevel::V1, setting).await?;
        }
        let encrypt = encrypts_all(&spec_from(&spec, &cluster.spec)?);
        if !encrypt && encrypts_all(&cluster.spec) {
            self.check_data_port(false).await?;
        } else if encrypt && !encrypts_all(&cluster.spec) {
            check_keys(&ledger.state()).map_err(error::precondition)?;
            self.check_data_port(true).await?;
            require(
                ledger,
                Scope::Nodes,
                FeatureLevel::V8,
                "encrypting the whole cluster",
            )
            .await?;
        }
        let cluster = self.cluster_at(options.version).await?;
        let changed = updated(&cluster, &options, &spec, ledger.peers.credentials()).await?;
        // Keys and tokens are no part of the spec, so the whole object is written; the version was compared above, and
        // `touched` sees to it that nothing came between.
        let write = Write::Update {
            object: changed.into(),
            touched: cluster.meta.touched,
        };
        ledger.write(vec![write]).await?;
        self.manager.autolock.converge(ledger).await.map_err(|why| {
            Error::system(format!(
                "the swarm was updated, but its unlock key is not applied to the leader's disk yet: {why}"
            ))
        })
    }

    async fn join_token(&self, request: api::JoinTokenRequest) -> Result<String> {
        let role = role_from(&request.role)?;
        let claims = Claims {
            labels: request.labels.into_map(),
            expires: request.ttl.map(|ttl| now().after(Duration::from_nanos(ttl))),
        };
        super::labels::check(super::labels::Place::Node, &claims.labels)?;
        let feature = "a join token with labels or an expiry";
        require(&self.manager.ledger, Scope::Managers, FeatureLevel::V1, feature).await?;
        match Token::derive(&self.cluster().await?.tokens, role, &claims) {
            Ok(token) => Ok(token.text()),
            Err(_) => Err(Error::invalid("the labels of a join token must not exceed 6 KiB")),
        }
    }

    async fn set_trust_policy(&self, policy: String) -> Result<()> {
        let ledger = &self.manager.ledger;
        if !policy.is_empty() {
            require(ledger, Scope::Nodes, FeatureLevel::V2, "a trust policy").await?;
        }
        let policy = &policy;
        let decide = |state: shoal_raft_consensus::State| async move {
            let cluster = state.cluster().ok_or_else(missing)?;
            let mut changed = Cluster::clone(cluster);
            changed.trust_policy.clone_from(policy);
            Ok(Write::Update {
                object: changed.into(),
                touched: cluster.meta.touched,
            })
        };
        ledger.decide_and_write(decide).await.map(drop)
    }

    async fn unlock_key(&self) -> Result<api::UnlockKeyResponse> {
        let key = self.cluster().await?.unlock_key.clone();
        Ok(api::UnlockKeyResponse {
            unlock_key: key.map(|key| key.0).unwrap_or_default(),
        })
    }
}

impl Control {
    async fn cluster(&self) -> Result<Arc<Cluster>> {
        let state = self.manager.ledger.current().await?;
        state.cluster().cloned().ok_or_else(missing)
    }

    async fn cluster_at(&self, version: u64) -> Result<Arc<Cluster>> {
        let cluster = self.cluster().await?;
        if cluster.meta.version != version {
            return Err(error::refusal(&Refusal::OutOfSequence {
                kind: shoal_raft_objects::Kind::Cluster,
                id: cluster.id.to_string(),
            }));
        }
        Ok(cluster)
    }
}

async fn updated(
    cluster: &Cluster,
    options: &UpdateSwarm,
    spec: &api::Spec,
    own: &Credentials,
) -> Result<Cluster> {
    let mut changed = cluster.clone();
    changed.spec = spec_from(spec, &cluster.spec)?;
    autolock::set_key(&mut changed, options.rotate_manager_unlock_key);
    let tokens = rotation::new_tokens(&cluster.ca.root)?;
    if options.rotate_worker_token {
        changed.tokens.worker = tokens.worker;
    }
    if options.rotate_manager_token {
        changed.tokens.manager = tokens.manager;
    }
    if rotation::is_asked(&cluster.ca, &spec.ca_config) {
        changed.ca = rotation::begin(cluster, rotation::desired_root(&spec.ca_config)?, own).await?;
        changed.ca.last_force_rotate = changed.spec.ca_force_rotate;
    }
    // As in Docker, an external CA for a root whose key the cluster has may be named before it runs.
    let depends_on_others =
        changed.ca.issuer().key_pem.is_empty() && changed.spec.external_cas != cluster.spec.external_cas;
    if changed.ca != cluster.ca || depends_on_others {
        rotation::check_signing(&changed, own).await?;
    }
    Ok(changed)
}

fn missing() -> Error {
    error::rpc(Class::NotFound, "NotFound", "no cluster found")
}
