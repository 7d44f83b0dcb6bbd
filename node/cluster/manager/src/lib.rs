//! A manager: the control plane's API, the leader's loops, the dispatcher and the certificate authority.
//!
//! ```text
//! docker ─▶ control (api/backend) ─▶ ledger ─▶ raft/consensus ─▶ state on every manager
//!                                       ▲                             │ events
//!             leader: decide, roles ────┘ (core/cluster decides)      ▼
//! agents ◀──────────── session, dispatch (any manager, from its own replica)
//! joining nodes ─▶ authority      nodes, service logs ─▶ engines ─▶ any node's API
//! ```
//! [`Manager`] holds the shared state. The modules that it imports never import it; `control`, `engines`, `leader`, `serve` and
//! `session` work on it. Nothing here decides what should run where (`node/core/cluster` does), touches a container (the agent
//! does), or knows HTTP. `node/cluster/membership` starts and stops it, and `node/daemon` implements the traits in [`host`].

pub mod authority;
pub mod autolock;
mod clock;
mod conditions;
mod control;
pub mod convert;
mod dispatch;
mod engines;
pub mod error;
mod events;
mod feature_level;
mod hints;
pub mod host;
pub mod ids;
mod images;
mod leader;
mod ledger;
mod logbroker;
mod manager;
mod metrics;
mod move_progress;
mod moves;
mod peers;
mod secret_provider;
pub mod serve;
mod session;
mod stack_output;
pub mod stacks;
mod start;
mod volumes;

pub use control::Control;
pub use control::service::{rollback_status, runs_anew};
pub use control::stored::{Stored, difference};
pub use engines::{DIAL_TIMEOUT, DOWN, known_nodes};
pub use events::watch_events;
pub use hints::Hints;
pub use ledger::{LEADER_TIMEOUT, Ledger, WriteError};
pub use manager::{Manager, Members};
pub use peers::Peers;
