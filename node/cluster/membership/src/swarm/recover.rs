//! `docker swarm init --force-new-cluster`: this manager continues alone with the contents of its log.
//!
//! ```text
//! stop ─▶ read the whole log ─▶ write a second log ─▶ state file names the new Raft id ─▶ resume
//! ```
//! The state file's replacement is the commit point: a daemon that is killed starts with the old log before it and
//! with the new one after it. Containers are left alone, as in a restart of the daemon.

use super::membership::Membership;
use super::{Swarm, raft};
use crate::listener::Server;
use crate::state_file::{Saved, blocking};
use crate::{SwarmError, address, error};
use shoal_api_backend::{Error, Result};
use shoal_api_types::swarm::InitRequest;
use shoal_node_core_cluster::recovery;
use shoal_node_drivers_certs::{Credentials, Files, Identity};
use shoal_node_manager::convert::cluster::{newer_setting, spec_from};
use shoal_node_manager::convert::node::availability_from;
use shoal_node_manager::ids::now;
use shoal_node_manager::{authority, autolock};
use shoal_raft_consensus::{Config, Outcome, State, epoch};
use shoal_raft_objects::node::ManagerStatus;
use shoal_raft_objects::{Cluster, FeatureLevel, Proposal, Role, Write};
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

/// A call that was open when the manager stopped holds its log for at most this long.
const LOG_IN_USE: Duration = Duration::from_secs(15);

impl Swarm {
    /// Returns this node's id. The caller holds the lock on changes.
    pub(super) async fn recover(&self, request: &InitRequest) -> Result<String> {
        let parts = &self.inner;
        if self.is_locked() {
            return Err(SwarmError::Locked.into());
        }
        let files = match self.membership() {
            Some(membership) => membership.files.clone(),
            None => Files::new(parts.home.certificates()),
        };
        let not_a_manager = || Error::unavailable(error::WORKER);
        let credentials = Credentials::load(&files).map_err(SwarmError::from)?;
        let credentials = credentials.ok_or_else(not_a_manager)?;
        let me = credentials.identity();
        let before = parts.home.load()?.ok_or_else(not_a_manager)?;
        if let Some(why) = before.removed {
            return Err(SwarmError::Removed(why).into());
        }
        let id = before.raft_id.filter(|_| me.role == Role::Manager);
        let saved = addresses(request, before, &parts.default_advertise_addr)?;
        let next = Membership::new(parts, credentials, files, saved);
        let log = raft::config(&next, parts, id.ok_or_else(not_a_manager)?);

        let membership = parts.membership.write().take();
        if let Some(membership) = membership {
            membership.stop().await;
        }
        let replaced = self.replace_log(log, &me, next.saved(), request).await;
        // After a failure too: the old log is in place then.
        let key = next.files.current_lock().map(|lock| lock.unlock_key);
        let failure = self.resume(key).await.err();
        let resumed = failure
            .as_ref()
            .map_or(Ok(()), |e| Err(Error::system(e.to_string())));
        *parts.failure.lock() = failure;
        replaced?;
        resumed?;
        if let Some(failure) = self.membership().and_then(|membership| membership.failure()) {
            return Err(Error::system(failure));
        }
        tracing::warn!(
            "recovered the swarm with this node as its only manager; all other nodes are now workers"
        );
        if let Some(manager) = self.membership().and_then(|membership| membership.manager()) {
            manager.ledger.leader().await?;
            manager
                .autolock
                .converge(&manager.ledger)
                .await
                .map_err(SwarmError::from)?;
        }
        Ok(me.node.to_string())
    }

    async fn replace_log(
        &self,
        old: Config,
        me: &Identity,
        mut saved: Saved,
        request: &InitRequest,
    ) -> std::result::Result<(), SwarmError> {
        // An address that cannot be listened on is refused while nothing has changed.
        drop(Server::listen(&saved.listen_addr)?);
        let (home, old_id) = (self.inner.home.clone(), old.id);
        blocking(move || home.adopt_next_raft(old_id)).await?;
        let state = salvage(&old).await?;
        let id = epoch::after(&state);
        let manager = ManagerStatus {
            raft_id: id,
            addr: saved.advertise_addr.clone(),
        };
        let writes = writes(&state, me, &manager, request)?;
        let home = self.inner.home.clone();
        let dir = home.next_raft(id);
        begin_epoch(Config { id, dir, ..old }, state, writes).await?;
        saved.raft_id = Some(id);
        blocking(move || home.sync_next_raft(id).and_then(|()| home.save(&saved))).await
    }
}

/// Writes a log that begins with `state` after `writes`.
pub(super) async fn begin_epoch(
    log: Config,
    mut state: State,
    writes: Vec<Write>,
) -> std::result::Result<(), SwarmError> {
    let proposal = Proposal {
        at: now(),
        clock: state.clock(),
        writes,
    };
    if let Outcome::Refused(refusal) = state.apply(log.id.0, &proposal) {
        return Err(error::refusal(&refusal).into());
    }
    Ok(epoch::begin(log, state).await?)
}

async fn salvage(log: &Config) -> std::result::Result<State, SwarmError> {
    let begun = Instant::now();
    loop {
        match epoch::salvage(log.clone()).await {
            Err(error) if error.is_in_use() && begun.elapsed() < LOG_IN_USE => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Ok(state) => return Ok(state),
            Err(error) => {
                return Err(match raft::damage(log, &error) {
                    Some(why) => Error::system(format!(
                        "cannot recover the swarm from this manager, because its Raft log is damaged: {why}; repeat the command on \
                         another manager, or recover from a backup with `shoal backup recover`"
                    ))
                    .into(),
                    None => error.into(),
                });
            }
        }
    }
}

/// The addresses that the request gives; those that it leaves out stay.
fn addresses(request: &InitRequest, mut saved: Saved, default: &str) -> Result<Saved> {
    // The host may have lost the address since.
    let kept = kept_listener(request, &saved).filter(|kept| UdpSocket::bind((kept.ip(), 0)).is_ok());
    let listen = kept.map_or_else(|| address::listen(&request.listen_addr), Ok)?;
    let before = saved.listen_addr.parse::<SocketAddr>();
    let listens_there = |before: SocketAddr| {
        before == listen || (before.port() == listen.port() && listen.ip().is_unspecified())
    };
    if !request.advertise_addr.is_empty() || !before.is_ok_and(listens_there) {
        saved.advertise_addr =
            address::advertise(&request.advertise_addr, default, listen, None)?.to_string();
        saved.advertise_asked = Some(request.advertise_addr.clone());
    }
    if !request.data_path_addr.is_empty() {
        saved.data_path_addr = address::data_path(&request.data_path_addr)?;
    }
    saved.listen_addr = listen.to_string();
    saved.managers.clear();
    Ok(saved)
}

/// The default would listen on all interfaces, also public ones. But a new advertised address may need another listener.
fn kept_listener(request: &InitRequest, saved: &Saved) -> Option<SocketAddr> {
    let asked = &request.advertise_addr;
    let advertised = saved.advertise_addr.parse::<SocketAddr>();
    let stays = asked.is_empty()
        || saved.advertise_asked.as_ref() == Some(asked)
        || advertised.is_ok_and(|own| [own.to_string(), own.ip().to_string()].contains(asked));
    let listener = saved.listen_addr.parse::<SocketAddr>().ok();
    listener.filter(|_| stays && request.listen_addr.is_empty())
}

/// Makes `me` the only manager, and revokes the certificates of the others.
fn writes(
    state: &State,
    me: &Identity,
    manager: &ManagerStatus,
    request: &InitRequest,
) -> Result<Vec<Write>> {
    let (Some(before), Some(_)) = (state.cluster(), state.node(&me.node)) else {
        return Err(Error::unavailable(
            "cannot force a new cluster: this manager has not received the swarm's state; use another manager or a backup",
        ));
    };
    check_networks(before, request)?;
    let mut cluster = with_settings(before, request)?;
    for former in state.nodes().iter() {
        if former.role == Role::Manager && former.id != me.node {
            cluster = authority::revoke(&cluster, former);
        }
    }
    // The log may end with this manager's own demotion.
    cluster.revoked.retain(|(serial, _)| *serial != me.serial);
    let mut writes = vec![Write::Update {
        touched: before.meta.touched,
        object: cluster.into(),
    }];
    for mut node in recovery::nodes_with_one_manager(state, &me.node, manager) {
        if node.id == me.node {
            // The log may end before its last renewal, and after expiry a node is known by this record.
            node.certificate_serial.clone_from(&me.serial);
            // The command confirms this machine, which may have only a copy of the state.
            node.description.boot = None;
        }
        if node.id == me.node && !request.availability.is_empty() {
            node.spec.availability = availability_from(&request.availability)?;
        }
        writes.push(Write::Update {
            touched: node.meta.touched,
            object: node.into(),
        });
    }
    Ok(writes)
}

/// `before` with the settings that the request gives. Those that it leaves out stay, autolock and external CAs too.
fn with_settings(before: &Cluster, request: &InitRequest) -> Result<Cluster> {
    if authority::rotation::is_asked(&before.ca, &request.spec.ca_config) {
        return Err(Error::invalid(
            "cannot force a new cluster with another root certificate: rotate it afterwards",
        ));
    }
    let mut cluster = before.clone();
    cluster.spec = spec_from(&request.spec, &before.spec)?;
    cluster.spec.autolock |= before.spec.autolock || request.auto_lock_managers;
    if cluster.spec.external_cas.is_empty() {
        cluster.spec.external_cas.clone_from(&before.spec.external_cas);
    }
    autolock::set_key(&mut cluster, false);
    if newer_setting(&cluster.spec).is_some() {
        cluster.required_levels.managers = before.required_levels.managers.max(FeatureLevel::V1);
    }
    Ok(cluster)
}

/// Networks that exist were cut from the address pool, and their traffic uses the port.
fn check_networks(cluster: &Cluster, request: &InitRequest) -> Result<()> {
    let pool = &request.default_addr_pool;
    let same_pool = pool.is_empty() || pool.iter().eq(&cluster.default_addr_pool);
    match same_pool && [0, cluster.data_path_port].contains(&request.data_path_port) {
        true => Ok(()),
        false => Err(Error::invalid(
            "cannot force a new cluster with another default address pool or data path port: the swarm's networks use them",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listener_stays_unless_the_request_has_another_address() {
        let saved = Saved {
            listen_addr: "10.0.0.1:2400".into(),
            advertise_addr: "10.0.0.1:2400".into(),
            ..Saved::default()
        };
        for (listen, advertise, is_kept) in [
            ("", "", true),
            ("", "10.0.0.1", true),
            ("", "10.0.0.2", false),
            ("0.0.0.0:2377", "", false),
        ] {
            let request = InitRequest {
                listen_addr: listen.into(),
                advertise_addr: advertise.into(),
                ..InitRequest::default()
            };
            let kept = kept_listener(&request, &saved).map(|kept| kept.to_string());
            assert_eq!(
                kept,
                is_kept.then(|| saved.listen_addr.clone()),
                "{listen} {advertise}"
            );
        }
    }
}
