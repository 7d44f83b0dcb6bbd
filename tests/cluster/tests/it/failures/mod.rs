//! Partial failures: silent, stalled and half-broken nodes. `tests/run long failures` also runs the ignored tests.

mod at_most_once;
mod conditions;
mod data_path;
mod lookups;
mod node_fault;
mod returning;
mod undisturbed;
