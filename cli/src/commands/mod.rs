//! Every command, as one table. A command is one file; its noun is its folder.

mod backup;
mod build;
mod cluster_list;
mod container;
mod context;
mod data;
mod doctor;
pub mod flag_values;
mod image;
mod ingress;
mod key_file;
mod kubernetes;
mod login;
mod machine;
mod network;
mod node;
mod notify;
mod options;
mod output_file;
mod plugin;
mod pretty;
mod progress;
mod rootless;
mod secret;
mod service;
mod shared_args;
mod stack;
mod status;
mod swarm;
mod system;
pub mod trust;
mod ui;
mod upload;
mod user;
mod values;
mod volume;

use crate::leaf::Leaf;
use std::sync::LazyLock;

pub fn all() -> &'static [Leaf] {
    static ALL: LazyLock<Vec<Leaf>> = LazyLock::new(|| {
        let mut all = Vec::new();
        all.extend(container::leaves());
        all.extend(image::leaves());
        all.extend([build::leaf(), build::prune::leaf()]);
        all.extend(context::leaves());
        all.extend(login::leaves());
        all.extend(machine::leaves());
        all.extend(rootless::leaves());
        all.extend(network::leaves());
        all.extend(volume::leaves());
        all.extend(data::leaves());
        all.extend(backup::leaves());
        all.extend(plugin::leaves());
        all.extend(system::leaves());
        all.push(doctor::leaf());
        all.extend(swarm::leaves());
        all.extend(node::leaves());
        all.extend(service::leaves());
        all.extend(stack::leaves());
        all.extend(ingress::leaves());
        all.extend(secret::leaves());
        all.extend(trust::leaves());
        all.extend(user::leaves());
        all.push(status::leaf());
        all.extend(notify::leaves());
        all.extend(kubernetes::leaves());
        all.push(ui::leaf());
        all
    });
    &ALL
}

/// What a noun's own help says.
pub fn noun(name: &str) -> &'static str {
    match name {
        "container" => "Manage containers",
        "context" => "Manage named connections to daemons",
        "image" => "Manage images",
        "builder" => "Build images and delete the build cache",
        "network" => "Manage networks",
        "volume" => "Manage volumes",
        "data" => "List and restore the versions of your data",
        "backup" => "Back up volumes and the cluster on a schedule, and restore them",
        "target" => "Manage the buckets and directories that hold backups",
        "machine" => "Run an engine in a virtual machine on this computer (experimental)",
        "rootless" => "Run a daemon of your own, without root",
        "plugin" => "Manage plugins",
        "kubernetes" => "Run a local Kubernetes cluster",
        "checkpoint" => "Manage checkpoints",
        "system" => "Manage the engine",
        "swarm" => "Manage the cluster",
        "node" => "Manage cluster nodes",
        "service" => "Manage services",
        "stack" => "Deploy Compose projects to the cluster",
        "ingress" => "Serve services by host name over HTTPS, with automatic certificates",
        "trust" => "Control which images may run",
        "policy" => "Manage the trust policy",
        "user" => "Manage users who connect over TLS",
        "notify" => "Send problems to Slack, Discord, ntfy or another webhook",
        "secret" => "Manage secrets",
        "config" => "Manage configs",
        _ => "",
    }
}
