//! The cluster's names in the zones of its networks.

use crate::table::NetworkTable;
use shoal_node_core_network::overlay::{Changes, Layout};
use std::collections::HashMap;
use std::sync::Arc;

impl NetworkTable {
    fn put_reverse_names(&self, layout: &Layout, changes: Option<&Changes>) {
        let segments = &layout.plan().segments;
        let Some(changes) = changes else {
            for (network, segment) in segments {
                if let Some(zone) = self.zone(network) {
                    zone.write().give_all_reverse(&segment.reverse);
                }
            }
            return;
        };
        for (network, address) in &changes.reverse {
            if let Some((zone, segment)) = self.zone(network).zip(segments.get(network)) {
                zone.write().give_reverse(*address, segment.reverse.get(address));
            }
        }
    }

    /// Updates the changed names, or all.
    pub(super) fn put_names(&self, changes: Option<&Changes>) {
        let mut now = self.inner.overlay.now.lock();
        let now = &mut *now;
        let Some(layout) = &now.layout else { return };
        self.put_reverse_names(layout, changes);
        let names = layout.names();
        now.zones.retain(|network, zone| {
            let stays = names.contains_key(network);
            if !stays {
                zone.write().give_all(HashMap::new());
            }
            stays
        });
        for (network, names) in names {
            let Some(zone) = self.zone(network) else { continue };
            let known = now
                .zones
                .get(network)
                .is_some_and(|known| Arc::ptr_eq(known, &zone));
            let changed = match changes {
                Some(changes) if known => match changes.names.get(network) {
                    Some(changed) => changed,
                    None => continue,
                },
                _ => {
                    let all = names
                        .iter()
                        .map(|(name, found)| (name.clone(), found.addresses.iter().copied().collect()));
                    zone.write().give_all(all.collect());
                    now.zones.insert(network.clone(), zone);
                    continue;
                }
            };
            let mut zone = zone.write();
            for name in changed {
                match names.get(name) {
                    Some(found) => zone.give(name, found.addresses.iter().copied().collect()),
                    None => zone.withdraw(name),
                }
            }
        }
        self.names_changed();
    }
}
