//! The routes, one file per resource: each reads parameters, calls one action of a backend and renders its answer.

mod audit;
mod backup_jobs;
mod backups;
mod build;
mod buildkit;
mod checkpoints;
mod cluster_networks;
mod containers;
mod dashboard;
mod execs;
mod files;
mod handler;
mod images;
mod ingress;
mod ingress_log;
mod monitor;
mod moves;
mod networks;
mod nodes;
mod plugins;
mod problems;
mod project_files;
mod recreate;
mod secrets;
mod services;
mod stacks;
mod standbys;
mod streams;
mod swarm;
mod system;
mod trust;
mod unused;
mod users;
mod volume_data;
mod volume_records;
mod volumes;

use crate::backends::Backends;
use crate::reply;
use axum::Router;
use std::sync::Arc;

pub(crate) fn all(backends: Arc<Backends>) -> Router {
    Router::new()
        .merge(system::routes())
        .merge(audit::routes())
        .merge(containers::routes())
        .merge(streams::routes())
        .merge(execs::routes())
        .merge(files::routes())
        .merge(recreate::routes())
        .merge(unused::routes())
        .merge(moves::routes())
        .merge(images::routes())
        .merge(networks::routes())
        .merge(volumes::routes())
        .merge(volume_data::routes())
        .merge(volume_records::routes())
        .merge(ingress::routes())
        .merge(stacks::routes())
        .merge(standbys::routes())
        .merge(project_files::routes())
        .merge(swarm::routes())
        .merge(trust::routes())
        .merge(users::routes())
        .merge(monitor::routes())
        .merge(problems::routes())
        .merge(backups::routes())
        .merge(backup_jobs::routes())
        .merge(ingress_log::routes())
        .merge(cluster_networks::routes())
        .merge(nodes::routes())
        .merge(services::routes())
        .merge(secrets::routes())
        .merge(build::routes())
        .merge(buildkit::routes())
        .merge(plugins::routes())
        .merge(checkpoints::routes())
        .merge(dashboard::routes())
        .fallback(async || reply::page_not_found())
        .method_not_allowed_fallback(async || reply::page_not_found())
        .with_state(backends)
}
