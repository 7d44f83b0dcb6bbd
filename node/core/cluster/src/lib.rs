//! What a cluster decides, as pure functions of values.
//!
//! One function drives everything: [`step()`] looks at a view of the cluster and answers with the [`Decision`]: the
//! proposals that follow from it and when to look again. In that one step the liveness of nodes, the orchestrators
//! (replicated, global, jobs), restarts, rolling updates, port allocation, the scheduler and the reaper see each
//! other's outcome, so that "create, allocate, schedule" is one log entry. Beside it stand the functions that a
//! manager asks one at a time: [`assignments`] for one node, [`reports`] to batch what agents say, [`roles`] and
//! [`validate`] for requests of users.
//!
//! Never a clock, a disk, a socket, a thread or a random source: time and ids are arguments, and whatever must survive
//! a change of leader is in the state, not in [`Memory`]. Called by `node/cluster/manager` on the leader and by `tests/sim`.

pub mod allocator;
pub mod assignments;
mod broken_paths;
pub mod closed_ports;
pub mod concern;
pub mod constraint;
pub mod data;
mod decision;
pub mod defaults;
mod draft;
mod enforcer;
mod explain;
pub mod failed_joins;
pub mod held_ports;
pub mod host_probes;
pub mod http;
pub mod images;
pub mod keys;
pub mod leader_calls;
pub mod lease;
pub mod liveness;
pub mod manager_count;
mod memory;
pub mod mesh;
pub mod moves;
mod network_entries;
pub mod node_loss;
pub mod one_off;
pub mod one_shot;
pub mod orchestrator;
pub mod port_options;
mod reaper;
pub mod recovery;
mod replacement;
pub mod reports;
pub mod roles;
pub mod scheduler;
pub mod secret_versions;
pub mod server_names;
pub mod stack_locks;
pub mod standby;
pub mod status;
mod step;
pub mod take_over;
mod target_ports;
mod task;
pub mod validate;
pub mod volumes;

pub use decision::{Decision, PROPOSAL_BYTES_MAX, PROPOSAL_WRITES_MAX};
pub use explain::{explain, explain_at, replicas};
pub use memory::Memory;
pub use orchestrator::update::keep_working_spec;
pub use replacement::overlap::may_overlap;
pub use replacement::unchecked_ports;
pub use step::step;
pub use task::{is_desired, is_over, is_wanted, waits_for};
