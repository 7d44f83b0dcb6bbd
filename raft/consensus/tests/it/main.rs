//! The consensus as its callers use it.

mod cluster;
mod epochs;
mod members;
mod released;
mod reverts;
mod single;
mod suite;
mod world;
