//! `shoal.rebalance`.

use crate::{duration, invalid};
use shoal_api_types::swarm::{ModeKind, ServiceSpec};
use std::time::Duration;

pub const LABEL: &str = shoal_api_types::labels::REBALANCE;
pub const DELAY: &str = shoal_api_types::labels::REBALANCE_DELAY;

const DELAY_DEFAULT: Duration = Duration::from_secs(5 * 60);

/// Which replicas the leader moves by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Automatic {
    /// `shoal.rebalance=auto`: any replica, and not only those that a node's failure has put together.
    pub moves_any: bool,
    /// How long a node must have been ready before replicas move to it.
    pub delay: Duration,
}

/// `None` if the leader moves no replica.
pub fn automatic(spec: &ServiceSpec) -> Result<Option<Automatic>, String> {
    let is_replicated = matches!(spec.mode.kind(), ModeKind::Replicated { .. });
    let delay = duration(spec, DELAY, DELAY_DEFAULT)?;
    let moving = |moves_any| Ok(is_replicated.then_some(Automatic { moves_any, delay }));
    match spec.labels.get(LABEL).map(String::as_str) {
        None => moving(false),
        Some("off") => Ok(None),
        Some("auto") if is_replicated => moving(true),
        Some(value @ "auto") => Err(invalid(
            LABEL,
            value,
            "only a replicated service can be rebalanced",
        )),
        Some(value) => Err(invalid(LABEL, value, "it should be auto or off")),
    }
}
