//! Which [run options](super::run_options) a node grants to services. The scheduler and the node itself ask the same list.

use super::run_options::{RunOption, Takes};

/// Entries are `all`, `OPTION`, `OPTION=VALUE` or `OPTION=PREFIX*`. An empty list grants nothing.
#[derive(Debug, Clone, Default)]
pub struct AllowList(Vec<String>);

/// A node reports its entries as plugins of this type, which managers of every build store and show.
const PLUGIN_TYPE: &str = "ServiceAllow";

impl AllowList {
    /// Reads the daemon's `service-allow`.
    pub fn parse(given: &[String]) -> Result<AllowList, String> {
        let entries = given.iter().flat_map(|text| text.split(',')).map(str::trim);
        let entry = |entry: &str| match check(entry) {
            Ok(()) => Ok(entry.to_owned()),
            Err(why) => Err(format!("invalid service-allow {entry:?}: {why}")),
        };
        entries.map(entry).collect::<Result<_, _>>().map(AllowList)
    }

    pub fn from_plugins(plugins: &[(String, String)]) -> AllowList {
        let entries = plugins.iter().filter(|(kind, _)| kind == PLUGIN_TYPE);
        AllowList(entries.map(|(_, entry)| entry.clone()).collect())
    }

    pub fn as_plugins(&self) -> impl Iterator<Item = (String, String)> {
        self.0.iter().map(|entry| (PLUGIN_TYPE.to_owned(), entry.clone()))
    }

    /// `permission` comes from [`Setting::permission`](super::run_options::Setting::permission).
    pub fn grants(&self, permission: &str) -> bool {
        let option = permission
            .split_once('=')
            .map_or(permission, |(option, _)| option);
        self.0.iter().any(|entry| match entry.strip_suffix('*') {
            // A path could leave the prefix again.
            Some(prefix) => permission.starts_with(prefix) && !permission.contains(".."),
            None => ["all", option, permission].contains(&entry.as_str()),
        })
    }
}

fn check(entry: &str) -> Result<(), String> {
    match entry.split_once('=') {
        None if entry == "all" => Ok(()),
        None => RunOption::named(entry).map(drop),
        Some((name, _)) if RunOption::named(name)?.takes == Takes::Switch => {
            Err(format!("{name} takes no value"))
        }
        Some((_, "")) => Err("the value is empty".into()),
        Some(_) => Ok(()),
    }
}
