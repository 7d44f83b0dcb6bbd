//! A container as lists show it, made anew only when something has changed.

use super::Describer;
use crate::state::{Handle, Record, Shown, View};
use shoal_api_backend::Listed;
use shoal_api_types::container::{
    ContainerSummary, HealthSummary, Port, SummaryHostConfig, SummaryNetworkSettings,
};
use shoal_node_core_host::lifecycle::Time;
use shoal_node_core_host::{ports, status};
use std::sync::Arc;

impl Describer {
    /// The container as it is now; the last one again if that says the same. `image` is the name that it is shown with.
    pub(super) fn listed(&self, handle: &Handle, view: &Arc<View>, image: &str, now: Time) -> Arc<Listed> {
        // What others are called by those that link to it changes without it.
        if self.registry.any_linked() {
            return Arc::new(Listed::new(self.summary(view, image, now)));
        }
        let networks = self.networks.changes();
        let mut shown = handle.inner.shown.lock();
        if let Some(last) = &*shown
            && std::ptr::eq(last.view.as_ptr(), Arc::as_ptr(view))
            && last.networks == networks
            && last.listed.image == image
            && last.listed.status == status_of(view, now)
        {
            return last.listed.clone();
        }
        let listed = Arc::new(Listed::new(self.summary(view, image, now)));
        *shown = Some(Shown {
            view: Arc::downgrade(view),
            networks,
            listed: listed.clone(),
        });
        listed
    }

    pub(super) fn summary(&self, view: &View, image: &str, now: Time) -> ContainerSummary {
        let record = &view.record;
        let health = view.health.as_ref().map(|h| h.health);
        let words = std::iter::once(record.path.clone()).chain(record.args.iter().map(|arg| quoted(arg)));
        let command = words.collect::<Vec<_>>().join(" ");
        ContainerSummary {
            id: record.id.clone(),
            names: self.names_of(record),
            image: image.into(),
            image_id: record.image_id.clone(),
            image_manifest_descriptor: record.image_manifest.clone(),
            command,
            created: record.created.0 / 1_000_000_000,
            ports: ports_of(view),
            labels: record.config.labels.clone().into_map(),
            state: view.state.shown().as_str().into(),
            status: status_of(view, now),
            host_config: SummaryHostConfig {
                network_mode: record.host.network_mode.clone(),
                annotations: record.host.annotations.clone(),
            },
            health: Some(HealthSummary {
                status: health.map_or("none", |h| h.status.as_str()).into(),
                failing_streak: health.map_or(0, |h| i64::try_from(h.failing_streak).unwrap_or(i64::MAX)),
            }),
            network_settings: SummaryNetworkSettings {
                networks: self.networks(view),
            },
            mounts: record.mounts.iter().map(|m| m.point.clone()).collect(),
            ..ContainerSummary::default()
        }
    }

    /// Its own, and what containers on the default bridge that are linked to it call it.
    fn names_of(&self, record: &Record) -> Vec<String> {
        let mut names = vec![format!("/{}", record.name)];
        if self.registry.any_linked() {
            for handle in self.registry.all() {
                let from = handle.view();
                let here = crate::launch::links(&self.registry, &from.record)
                    .filter(|(_, to)| to.record.id == record.id);
                names.extend(here.map(|(alias, _)| format!("/{}/{alias}", from.record.name)));
            }
        }
        names
    }
}

fn status_of(view: &View, now: Time) -> String {
    let health = view.health.as_ref().map(|h| h.health.status.as_str());
    let frozen = view.is_lease_frozen().then_some("frozen: lease expired");
    status::status(&view.state, frozen.or(health), now)
}

/// As Docker: an argument with a space is put in quotes.
fn quoted(word: &str) -> String {
    if word.contains(' ') {
        format!("'{word}'")
    } else {
        word.to_string()
    }
}

fn ports_of(view: &View) -> Vec<Port> {
    let mut out: Vec<Port> = view
        .endpoints
        .iter()
        .flat_map(|e| &e.published)
        .map(|p| Port {
            ip: if p.host_port == 0 {
                String::new()
            } else {
                p.host_ip.clone()
            },
            private_port: p.container_port,
            public_port: p.host_port,
            kind: p.protocol.clone(),
        })
        .collect();
    if super::inspect::shows_exposed_ports(view) {
        for port in view.record.config.exposed_ports.keys() {
            let Ok((number, protocol)) = ports::parse(port) else {
                continue;
            };
            if !out.iter().any(|p| p.private_port == number && p.kind == protocol) {
                out.push(Port {
                    private_port: number,
                    kind: protocol.into(),
                    ..Port::default()
                });
            }
        }
    }
    out.sort();
    out
}
