//! The consensus as its callers use it.

mod cluster;
mod epochs;
mod members;
mod single;
mod suite;
mod world;
