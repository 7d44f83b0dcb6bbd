//! The label with which an upgrade claims the cluster. It is written together with the longer heartbeat period and holds the
//! original one, so a command on any client can restore that.

use super::version::release_of;
use shoal_api_types::swarm::{Node, Spec};

/// Not `shoal.upgrade`: earlier releases refuse unknown labels with that prefix.
const LABEL: &str = "shoal-upgrade";
/// The grace period is three of these from the last heartbeat, which leaves a restart two minutes or more.
const LONG_HEARTBEAT_NS: i64 = 60_000_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// Rises while the holder runs. Clients' clocks are not compared.
    pub renewals: u64,
    pub original_heartbeat_ns: i64,
    pub holder: String,
}

impl Claim {
    pub fn of(spec: &Spec) -> Option<Claim> {
        let mut fields = spec.annotations.labels.get(LABEL)?.splitn(3, ' ');
        Some(Claim {
            renewals: fields.next()?.strip_prefix("renewals=")?.parse().ok()?,
            original_heartbeat_ns: fields
                .next()?
                .strip_prefix("heartbeat=")?
                .parse()
                .ok()
                .filter(|ns| *ns > 0)?,
            holder: fields.next()?.strip_prefix("holder=")?.into(),
        })
    }

    fn write(&self, spec: &mut Spec) {
        let value = format!(
            "renewals={} heartbeat={} holder={}",
            self.renewals, self.original_heartbeat_ns, self.holder
        );
        spec.annotations.labels.insert(LABEL, value);
    }
}

/// Before 0.4.0 a node announces no restart, and a leader waits for none.
pub fn needs_long_grace(node: &Node) -> bool {
    release_of(node) < [0, 4, 0]
}

pub fn taken_by(holder: &str) -> String {
    format!("another upgrade of this cluster is running, on {holder}\nfix: wait until it ends")
}

/// `abandoned` is a claim that was seen not to be renewed.
pub fn take(spec: &mut Spec, holder: &str, abandoned: Option<&Claim>, lengthen: bool) -> Result<(), String> {
    if let Some(found) = Claim::of(spec) {
        if found.holder != holder && Some(&found) != abandoned {
            return Err(taken_by(&found.holder));
        }
        release(spec, &found.holder);
    }
    let period = spec.dispatcher.heartbeat_period;
    let renewals = abandoned.map_or(0, |claim| claim.renewals.wrapping_add(1));
    Claim {
        renewals,
        original_heartbeat_ns: period,
        holder: holder.into(),
    }
    .write(spec);
    if lengthen {
        spec.dispatcher.heartbeat_period = period.max(LONG_HEARTBEAT_NS);
    }
    Ok(())
}

pub fn renew(spec: &mut Spec, holder: &str) -> Result<(), String> {
    let own = Claim::of(spec).filter(|claim| claim.holder == holder);
    let mut claim = own.ok_or("another command has taken over this upgrade")?;
    claim.renewals = claim.renewals.wrapping_add(1);
    claim.write(spec);
    Ok(())
}

/// Keeps another holder's claim, and a period that a user has set meanwhile.
pub fn release(spec: &mut Spec, holder: &str) {
    if let Some(claim) = Claim::of(spec).filter(|claim| claim.holder == holder) {
        spec.annotations.labels.remove(LABEL);
        if spec.dispatcher.heartbeat_period == LONG_HEARTBEAT_NS {
            spec.dispatcher.heartbeat_period = claim.original_heartbeat_ns;
        }
    }
}
