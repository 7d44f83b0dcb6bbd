//! Restrictions as entries among a node's plugins. Managers of every release keep that list, but drop unknown fields.

use super::Restrictions;
use shoal_raft_objects::NodeDescription;

const PLUGIN_TYPE: &str = "Rootless";

impl Restrictions {
    pub fn as_plugins(&self) -> impl Iterator<Item = (String, String)> {
        let mut entries = vec![
            format!("uid-max={}", self.uid_max),
            format!("gid-max={}", self.gid_max),
            format!("port-min={}", self.port_min),
        ];
        entries.extend(
            self.missing_controllers
                .iter()
                .map(|name| format!("no-controller={name}")),
        );
        entries.extend(
            self.ulimits
                .iter()
                .map(|(name, max)| format!("ulimit-{name}={max}")),
        );
        entries.into_iter().map(|entry| (PLUGIN_TYPE.to_owned(), entry))
    }

    /// Returns `None` for a node with root. Entries of later releases are skipped.
    pub fn of(node: &NodeDescription) -> Option<Restrictions> {
        let mut found: Option<Restrictions> = None;
        for (_, entry) in node.plugins.iter().filter(|(kind, _)| kind == PLUGIN_TYPE) {
            found.get_or_insert_default().read_entry(entry);
        }
        found
    }

    fn read_entry(&mut self, entry: &str) -> Option<()> {
        match entry.split_once('=')? {
            ("uid-max", id) => self.uid_max = id.parse().ok()?,
            ("gid-max", id) => self.gid_max = id.parse().ok()?,
            ("port-min", port) => self.port_min = port.parse().ok()?,
            ("no-controller", name) => self.missing_controllers.extend([name.to_owned()]),
            (key, max) => {
                self.ulimits
                    .insert(key.strip_prefix("ulimit-")?.into(), max.parse().ok()?);
            }
        }
        Some(())
    }
}
