//! Images of the cluster's other nodes: the engine's exchange on one side, the agent's connections on the other.

mod ask;
pub mod wire;

pub use ask::PeerNodes;
