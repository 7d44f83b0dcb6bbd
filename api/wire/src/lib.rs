//! What nodes say to each other: messages and gRPC services, generated from `proto/`, and a few helpers to carry them.
//!
//! One module per service. Cluster objects travel inside as `bytes` in the encoding of `shoal_raft_objects::codec`,
//! the same that log and snapshots use, so they have one shape everywhere. TLS is not here: [`channel`] and
//! [`tunnel`] work over whatever stream they are given. Called by `node/cluster/manager`, `node/cluster/agent` and `raft/consensus`.
//!
//! ```text
//! agent    ──Dispatcher.Session──▶ any manager        joiner ──Ca.Root, Ca.Issue──▶ any manager ──▶ leader
//! node     ──Forward.Tunnel──────▶ leader (one hop)   agent  ──Logs.Publish──────▶ its session's manager
//! follower ──Membership.Propose──▶ leader             manager ◀─Raft─▶ manager
//! node     ──Engines.ConnectEngine──▶ its session's manager ◀──Engines.DialBack── any node
//! node     ──Images.Resolve, Meet, Read──▶ any node
//! owner    ──Standby.SendPoint, RenewLease──▶ its standby
//! ```

pub mod channel;
pub mod pieces;
pub mod pipe;
pub mod removed;
pub mod silence;
pub mod tunnel;

mod packages {
    include!(concat!(env!("OUT_DIR"), "/packages.rs"));
}

pub use packages::shoal::ca::v1 as ca;
pub use packages::shoal::dispatcher::v1 as dispatcher;
pub use packages::shoal::engines::v1 as engines;
pub use packages::shoal::forward::v1 as forward;
pub use packages::shoal::images::v1 as images;
pub use packages::shoal::logs::v1 as logs;
pub use packages::shoal::membership::v1 as membership;
pub use packages::shoal::raft::v1 as raft;
pub use packages::shoal::standby::v1 as standby;
