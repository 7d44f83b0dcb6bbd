//! Keys that Docker's services lack, as `shoal.run.*` labels.

use super::Project;
use crate::reader::Entry;
use base64::prelude::{BASE64_STANDARD, Engine};
use shoal_api_types::swarm::run_options::LABEL_PREFIX;
use shoal_api_types::swarm::{ContainerSpec, SeccompOpts};
use shoal_node_core_host::binds;
use shoal_node_core_host::selinux;
use std::collections::BTreeMap;

/// Keys whose value is that of the option.
const VERBATIM: [(&str, &str); 7] = [
    ("blkio_config.weight", "blkio-weight"),
    ("cgroup_parent", "cgroup-parent"),
    ("cpu_shares", "cpu-shares"),
    ("cpuset", "cpuset-cpus"),
    ("domainname", "domainname"),
    ("runtime", "runtime"),
    ("shm_size", "shm-size"),
];
const NAMESPACES: [(&str, &str, &[&str]); 5] = [
    ("cgroup", "cgroupns", &["host", "private"]),
    ("ipc", "ipc", &["host", "private", "shareable", "none"]),
    ("pid", "pid", &["host"]),
    ("userns_mode", "userns", &["host"]),
    ("uts", "uts", &["host"]),
];
const THROTTLES: [&str; 4] = [
    "device_read_bps",
    "device_read_iops",
    "device_write_bps",
    "device_write_iops",
];

#[derive(Default)]
pub(super) struct Options(BTreeMap<String, Vec<String>>);

impl Options {
    pub fn add(&mut self, option: &str, value: impl ToString) {
        let values = self.0.entry(format!("{LABEL_PREFIX}{option}")).or_default();
        let value = value.to_string();
        if !values.contains(&value) {
            values.push(value);
        }
    }

    pub fn add_to(self, labels: &mut BTreeMap<String, String>) {
        labels.extend(
            self.0
                .into_iter()
                .map(|(label, values)| (label, values.join(","))),
        );
    }
}

pub(super) fn translate(
    project: &Project<'_>,
    service: &Entry<'_>,
    container: &mut ContainerSpec,
) -> Options {
    let mut options = Options::default();
    for (key, option) in VERBATIM {
        if let Some(value) = service.at(key).text() {
            options.add(option, value);
        }
    }
    for (key, option, modes) in NAMESPACES {
        let entry = service.get(key);
        if entry
            .text()
            .is_some_and(|mode| mode.starts_with("service:") || mode.starts_with("container:"))
        {
            entry.refuse("the other container may be on another node: run both programs in one service");
        } else if let Some(mode) = entry.one_of(modes) {
            options.add(option, mode);
        }
    }
    if let Some(mask) = service.get("umask").mode() {
        options.add("umask", format!("{mask:03o}"));
    }
    for key in ["privileged", "oom_kill_disable"] {
        if service.get(key).is_true() {
            options.add(&key.replace('_', "-"), true);
        }
    }
    for key in THROTTLES {
        for limit in service.get("blkio_config").get(key).items() {
            // Compose's JSON has the capitals.
            let [path, rate] = ["path Path", "rate Rate"].map(|keys| {
                limit
                    .set_keys(keys)
                    .find_map(|field| field.text())
                    .unwrap_or_default()
            });
            options.add(&key.replace('_', "-"), format!("{path}:{rate}"));
        }
    }
    for rule in service.get("device_cgroup_rules").texts() {
        options.add("device-cgroup-rule", rule);
    }
    for entry in service.get("devices").items() {
        options.add("device", device(&entry));
    }
    for requests in service.set_keys("gpus deploy.resources.reservations.devices") {
        match requests.value == "all" {
            true => options.add("gpus", "all"),
            false => requests
                .items()
                .iter()
                .for_each(|request| add_gpus(request, &mut options)),
        }
    }
    for entry in service.get("security_opt").items() {
        add_security_option(project, &entry, container, &mut options);
    }
    options
}

/// Compose prints a string or a mapping, depending on its version. Both give the same label.
fn device(entry: &Entry<'_>) -> String {
    let parts: Vec<&str> = match entry.value.as_str() {
        Some(text) => text.split(':').collect(),
        None => entry
            .set_keys("source target permissions")
            .filter_map(|part| part.text())
            .collect(),
    };
    let clean = |part: &str| {
        if part.starts_with('/') {
            binds::clean(part)
        } else {
            part.into()
        }
    };
    let mut parts: Vec<String> = parts
        .into_iter()
        .filter(|part| *part != "rwm")
        .map(clean)
        .collect();
    parts.dedup();
    parts.join(":")
}

fn add_gpus(request: &Entry<'_>, options: &mut Options) {
    request.refuse_keys(
        "options",
        "devices are configured by the node's CDI files: set the options there",
    );
    if request
        .get("capabilities")
        .texts()
        .iter()
        .any(|name| *name != "gpu")
    {
        request.skip_keys("capabilities", "the node's CDI files define what a GPU offers");
    }
    let prefix = match request.get("driver").one_of(&["nvidia", "cdi"]) {
        Some("cdi") => "",
        _ => "nvidia.com/gpu=",
    };
    let ids = request.get("device_ids").texts();
    match request.get("count").text() {
        _ if !ids.is_empty() => ids
            .iter()
            .for_each(|id| options.add("device", format!("{prefix}{id}"))),
        None | Some("-1") => options.add("gpus", "all"),
        Some(count) => options.add("gpus", count),
    }
}

fn add_security_option(
    project: &Project<'_>,
    entry: &Entry<'_>,
    container: &mut ContainerSpec,
    options: &mut Options,
) {
    let Some(text) = entry.text() else { return };
    let privileges = container.privileges.get_or_insert_default();
    match text.split_once(['=', ':']).unwrap_or((text, "true")) {
        ("no-new-privileges", value @ ("true" | "false")) => privileges.no_new_privileges = value == "true",
        ("label", option) => {
            let mut labels = selinux::Options {
                context: privileges.selinux_context.take().unwrap_or_default(),
                ..Default::default()
            };
            match labels.set(option) {
                Err(why) => entry.refuse(why),
                // A service's context has no field for it.
                Ok(()) if !labels.file_type.is_empty() => {
                    options.add("security-opt", format!("label={option}"))
                }
                Ok(()) => {}
            }
            privileges.selinux_context = Some(labels.context);
        }
        ("seccomp", "builtin") => {}
        ("seccomp", path) if path != "unconfined" => match project.sources.file(path) {
            Ok(file) => {
                privileges.seccomp = Some(SeccompOpts {
                    mode: "custom".into(),
                    profile: BASE64_STANDARD.encode(file.data),
                })
            }
            Err(why) => entry.refuse(why),
        },
        (name, value) => options.add("security-opt", format!("{name}={value}")),
    }
}
