//! Lima 2: the template, the lists of instances and disks, and the steps of a start.

use crate::{NAME, Resources, State, guest};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

pub const DISK: &str = "shoal-data";
/// The file is sparse.
const DEFAULT_DISK_BYTES: u64 = 100 << 30;

/// The same text as `deploy/machine/lima-template` prints.
pub fn template() -> String {
    let mut text = include_str!("../../../../deploy/machine/lima.yaml").to_owned();
    for line in guest::SCRIPT.lines() {
        text.extend([if line.is_empty() { "" } else { "    " }, line, "\n"]);
    }
    text
}

/// An entry of `limactl list --json`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Instance {
    name: String,
    status: String,
    pub dir: String,
    cpus: u64,
    memory: u64,
    errors: Vec<String>,
    param: BTreeMap<String, String>,
}

/// An entry of `limactl disk list --json`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Disk {
    name: String,
    size: u64,
    pub dir: String,
    /// The holder of its lock.
    instance: String,
}

#[derive(Debug)]
pub struct Inventory {
    pub instance: Option<Instance>,
    pub disk: Option<Disk>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    CreateDisk(u64),
    /// A crash of the host leaves the lock, and Lima's driver for macOS then refuses the disk.
    UnlockDisk,
    GrowDisk(u64),
    CreateInstance,
    Boot,
}

impl Inventory {
    /// Fails if an instance that is not ours has our name or our disk.
    pub fn parse(instances: &str, disks: &str) -> Result<Inventory, String> {
        let instance = entries::<Instance>(instances)?
            .into_iter()
            .find(|found| found.name == NAME);
        let disk = entries::<Disk>(disks)?
            .into_iter()
            .find(|found| found.name == DISK);
        if let Some(instance) = &instance
            && instance.param.get("shoalDisk").is_none_or(|disk| disk != DISK)
        {
            return Err(match instance.errors.first() {
                Some(error) => format!(
                    "could not identify the Lima instance {NAME}: {error}; repair or delete it with limactl"
                ),
                None => format!(
                    "the Lima instance {NAME} was not made from Shoal's template and is left alone: rename it, or set LIMA_HOME to another folder"
                ),
            });
        }
        if let Some(Disk { instance: other, .. }) = &disk
            && !["", NAME].contains(&other.as_str())
        {
            return Err(format!(
                "the Lima disk {DISK} is in use by the instance {other}: run `limactl stop {other}`"
            ));
        }
        Ok(Inventory { instance, disk })
    }

    pub fn state(&self) -> State {
        match &self.instance {
            None if self.disk.is_some() => State::DataOnly,
            None => State::Absent,
            Some(instance) => match instance.status.as_str() {
                "Running" => State::Running,
                "Stopped" => State::Stopped,
                other => State::Broken(
                    instance
                        .errors
                        .first()
                        .cloned()
                        .unwrap_or_else(|| format!("its status is {other:?}")),
                ),
            },
        }
    }

    pub fn plan_start(&self, wanted: Resources) -> Result<Vec<Step>, String> {
        let Some(disk) = &self.disk else {
            if self.instance.is_some() {
                return Err(format!(
                    "the machine's data disk {DISK} is missing from `limactl disk list`: restore it, or run `shoal machine rm` to start empty"
                ));
            }
            let size = wanted.disk_bytes.unwrap_or(DEFAULT_DISK_BYTES);
            return Ok(vec![Step::CreateDisk(size), Step::CreateInstance, Step::Boot]);
        };
        let size = wanted.disk_bytes.filter(|size| *size != disk.size);
        if size.is_some_and(|size| size < disk.size) {
            return Err(format!(
                "the data disk has {} GiB and cannot shrink: omit --disk",
                disk.size >> 30
            ));
        }
        match (self.state(), &self.instance) {
            (State::Broken(reason), _) => Err(format!(
                "the machine is broken: {reason}; run `shoal machine stop --force`, then start it"
            )),
            (State::Running, Some(instance)) => {
                let differs = |wanted: Option<u64>, actual| wanted.is_some_and(|wanted| wanted != actual);
                if size.is_some()
                    || differs(wanted.cpus, instance.cpus)
                    || differs(wanted.memory_bytes, instance.memory)
                {
                    return Err("a running machine cannot be resized: run `shoal machine stop` first".into());
                }
                Ok(Vec::new())
            }
            (_, instance) => {
                let steps = [
                    (!disk.instance.is_empty()).then_some(Step::UnlockDisk),
                    size.map(Step::GrowDisk),
                    instance.is_none().then_some(Step::CreateInstance),
                    Some(Step::Boot),
                ];
                Ok(steps.into_iter().flatten().collect())
            }
        }
    }
}

/// The expression for `limactl start --set`. Lima formats a disk whenever it cannot find its label, unless that is turned off.
pub fn settings(wanted: Resources, may_format: bool) -> String {
    let mut parts = vec![format!(
        r#"(.additionalDisks[] | select(.name == "{DISK}") | .format) = {may_format}"#
    )];
    parts.extend(wanted.cpus.map(|cpus| format!(".cpus = {cpus}")));
    parts.extend(
        wanted
            .memory_bytes
            .map(|bytes| format!(r#".memory = "{}""#, size(bytes))),
    );
    parts.join(" | ")
}

pub fn size(bytes: u64) -> String {
    format!("{}MiB", bytes >> 20)
}

/// Lima prints a sequence of objects, and nothing for an empty list.
fn entries<T: DeserializeOwned>(output: &str) -> Result<Vec<T>, String> {
    let entries: Result<_, _> = serde_json::Deserializer::from_str(output).into_iter().collect();
    entries.map_err(|error| format!("could not read limactl's list: {error}; Shoal needs Lima 2"))
}
