//! Device requests (`--gpus`, `--device vendor.com/class=name`), met by what vendors describe on this host.

use super::devices;
use crate::error::{Result, failed, invalid, system};
use oci_spec::runtime::{Hooks, LinuxDevice};
use serde_json::json;
use shoal_api_types::container::{DeviceMapping, DeviceRequest};
use shoal_node_core_host::cdi::{Devices, Hook, Node, Spec};
use shoal_node_core_host::gpus::{self, Grant, Vendor};
use shoal_node_core_host::ocispec::{Device, Mount};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 4 << 20;
/// Searched for toolkits if the daemon has no `PATH`.
pub(super) const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// What a container gets for its requests.
#[derive(Default)]
pub struct Granted {
    pub env: Vec<String>,
    pub devices: Vec<Device>,
    pub mounts: Vec<Mount>,
    pub groups: Vec<u32>,
    pub hooks: Vec<Hook>,
}

/// `dirs` are where descriptions lie; what lies in the later one wins.
pub fn grant(requests: &[DeviceRequest], dirs: &[PathBuf]) -> Result<Granted> {
    if requests.is_empty() {
        return Ok(Granted::default());
    }
    let left_out = RefCell::new(Vec::new());
    let described = read(dirs, |path, error| {
        tracing::warn!(path = %path.display(), error, "could not load a CDI specification; skipping it");
        left_out.borrow_mut().push(format!("{}: {error}", path.display()));
    });
    let (mut names, mut toolkit_env, mut toolkit_hook) = (Vec::new(), Vec::new(), None);
    let available = described.names();
    for request in requests {
        match gpus::select(request, &available, |vendor| toolkit(vendor).is_some()).map_err(invalid)? {
            Grant::Devices(devices) => names.extend(devices),
            Grant::Toolkit(vendor, env) => {
                toolkit_env.extend(env);
                // AMD's toolkit is an OCI runtime, which the user selects.
                if vendor == Vendor::Nvidia {
                    toolkit_hook = nvidia_hook();
                }
            }
        }
    }
    let edits = described.edits(&names).map_err(|why| match left_out.take() {
        files if files.is_empty() => system(why),
        files => system(format!(
            "{why} (unreadable CDI specifications: {})",
            files.join("; ")
        )),
    })?;
    let mut out = Granted {
        env: edits.env,
        groups: edits.additional_gids,
        hooks: edits.hooks,
        ..Granted::default()
    };
    out.env.extend(toolkit_env);
    out.hooks.extend(toolkit_hook);
    for node in &edits.device_nodes {
        out.devices.extend(device(node)?);
    }
    out.mounts = edits
        .mounts
        .into_iter()
        .map(|mount| Mount::Given {
            source: mount.host_path.into(),
            kind: if mount.kind.is_empty() {
                "bind".into()
            } else {
                mount.kind
            },
            destination: mount.container_path,
            options: if mount.options.is_empty() {
                ["rbind", "rprivate"].map(String::from).to_vec()
            } else {
                mount.options
            },
        })
        .collect();
    Ok(out)
}

fn search_path() -> String {
    std::env::var("PATH").unwrap_or_else(|_| DEFAULT_PATH.into())
}

fn toolkit(vendor: Vendor) -> Option<PathBuf> {
    std::env::split_paths(&search_path())
        .map(|dir| dir.join(vendor.toolkit_program()))
        .find(|program| program.is_absolute() && program.is_file())
}

fn nvidia_hook() -> Option<Hook> {
    Some(Hook {
        hook_name: "prestart".into(),
        path: toolkit(Vendor::Nvidia)?.display().to_string(),
        args: vec![Vendor::Nvidia.toolkit_program().into(), "prestart".into()],
        env: vec![format!("PATH={}", search_path())],
        timeout: None,
    })
}

fn device(node: &Node) -> Result<Vec<Device>> {
    let host = if node.host_path.is_empty() {
        &node.path
    } else {
        &node.host_path
    };
    let mapping = DeviceMapping {
        path_on_host: host.clone(),
        path_in_container: node.path.clone(),
        cgroup_permissions: node.permissions.clone(),
    };
    let mut found = devices::asked(&mapping)?;
    for device in &mut found {
        let node_of: &mut LinuxDevice = &mut device.node;
        if node.file_mode.is_some() {
            node_of.set_file_mode(node.file_mode);
        }
        if node.uid.is_some() {
            node_of.set_uid(node.uid);
        }
        if node.gid.is_some() {
            node_of.set_gid(node.gid);
        }
    }
    Ok(found)
}

/// What is described here, by the names that containers ask for.
pub fn discovered(dirs: &[PathBuf]) -> BTreeSet<String> {
    read(dirs, |_, _| {}).names()
}

/// The specification's form of hooks.
pub fn oci_hooks(hooks: &[Hook]) -> Result<Option<Hooks>> {
    let mut by_name = serde_json::Map::new();
    for hook in hooks {
        let one = json!({"path": hook.path, "args": hook.args, "env": hook.env, "timeout": hook.timeout});
        let list = by_name.entry(&hook.hook_name).or_insert_with(|| json!([]));
        if let Some(list) = list.as_array_mut() {
            list.push(one);
        }
    }
    let read = |all| serde_json::from_value(all).map_err(|e| failed("describe hooks", e));
    (!by_name.is_empty()).then(|| read(by_name.into())).transpose()
}

fn read(dirs: &[PathBuf], complain: impl Fn(&Path, &str)) -> Devices {
    let mut out = Devices::default();
    for dir in dirs {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let mut paths: Vec<_> = entries.map(|e| e.path()).collect();
        paths.sort();
        for path in paths {
            let read = match path.extension().and_then(|e| e.to_str()) {
                Some("json") => text(&path).and_then(|text| out.add(&text)),
                Some("yaml" | "yml") => text(&path).and_then(|text| out.add_spec(yaml(&text)?)),
                _ => continue,
            };
            if let Err(error) = read {
                complain(&path, &error);
            }
        }
    }
    out
}

/// As Go's tools read it: `0666` is octal.
fn yaml(text: &str) -> Result<Spec, String> {
    let options = serde_saphyr::options! { legacy_octal_numbers: true, with_snippet: false };
    serde_saphyr::from_str_with_options(text, options).map_err(|e| e.to_string())
}

fn text(path: &Path) -> Result<String, String> {
    let size = std::fs::metadata(path).map_err(|e| e.to_string())?.len();
    if size > FILE_BYTES_MAX {
        return Err(format!("it is larger than {FILE_BYTES_MAX} bytes"));
    }
    let bytes = std::fs::read(path).map_err(|e| e.to_string())?;
    shoal_api_types::text::decode(bytes).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As `nvidia-ctk cdi generate` writes it.
    const GENERATED: &str = r#"---
cdiVersion: 0.5.0
containerEdits:
  deviceNodes:
  - path: /dev/null
    fileMode: 0666
  env:
  - NVIDIA_VISIBLE_DEVICES=void
  hooks:
  - args:
    - nvidia-cdi-hook
    - create-symlinks
    - --link
    - libcuda.so.1::/usr/lib/libcuda.so
    hookName: createContainer
    path: /usr/bin/nvidia-cdi-hook
  mounts:
  - containerPath: /usr/bin/nvidia-smi
    hostPath: /usr/bin/nvidia-smi
    options: [ro, nosuid, nodev, bind]
devices:
- containerEdits:
    deviceNodes:
    - path: /dev/null
  name: "0"
- containerEdits: {}
  name: all
kind: nvidia.com/gpu
"#;

    #[test]
    fn descriptions_in_yaml_are_read_with_their_hooks() {
        let dir = tempfile::tempdir().expect("a directory");
        // As an editor on Windows saves it.
        let text = format!("\u{feff}{}", GENERATED.replace('\n', "\r\n"));
        std::fs::write(dir.path().join("nvidia.yaml"), text).expect("written");
        std::fs::write(dir.path().join("broken.yaml"), "kind: [").expect("written");
        let dirs = [dir.path().to_owned()];
        let names: Vec<String> = discovered(&dirs).into_iter().collect();
        assert_eq!(names, ["nvidia.com/gpu=0", "nvidia.com/gpu=all"]);
        let request = DeviceRequest {
            driver: "cdi".into(),
            device_ids: vec!["nvidia.com/gpu=all".to_owned()].into(),
            ..DeviceRequest::default()
        };
        let granted = grant(&[request], &dirs).expect("granted");
        assert_eq!(granted.env, ["NVIDIA_VISIBLE_DEVICES=void"]);
        assert_eq!(granted.devices[0].node.file_mode(), Some(0o666));
        let lost = DeviceRequest {
            driver: "cdi".into(),
            device_ids: vec!["a.com/b=0".to_owned()].into(),
            ..DeviceRequest::default()
        };
        let why = grant(&[lost], &dirs).err().expect("refused").message;
        assert!(
            why.contains("unresolvable CDI devices a.com/b=0 (") && why.contains("broken.yaml"),
            "{why}"
        );
        let hooks = oci_hooks(&granted.hooks).expect("described").expect("some");
        let hook = &hooks.create_container().as_ref().expect("one")[0];
        assert_eq!(hook.args().as_ref().expect("arguments")[1], "create-symlinks");
    }
}
