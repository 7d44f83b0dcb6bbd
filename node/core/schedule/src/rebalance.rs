//! `shoal.rebalance`.

use crate::{duration, invalid};
use shoal_api_types::swarm::{ModeKind, ServiceSpec};
use std::time::Duration;

pub const LABEL: &str = shoal_api_types::labels::REBALANCE;
pub const DELAY: &str = shoal_api_types::labels::REBALANCE_DELAY;

const DELAY_DEFAULT: Duration = Duration::from_secs(5 * 60);

/// How long a node must have been ready before replicas move to it automatically; `None` if they never do.
pub fn automatic_after(spec: &ServiceSpec) -> Result<Option<Duration>, String> {
    let Some(value) = spec.labels.get(LABEL) else {
        return Ok(None);
    };
    let delay = duration(spec, DELAY, DELAY_DEFAULT)?;
    match (value.as_str(), spec.mode.kind()) {
        ("off", _) => Ok(None),
        ("auto", ModeKind::Replicated { .. }) => Ok(Some(delay)),
        ("auto", _) => Err(invalid(
            LABEL,
            value,
            "only a replicated service can be rebalanced",
        )),
        _ => Err(invalid(LABEL, value, "it should be auto or off")),
    }
}
