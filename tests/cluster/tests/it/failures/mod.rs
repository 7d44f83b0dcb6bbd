//! Partial failures: silent, stalled and half-broken nodes.

mod announced_restart;
mod at_most_once;
mod closed_port;
mod conditions;
mod data_path;
mod full_disk;
mod full_disk_boot;
mod lookups;
mod lost_replicas;
mod no_response;
mod node_fault;
mod processes;
mod returning;
mod stranded;
mod undisturbed;
mod unhealthy;
mod unresponsive;
mod without_managers;
