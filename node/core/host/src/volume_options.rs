//! Compares the driver and options that a mount declares for a volume with those that it had before.

use shoal_api_types::mount::{Driver, Mount};
use shoal_raft_objects::{ServiceSpec, TaskSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

type Options = shoal_api_types::Dict<String>;

/// What the mount of a named volume says about its driver. `None` if it takes the volume as it is.
pub fn declared(mount: &Mount) -> Option<&Driver> {
    let driver = mount.volume_options.as_ref()?.driver_config.as_ref();
    driver.filter(|driver| is_named(mount) && (name(driver) != "local" || !driver.options.is_empty()))
}

/// Lists the options that differ, without passwords. `None` if none does.
pub fn difference(old: &Options, new: &Options) -> Option<String> {
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = keys.into_iter().filter(|key| items(old, key) != items(new, key));
    let changed = changed.map(|key| {
        format!(
            "option {key} changes from {} to {}",
            shown(old, key),
            shown(new, key)
        )
    });
    Some(changed.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
}

/// A volume that two versions of a service declare differently.
pub struct Change<'a> {
    pub old: &'a Mount,
    pub new: &'a Mount,
    difference: String,
}

impl Change<'_> {
    /// Whether both versions cannot be right. A mount that declares nothing fits any volume.
    pub fn conflicts(&self) -> bool {
        let has_options = |driver: &Driver| !driver.options.is_empty();
        let both = declared(self.old).zip(declared(self.new));
        both.is_some_and(|(old, new)| name(old) != name(new) || (has_options(old) && has_options(new)))
    }
}

impl fmt::Display for Change<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "volume {}: {}", self.new.source, self.difference)
    }
}

pub fn changes<'a>(old: &'a ServiceSpec, new: &'a ServiceSpec) -> impl Iterator<Item = Change<'a>> {
    // A volume may be mounted twice and declared once.
    let by_name = |spec: &'a ServiceSpec| {
        let mut all: Vec<&Mount> = mounts(&spec.task_template).collect();
        all.sort_by_key(|mount| declared(mount).is_some());
        all.into_iter()
            .map(|mount| (mount.source.as_str(), mount))
            .collect::<BTreeMap<_, _>>()
    };
    let before = by_name(old);
    by_name(new).into_iter().filter_map(move |(source, new)| {
        // Each task has a new volume of such a name.
        if source.contains(".Task.ID") || source.contains(".Task.Name") {
            return None;
        }
        let old = *before.get(source)?;
        let difference = compare(old, new)?;
        Some(Change { old, new, difference })
    })
}

/// Whether `task` mounts the same volume as `mount`, and declares it the same.
pub fn uses(task: &TaskSpec, mount: &Mount) -> bool {
    mounts(task).any(|other| other.source == mount.source && compare(other, mount).is_none())
}

fn compare(old: &Mount, new: &Mount) -> Option<String> {
    let none = Driver::default();
    let (old, new) = (declared(old).unwrap_or(&none), declared(new).unwrap_or(&none));
    match name(old) == name(new) {
        true => difference(&old.options, &new.options),
        false => Some(format!("the driver changes from {} to {}", name(old), name(new))),
    }
}

fn mounts(task: &TaskSpec) -> impl Iterator<Item = &Mount> {
    let all = task.container_spec.iter().flat_map(|container| &container.mounts);
    all.filter(|mount| is_named(mount))
}

fn is_named(mount: &Mount) -> bool {
    mount.kind.as_str().eq_ignore_ascii_case("volume") && !mount.source.is_empty()
}

fn name(driver: &Driver) -> &str {
    if driver.name.is_empty() {
        "local"
    } else {
        &driver.name
    }
}

/// The order of the mount options in `o` is not a difference.
fn items<'a>(options: &'a Options, key: &str) -> Option<BTreeSet<&'a str>> {
    Some(options.get(key)?.split(|c| c == ',' && key == "o").collect())
}

fn shown(options: &Options, key: &str) -> String {
    let is_secret = |name: &str| {
        let name = name.to_ascii_lowercase();
        ["pass", "secret", "key", "token"]
            .iter()
            .any(|word| name.contains(word))
    };
    let Some(value) = options.get(key) else {
        return "unset".into();
    };
    // A password may contain commas, so all that follows its name is hidden.
    let mut visible = Vec::new();
    for item in value.split(',') {
        let name = item.split('=').next().unwrap_or(item);
        if is_secret(key) || (item.contains('=') && is_secret(name)) {
            visible.push("***".to_owned());
            break;
        }
        visible.push(if item.contains('@') {
            crate::masked::url(item)
        } else {
            item.to_owned()
        });
    }
    format!("'{}'", visible.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn change(source: &str, old: Value, new: Value) -> Option<(String, bool)> {
        let spec = |driver: Value| {
            let mount =
                json!({"Type": "volume", "Source": source, "VolumeOptions": {"DriverConfig": driver}});
            let spec = json!({"TaskTemplate": {"ContainerSpec": {"Mounts": [mount]}}});
            serde_json::from_value::<ServiceSpec>(spec).expect("a spec")
        };
        let (old, new) = (spec(old), spec(new));
        changes(&old, &new)
            .next()
            .map(|change| (change.to_string(), change.conflicts()))
    }

    #[test]
    fn a_change_names_the_difference_without_passwords() {
        let o = |value: &str| json!({"Options": {"o": value}});
        assert_eq!(
            change("v", o("addr=a,password=x,y"), o("addr=b")),
            Some((
                "volume v: option o changes from 'addr=a,***' to 'addr=b'".into(),
                true
            ))
        );
        assert_eq!(
            change("v", o("ro"), json!({"Name": "nas"})),
            Some(("volume v: the driver changes from local to nas".into(), true))
        );
        assert_eq!(
            change("v", o("ro"), Value::Null).map(|change| change.1),
            Some(false)
        );
        assert_eq!(change("v", o("ro,soft"), o("soft,ro")), None);
        assert_eq!(change("v", json!({"Name": "local"}), Value::Null), None);
        assert_eq!(change("v{{.Task.ID}}", o("ro"), o("rw")), None);
    }
}
