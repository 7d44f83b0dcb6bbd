//! Decision logic for one host's networks: address pools ([`ipam`]), bridges and firewall rules ([`netplan`],
//! [`bridgeopts`], [`orphans`]), the host's part of the cluster's networks ([`overlay`]), and name resolution in
//! containers ([`dns`], [`resolvconf`]).
//!
//! Every function is pure. `node/host/networks` computes plans with it, and `node/drivers/network` applies them to the
//! kernel. Managers use it to validate a network's options.

pub mod bridgeopts;
pub mod dns;
pub mod ipam;
pub mod netplan;
pub mod orphans;
pub mod overlay;
pub mod private;
mod protocol;
pub mod resolvconf;
pub mod underlay;
pub mod visits;

#[cfg(test)]
mod mutated;
#[cfg(test)]
mod seeded;
