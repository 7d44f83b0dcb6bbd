//! From `CreateContainer` to the engine's create request.

use crate::{Result, known, mounts, refuse, resources, sandbox, security, signals};
use shoal_api_cri::{ContainerConfig, KeyValue, NamespaceMode, NamespaceOption, PodSandboxConfig};
use shoal_api_types::Slice;
use shoal_api_types::container::{
    Config, CreateRequest, DeviceMapping, DeviceRequest, HostConfig, LogConfig, Resources,
};
use shoal_node_core_host::names::short_id;
use shoal_node_core_pod::{Member, PidMode, RunAs, Sandbox};
use std::collections::BTreeMap;
use std::path::Path;

/// The facts outside the request.
pub struct Context<'a> {
    pub sandbox: &'a Sandbox,
    pub pod: &'a PodSandboxConfig,
    pub runtime: &'a str,
    pub image_name: &'a str,
    pub image_user: &'a str,
    /// The contents of [`crate::seccomp_file`].
    pub seccomp_profile: &'a str,
    pub cgroup_v2: bool,
    pub apparmor: bool,
}

#[derive(Debug)]
pub struct Plan {
    pub name: String,
    pub request: CreateRequest,
    pub member: Member,
    pub run_as: RunAs,
    /// Requested, but unknown.
    pub skipped_capabilities: Vec<String>,
}

pub fn plan(config: &ContainerConfig, context: &Context<'_>) -> Result<Plan> {
    if config.metadata.is_none() {
        return refuse("the container's config has no metadata");
    }
    let sandbox = context.sandbox;
    let linux = config.linux.clone().unwrap_or_default();
    let (security, limits) = (
        linux.security_context.unwrap_or_default(),
        linux.resources.unwrap_or_default(),
    );
    let namespaces = security.namespace_options.clone().unwrap_or_default();
    if namespaces.userns_options.is_some()
        && sandbox::user_namespace(&namespaces)? != (sandbox.uids.clone(), sandbox.gids.clone())
    {
        return refuse("the container's user namespace differs from its sandbox's");
    }
    let (pid_mode, shares_pid) = pid_mode(&namespaces, sandbox)?;
    let (resources, extra) = resources::to_engine(&limits, context.cgroup_v2)?;
    let (mounts, mapped_mounts) = mounts::plan(&config.mounts, sandbox)?;
    let run_as = security::run_as(&security, context.image_user)?;
    let host_config = HostConfig {
        network_mode: if sandbox.host_network {
            "host".into()
        } else {
            format!("pod:{}", sandbox.id)
        },
        ipc_mode: if sandbox.host_ipc { "host" } else { "shareable" }.into(),
        pid_mode,
        // These three keep the daemon's defaults from applying.
        userns_mode: "host".into(),
        init: Some(false),
        log_config: LogConfig {
            kind: "local".into(),
            ..LogConfig::default()
        },
        runtime: context.runtime.into(),
        oom_score_adj: limits.oom_score_adj,
        resources: Resources {
            cgroup_parent: sandbox.cgroup_parent.clone(),
            ..with_devices(resources, config)
        },
        mounts: mounts.into(),
        ..security::host_config(&security, context)?
    };
    let directory = &context.pod.log_directory;
    let has_log = !directory.is_empty() && !config.log_path.is_empty();
    let mut skipped_capabilities = security.capabilities.unwrap_or_default().add_capabilities;
    skipped_capabilities.retain(|name| !security::is_capability(name));
    Ok(Plan {
        skipped_capabilities,
        name: name(config, context),
        request: CreateRequest {
            config: process(config, context, &run_as)?,
            host_config,
            ..CreateRequest::default()
        },
        member: Member {
            sandbox: sandbox.clone(),
            shares_pid,
            log: has_log.then(|| {
                Path::new("/")
                    .join(directory)
                    .join(config.log_path.trim_start_matches('/'))
            }),
            limits: extra,
            mapped_mounts,
            relabelled_mounts: config
                .mounts
                .iter()
                .filter(|mount| mount.selinux_relabel)
                .map(mounts::target)
                .collect(),
            ..Member::default()
        },
        run_as,
    })
}

fn process(config: &ContainerConfig, context: &Context<'_>, run_as: &RunAs) -> Result<Config> {
    // An empty list would reset the image's entrypoint.
    let unless_empty = |words: &[String]| Slice((!words.is_empty()).then(|| words.to_vec()));
    Ok(Config {
        hostname: context.sandbox.hostname.clone(),
        user: run_as.user.clone(),
        tty: config.tty,
        open_stdin: config.stdin,
        stdin_once: config.stdin_once,
        env: config.envs.iter().map(variable).collect::<Result<_>>()?,
        entrypoint: unless_empty(&config.command),
        cmd: unless_empty(&config.args),
        image: context.image_name.into(),
        working_dir: config.working_dir.clone(),
        labels: labels(config, context).into(),
        stop_signal: signals::to_linux(config.stop_signal)?
            .map(|number| number.to_string())
            .unwrap_or_default(),
        // For a shutdown of the host, in which kubelet may have no part.
        stop_timeout: config
            .annotations
            .get("io.kubernetes.pod.terminationGracePeriod")
            .and_then(|seconds| seconds.parse().ok()),
        ..Config::default()
    })
}

/// The error omits the value, which may be a secret.
fn variable(KeyValue { key, value }: &KeyValue) -> Result<String> {
    let Ok(value) = std::str::from_utf8(value) else {
        return refuse(format!("environment variable {key:?} is not valid UTF-8"));
    };
    if key.is_empty() || key.contains(['=', '\0']) || value.contains('\0') {
        return refuse(format!(
            "environment variable {key:?} has an invalid name or contains a NUL byte"
        ));
    }
    Ok(format!("{key}={value}"))
}

/// Docker's mode, and whether the pod's namespace replaces it.
fn pid_mode(options: &NamespaceOption, sandbox: &Sandbox) -> Result<(String, bool)> {
    Ok(match (known(options.pid, "namespace mode")?, sandbox.pid) {
        (NamespaceMode::Target, _) => (format!("container:{}", options.target_id), false),
        (NamespaceMode::Container, _) | (_, PidMode::Container) => (String::new(), false),
        (_, PidMode::Host) => ("host".into(), false),
        (_, PidMode::Pod) => (String::new(), true),
    })
}

fn with_devices(mut resources: Resources, config: &ContainerConfig) -> Resources {
    for device in &config.devices {
        resources.devices.push(DeviceMapping {
            path_on_host: device.host_path.clone(),
            path_in_container: device.container_path.clone(),
            cgroup_permissions: device.permissions.clone(),
        });
    }
    // Older device plugins name their devices in annotations.
    let annotated = config
        .annotations
        .iter()
        .filter(|(key, _)| key.starts_with("cdi.k8s.io/"));
    let mut names: Vec<String> = annotated
        .flat_map(|(_, list)| list.split(','))
        .map(String::from)
        .collect();
    names.extend(config.cdi_devices.iter().map(|device| device.name.clone()));
    names.sort();
    names.dedup();
    if !names.is_empty() {
        resources.device_requests.push(DeviceRequest {
            driver: "cdi".into(),
            device_ids: names.into(),
            ..DeviceRequest::default()
        });
    }
    resources
}

/// The name in `docker ps`. Its uniqueness refuses a repeated request.
fn name(config: &ContainerConfig, context: &Context<'_>) -> String {
    let (own, pod) = (
        config.metadata.clone().unwrap_or_default(),
        context.pod.metadata.clone().unwrap_or_default(),
    );
    let name = format!(
        "k8s_{}_{}_{}_{}_{}",
        own.name,
        pod.name,
        pod.namespace,
        short_id(&context.sandbox.id),
        own.attempt
    );
    name.replace(|c: char| !c.is_ascii_alphanumeric() && !"_.".contains(c), "-")
}

/// The labels on Docker's side, where filters must work for clients other than kubelet too.
fn labels(config: &ContainerConfig, context: &Context<'_>) -> BTreeMap<String, String> {
    let pod = context.pod.metadata.clone().unwrap_or_default();
    let mut labels = config.labels.clone();
    for (key, value) in [
        ("pod.name", pod.name),
        ("pod.namespace", pod.namespace),
        ("pod.uid", pod.uid),
        ("container.name", config.metadata.clone().unwrap_or_default().name),
        ("sandbox.id", context.sandbox.id.clone()),
    ] {
        labels.entry(format!("io.kubernetes.{key}")).or_insert(value);
    }
    labels
}
