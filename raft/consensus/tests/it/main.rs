//! The consensus as its callers use it.

mod cluster;
mod epochs;
mod members;
mod reverts;
mod single;
mod suite;
mod world;
