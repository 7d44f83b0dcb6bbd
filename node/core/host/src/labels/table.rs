//! Every label of Shoal's own. A new one needs a row here and in docs/labels.md; without a row it is refused as unknown.

use super::{Place, RESTART_UNHEALTHY, WORKER_FORWARDING};

pub(super) struct Label {
    pub key: &'static str,
    pub places: &'static [Place],
    pub values: Values,
}

#[derive(Clone, Copy)]
pub(super) enum Values {
    OneOf(&'static [&'static str]),
    Count,
    /// A Go duration, or 0.
    Duration,
    /// The code that reads the label validates its value.
    Parsed,
    /// Shoal writes the label. Containers inherit it from images and from the containers that they were copied from.
    Internal,
}

const fn label(key: &'static str, places: &'static [Place], values: Values) -> Label {
    Label { key, places, values }
}

const CONTAINERS: &[Place] = &[Place::ContainerSpec, Place::Container];

/// The `shoal.run.*` labels are in `api/types`, `swarm::run_options::ALL`.
#[rustfmt::skip]
pub(super) const ALL: &[Label] = &[
    label(WORKER_FORWARDING, &[Place::Swarm], Values::OneOf(&["true", "false", "on", "off", "1", "0"])),
    label("io.shoal.managers", &[Place::Swarm], Values::OneOf(&["3", "5", "7"])),
    label("io.shoal.full-mesh-nodes", &[Place::Swarm], Values::Count),
    label("io.shoal.promote", &[Place::Node], Values::OneOf(&["true", "false"])),
    label("shoal.update.progress-deadline", &[Place::Service], Values::Duration),
    label("shoal.volumes.affinity", &[Place::Service], Values::OneOf(&["sticky", "strict", "none"])),
    label("shoal.node-loss", &[Place::Service], Values::OneOf(&["replace", "wait", "at-most-once"])),
    label("shoal.node-loss.lease", &[Place::Service], Values::Parsed),
    label("shoal.depends-on", &[Place::Service], Values::Parsed),
    label("shoal.depends-on.settle", &[Place::Service], Values::Parsed),
    label("shoal.cron", &[Place::Service], Values::Parsed),
    label("shoal.cron.timezone", &[Place::Service], Values::Parsed),
    label("shoal.cron.overlap", &[Place::Service], Values::Parsed),
    label("shoal.cron.catch-up", &[Place::Service], Values::Parsed),
    label("shoal.cron.timeout", &[Place::Service], Values::Parsed),
    label("shoal.rebalance", &[Place::Service], Values::Parsed),
    label("shoal.rebalance.delay", &[Place::Service], Values::Parsed),
    label("shoal.publish.local-first", &[Place::Service], Values::Parsed),
    label("shoal.publish.proxy-protocol", &[Place::Service], Values::Parsed),
    label("shoal.stack.revision", &[Place::Service], Values::Parsed),
    label("shoal.shared-with", &[Place::Network, Place::Secret, Place::Config], Values::Parsed),
    label(RESTART_UNHEALTHY, CONTAINERS, Values::OneOf(&["true", "false", "1", "0"])),
    label(crate::task::OWN_NETWORKS, &[Place::Container], Values::Internal),
    label("io.shoal.failed-step", &[Place::Container], Values::Internal),
];
