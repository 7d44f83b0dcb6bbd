//! The decisions of `shoal swarm upgrade`: which nodes need the package, their order, the grace period meanwhile, and health.

pub mod claim;
pub mod downgrade;
pub mod health;
pub mod order;
#[cfg(test)]
mod tests;
pub mod version;
