//! `/swarm`.

use super::{annotations, meta};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use shoal_api_backend::{Error, Result};
use shoal_api_types::swarm as api;
use shoal_node_core_cluster::manager_count;
use shoal_node_core_host::labels::{self, Place};
use shoal_node_drivers_certs::{LEAF_VALIDITY_MIN, Root};
use shoal_raft_objects::cluster::ExternalCa;
use shoal_raft_objects::{Cluster, ClusterSpec};

pub fn info(cluster: &Cluster) -> api::ClusterInfo {
    let issuer = Root::info(&cluster.ca.issuer().cert_pem).unwrap_or_default();
    api::ClusterInfo {
        id: cluster.id.to_string(),
        meta: meta(&cluster.meta),
        spec: spec(&cluster.spec),
        tls_info: tls_info(&cluster.ca.root.cert_pem, &issuer.subject, &issuer.public_key),
        root_rotation_in_progress: cluster.ca.rotation.is_some(),
        default_addr_pool: shoal_api_types::Slice(Some(cluster.default_addr_pool.clone())),
        subnet_size: cluster.subnet_size,
        data_path_port: cluster.data_path_port,
    }
}

/// Of two trusted roots, the current one is shown.
pub fn tls_info(trusted_pem: &str, issuer_subject: &[u8], issuer_public_key: &[u8]) -> api::TlsInfo {
    api::TlsInfo {
        trust_root: trusted_pem
            .split_inclusive("-----END CERTIFICATE-----\n")
            .take(1)
            .collect(),
        cert_issuer_subject: STANDARD.encode(issuer_subject),
        cert_issuer_public_key: STANDARD.encode(issuer_public_key),
    }
}

pub fn spec(spec: &ClusterSpec) -> api::Spec {
    api::Spec {
        annotations: annotations(&spec.annotations),
        orchestration: api::OrchestrationConfig {
            task_history_retention_limit: Some(spec.task_history_limit),
        },
        raft: api::RaftConfig {
            snapshot_interval: spec.snapshot_interval,
            keep_old_snapshots: Some(spec.keep_old_snapshots),
            log_entries_for_slow_followers: spec.log_entries_for_slow_followers,
            election_tick: i64::try_from(spec.election_tick).unwrap_or(i64::MAX),
            heartbeat_tick: i64::try_from(spec.heartbeat_tick).unwrap_or(i64::MAX),
        },
        dispatcher: api::DispatcherConfig {
            heartbeat_period: spec.heartbeat_period,
        },
        ca_config: api::CaConfig {
            node_cert_expiry: spec.node_cert_expiry,
            force_rotate: spec.ca_force_rotate,
            external_cas: shoal_api_types::Slice(Some(spec.external_cas.iter().map(external_ca).collect())),
            ..Default::default()
        },
        task_defaults: api::TaskDefaults {
            log_driver: spec.task_log_driver.clone(),
        },
        encryption_config: api::EncryptionConfig {
            auto_lock_managers: spec.autolock,
        },
    }
}

/// `base` with what the client gave. Members that it left out keep the value of `base`, as swarmkit's merge does.
/// Autolock and the external CAs are always as given: leaving them out is how a client turns them off.
pub fn spec_from(given: &api::Spec, base: &ClusterSpec) -> Result<ClusterSpec> {
    let mut spec = base.clone();
    if !matches!(given.annotations.name.as_str(), "" | "default") {
        return Err(Error::invalid("swarm spec must be named \"default\"".to_owned()));
    }
    if !given.annotations.labels.is_nil() {
        spec.annotations.labels = given.annotations.labels.clone().into_map();
        // Only the value `false` ends encryption, not a client that replaces all labels.
        if let Some((key, value)) = base
            .annotations
            .labels
            .get_key_value(shoal_api_types::labels::ENCRYPT)
        {
            spec.annotations
                .labels
                .entry(key.clone())
                .or_insert_with(|| value.clone());
        }
        super::check_labels(&spec.annotations.labels, &base.annotations.labels)?;
    }
    labels::check(Place::Swarm, &spec.annotations.labels, &base.annotations.labels)
        .map_err(Error::invalid)?;
    spec.worker_forwarding = labels::worker_forwarding(&spec.annotations.labels);
    if let Some(limit) = given.orchestration.task_history_retention_limit {
        spec.task_history_limit = limit;
    }
    if given.raft.snapshot_interval != 0 {
        spec.snapshot_interval = given.raft.snapshot_interval;
    }
    if let Some(keep) = given.raft.keep_old_snapshots {
        spec.keep_old_snapshots = keep;
    }
    if given.raft.log_entries_for_slow_followers != 0 {
        spec.log_entries_for_slow_followers = given.raft.log_entries_for_slow_followers;
    }
    for (ticks, into) in [
        (given.raft.election_tick, &mut spec.election_tick),
        (given.raft.heartbeat_tick, &mut spec.heartbeat_tick),
    ] {
        match u64::try_from(ticks) {
            Ok(0) => {}
            Ok(ticks) => *into = ticks,
            Err(_) => return Err(Error::invalid("invalid raft tick")),
        }
    }
    if given.dispatcher.heartbeat_period != 0 {
        if given.dispatcher.heartbeat_period < 0 {
            return Err(Error::invalid(
                "heartbeat time period cannot be a negative duration",
            ));
        }
        // Docker's clients send the whole spec back: the grace follows a changed period at swarmkit's three periods.
        if given.dispatcher.heartbeat_period != base.heartbeat_period {
            spec.heartbeat_period = given.dispatcher.heartbeat_period;
            // The API does not show the grace, so only the default period can bring back the default grace.
            let default = ClusterSpec::default();
            spec.heartbeat_grace = match spec.heartbeat_period == default.heartbeat_period {
                true => default.heartbeat_grace,
                false => spec.heartbeat_period.saturating_mul(3),
            };
        }
    }
    if given.ca_config.node_cert_expiry != 0 {
        let min = i64::try_from(LEAF_VALIDITY_MIN.as_nanos()).unwrap_or(i64::MAX);
        if given.ca_config.node_cert_expiry < min {
            return Err(super::service::invalid_argument(
                "minimum certificate expiry time is: 1h0m0s",
            ));
        }
        spec.node_cert_expiry = given.ca_config.node_cert_expiry;
    }
    spec.external_cas = given
        .ca_config
        .external_cas
        .iter()
        .map(external_ca_from)
        .collect::<Result<_>>()?;
    if given.ca_config.force_rotate != 0 {
        spec.ca_force_rotate = given.ca_config.force_rotate;
    }
    if let Some(driver) = &given.task_defaults.log_driver {
        spec.task_log_driver = Some(super::as_stored(driver)?);
    }
    spec.autolock = given.encryption_config.auto_lock_managers;
    Ok(spec)
}

/// A setting in `spec` that managers of feature level 0 would ignore, by its name for users.
pub fn newer_setting(spec: &ClusterSpec) -> Option<&'static str> {
    let settings = [
        (spec.autolock, "autolock"),
        (!spec.external_cas.is_empty(), "an external CA"),
        (
            matches!(manager_count::wanted(spec), Ok(Some(_))),
            "keeping a number of managers",
        ),
    ];
    settings.into_iter().find_map(|(used, name)| used.then_some(name))
}

const CFSSL: &str = "cfssl";

fn external_ca(server: &ExternalCa) -> api::ExternalCa {
    api::ExternalCa {
        protocol: CFSSL.to_owned(),
        url: server.url.clone(),
        options: shoal_api_types::Dict(Some(server.options.clone())),
        ca_cert: server.cert_pem.clone(),
    }
}

fn external_ca_from(given: &api::ExternalCa) -> Result<ExternalCa> {
    if !given.protocol.eq_ignore_ascii_case(CFSSL) {
        return Err(Error::invalid(format!("invalid protocol: {:?}", given.protocol)));
    }
    Ok(ExternalCa {
        url: given.url.clone(),
        options: given.options.clone().into_map(),
        cert_pem: given.ca_cert.clone(),
    })
}
