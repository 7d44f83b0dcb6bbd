//! A task as the request that creates its container.

use super::template::Context;
use super::{addresses, container_spec, generic, host_config::host_config, run_options, shared_network};
use crate::ports;
use shoal_api_types::container::{Config, CreateRequest, HostConfig, PortBinding};
use shoal_api_types::labels::{EXPOSE, OWN_NAME, PRIVATE_PORTS, STACK_NAMES, ServiceOptions};
use shoal_api_types::limits::EXPOSED_PORTS;
use shoal_api_types::network::{EndpointIpamConfig, EndpointSettings};
use shoal_api_types::{Dict, Empty, Slice};
use shoal_raft_objects::network::PREDEFINED;
use shoal_raft_objects::{Annotations, Attachment, ServiceSpec, Task};
use std::collections::BTreeMap;
use std::net::Ipv6Addr;

pub const TASK_ID: &str = "com.docker.swarm.task.id";
/// Networks that this host has made for the container's task and others: they go with the last of them.
pub const OWN_NETWORKS: &str = shoal_api_types::labels::NODE_NETWORKS;

/// Docker's default grace of a service's task.
const GRACE_SECONDS: i64 = 10;

/// The networks that a task's container is attached to.
#[derive(Default)]
pub struct TaskNetworks {
    /// The cluster's, by name, with the IPv6 address where the network has IPv6.
    pub cluster: Vec<(String, Attachment, Option<Ipv6Addr>)>,
    /// Networks that this host has made for itself, with the task's other names there.
    pub own: Vec<(String, Vec<String>)>,
    /// The bridge with the default route, where the task has one.
    pub gateway: Option<&'static str>,
    /// The id of the container whose network namespace the task joins.
    pub shared: Option<String>,
}

/// The request for `task` on the node called `hostname`. An error names the member that is wrong.
pub fn request(task: &Task, networks: &TaskNetworks, hostname: &str) -> Result<CreateRequest, String> {
    // Earlier builds stored services with unknown names in templates. Their tasks must still start.
    let mut request = without_networks(task, &Context::of(task, hostname)?.lenient())?;
    request.host_config.network_mode = network_mode(task, networks)?;
    for (name, endpoint) in endpoints(task, networks) {
        request
            .networking_config
            .endpoints_config
            .insert(name, Some(endpoint));
    }
    Ok(request)
}

/// Makes the request for an example task of the service, and returns only its error.
pub fn check(service: &ServiceSpec) -> Result<(), String> {
    example_request(service).map(drop)
}

/// The request for a task of the service, without its endpoints.
pub fn example_request(service: &ServiceSpec) -> Result<CreateRequest, String> {
    let id = "0".repeat(25);
    let task = Task {
        id: id.as_str().into(),
        service_id: id.as_str().into(),
        node_id: id.as_str().into(),
        slot: 1,
        service: Annotations {
            name: service.name.clone(),
            labels: service.labels.clone(),
        },
        spec: service.task_template.clone().into(),
        ports: service.endpoint_spec.clone().unwrap_or_default().ports,
        ..Task::default()
    };
    let mut request = without_networks(&task, &Context::of(&task, &id)?)?;
    request.host_config.network_mode = network_mode(&task, &TaskNetworks::default()).unwrap_or_default();
    Ok(request)
}

/// The options that a task has on any node, with templates unexpanded. Invalid ones are left to [`request`] to report.
pub(crate) fn requested_host_config(task: &Task) -> HostConfig {
    let spec = task.spec.container_spec.clone().unwrap_or_default();
    let mut request = CreateRequest {
        host_config: host_config(&task.spec, spec).unwrap_or_default(),
        ..CreateRequest::default()
    };
    let _ = run_options::apply(task, &mut request);
    HostConfig {
        network_mode: network_mode(task, &TaskNetworks::default()).unwrap_or_default(),
        ..request.host_config
    }
}

pub fn grace_seconds(task: &Task) -> i64 {
    let nanos = task
        .spec
        .container_spec
        .as_ref()
        .and_then(|c| c.stop_grace_period);
    // Rounded up: half a second of grace must not become none.
    nanos.map_or(GRACE_SECONDS, |n| {
        n.max(0).saturating_add(999_999_999) / 1_000_000_000
    })
}

/// What a task's image is called here. Clients take a short id for a name and add their default tag; without it both are
/// found, the name first.
pub fn image_name(image: &str) -> &str {
    let digits = |text: &&str| {
        (12..=64).contains(&text.len()) && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
    };
    image.strip_suffix(":latest").filter(digits).unwrap_or(image)
}

/// Nil if empty: the engine then takes the image's value or its own default.
pub(super) fn or_nil<T>(list: Vec<T>) -> Slice<T> {
    Slice((!list.is_empty()).then_some(list))
}

fn without_networks(task: &Task, context: &Context) -> Result<CreateRequest, String> {
    let mut spec = container_spec(task)?.clone();
    context.expand_container(&mut spec)?;
    spec.env.extend(generic::environment(&task.generic));
    let mut request = CreateRequest {
        host_config: host_config(&task.spec, spec.clone())?,
        config: Config {
            image: image_name(&spec.image).to_owned(),
            entrypoint: or_nil(spec.command),
            cmd: or_nil(spec.args),
            env: spec.env.into(),
            hostname: spec.hostname,
            working_dir: spec.dir,
            user: spec.user,
            tty: spec.tty,
            open_stdin: spec.open_stdin,
            healthcheck: spec.healthcheck,
            stop_signal: spec.stop_signal,
            stop_timeout: Some(grace_seconds(task)),
            labels: labels(task, spec.labels),
            ..Config::default()
        },
        ..CreateRequest::default()
    };
    // An earlier build may have stored any value under the label.
    for key in exposed_ports(&task.service.labels).unwrap_or_default() {
        request.config.exposed_ports.insert(&key, Empty);
    }
    publish(task, &mut request);
    run_options::apply(task, &mut request)?;
    crate::selinux::relabelled_binds(&request.config)?;
    Ok(request)
}

fn labels(task: &Task, own: BTreeMap<String, String>) -> Dict<String> {
    let mut labels = Dict::from(own);
    labels.insert("com.docker.swarm.task", String::new());
    labels.insert(TASK_ID, task.id.to_string());
    labels.insert("com.docker.swarm.task.name", task.name());
    labels.insert("com.docker.swarm.service.id", task.service_id.to_string());
    labels.insert(shared_network::SERVICE_NAME, task.service.name.clone());
    labels.insert("com.docker.swarm.node.id", task.node_id.to_string());
    if ServiceOptions::of(&task.service.labels).compose {
        labels.insert(OWN_NAME, task.service.name.clone());
    }
    if let Some(names) = task.service.labels.get(STACK_NAMES) {
        labels.insert(STACK_NAMES, names.clone());
    }
    if let Some(ports) = task.service.labels.get(PRIVATE_PORTS)
        && task.ports.iter().any(|port| port.publish_mode == "host")
    {
        labels.insert(PRIVATE_PORTS, ports.clone());
    }
    if !task.node_networks.is_empty() {
        let names: Vec<&str> = task.node_networks.iter().map(|n| n.name.as_str()).collect();
        labels.insert(OWN_NETWORKS, names.join(","));
    }
    labels
}

/// The keys of `ExposedPorts` that a service with these labels asks for.
pub fn exposed_ports(labels: &BTreeMap<String, String>) -> Result<Vec<String>, String> {
    let wrong = |why: String| format!("invalid label {EXPOSE}: {why}");
    let mut keys = Vec::new();
    for item in labels.get(EXPOSE).into_iter().flat_map(|text| text.split(',')) {
        let (range, protocol) = ports::parse_exposed(item.trim()).map_err(wrong)?;
        EXPOSED_PORTS
            .check(keys.len() + range.len())
            .map_err(|why| wrong(why.to_string()))?;
        keys.extend(range.map(|port| format!("{port}/{protocol}")));
    }
    Ok(keys)
}

/// Binds the ports in host mode. The others reach the task over the ingress network.
fn publish(task: &Task, request: &mut CreateRequest) {
    let bindings = request.host_config.port_bindings.to_mut();
    for port in task.ports.iter().filter(|port| port.publish_mode == "host") {
        let key = match port.protocol.as_str() {
            "" => format!("{}/tcp", port.target_port),
            protocol => format!("{}/{protocol}", port.target_port),
        };
        let host_port = match port.published_port {
            0 => String::new(),
            number => number.to_string(),
        };
        request.config.exposed_ports.insert(&key, Empty);
        bindings.entry(key).or_default().push(PortBinding {
            host_ip: String::new(),
            host_port,
        });
    }
}

fn network_mode(task: &Task, networks: &TaskNetworks) -> Result<String, String> {
    // Any other network could bypass the owner's VPN.
    if shared_network::owner(&task.spec).is_some() {
        let id = networks
            .shared
            .as_ref()
            .ok_or_else(|| shared_network::lost(task))?;
        return Ok(format!("container:{id}"));
    }
    let asked = &task.spec.networks;
    let predefined = asked
        .iter()
        .find(|network| PREDEFINED.contains(&network.target.as_str()));
    if let Some(network) = predefined.filter(|_| asked.len() > 1) {
        return Err(format!(
            "network {} cannot be combined with other networks",
            network.target
        ));
    }
    let cluster = networks.cluster.first().map(|(name, ..)| name);
    let own = networks.own.first().map(|(name, _)| name);
    let first = cluster.or(own).or(asked.first().map(|network| &network.target));
    Ok(first.map_or("bridge", String::as_str).to_owned())
}

fn endpoints<'a>(
    task: &'a Task,
    networks: &'a TaskNetworks,
) -> impl Iterator<Item = (&'a str, EndpointSettings)> {
    let named = |aliases: &[String]| EndpointSettings {
        aliases: aliases.to_vec().into(),
        ..EndpointSettings::default()
    };
    let cluster = networks.cluster.iter().map(move |(name, attachment, ipv6)| {
        let endpoint = EndpointSettings {
            ipam_config: Some(EndpointIpamConfig {
                ipv4_address: attachment.address.to_string(),
                ipv6_address: ipv6.map(|address| address.to_string()).unwrap_or_default(),
                ..EndpointIpamConfig::default()
            }),
            mac_address: attachment.mac.map(|byte| format!("{byte:02x}")).join(":"),
            ..named(&attachment.aliases)
        };
        (name.as_str(), endpoint)
    });
    let own = networks.own.iter().map(move |(name, aliases)| {
        let fixed = addresses::fixed_on(&task.spec, name);
        let endpoint = EndpointSettings {
            ipam_config: fixed.all().next().map(|_| EndpointIpamConfig {
                ipv4_address: fixed.v4.map(|address| address.to_string()).unwrap_or_default(),
                ipv6_address: fixed.v6.map(|address| address.to_string()).unwrap_or_default(),
                ..EndpointIpamConfig::default()
            }),
            ..named(aliases)
        };
        (name.as_str(), endpoint)
    });
    let gateway = networks.gateway.map(|name| (name, EndpointSettings::default()));
    cluster.chain(own).chain(gateway)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_member_gets_its_owners_network_or_none() {
        let spec = json!({"ContainerSpec": {"Image": "x", "Labels": {"shoal.network-of": "vpn"}}});
        let task = Task {
            spec: serde_json::from_value(spec).unwrap(),
            ..Task::default()
        };
        let mut networks = TaskNetworks::default();
        assert!(request(&task, &networks, "box").is_err());
        networks.shared = Some("abc".into());
        let request = request(&task, &networks, "box").unwrap();
        assert_eq!(request.host_config.network_mode, "container:abc");
        let owner = |stack: &[(&str, &str)]| {
            let labels = [(shared_network::SERVICE_NAME, "vpn")]
                .into_iter()
                .chain(stack.iter().copied());
            labels
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect()
        };
        assert!(shared_network::may_join(&task, &owner(&[])));
        assert!(!shared_network::may_join(
            &task,
            &owner(&[("com.docker.stack.namespace", "other")])
        ));
    }

    #[test]
    fn a_task_becomes_dockers_container() {
        let spec = json!({
            "ContainerSpec": {
                "Image": "busybox", "Command": ["sh"], "Args": ["-c", "x"], "Env": ["SLOT={{.Task.Slot}}"], "Hosts": ["1.2.3.4 a b"],
                "Hostname": "h{{.Task.Slot}}", "StopGracePeriod": 1_500_000_000i64, "ReadOnly": true,
                "Mounts": [{"Type": "volume", "Source": "v{{.Task.Slot}}", "Target": "/{{.Node.Hostname}}"}], "Privileges": {"NoNewPrivileges": true},
            },
            "Resources": {"Limits": {"NanoCPUs": 500_000_000, "MemoryBytes": 64_000_000, "Pids": 9}, "SwapBytes": 5, "MemorySwappiness": 0},
        });
        let task = Task {
            id: "tid".into(),
            slot: 2,
            service: Annotations {
                name: "web".into(),
                ..Default::default()
            },
            spec: serde_json::from_value(spec).unwrap(),
            ports: vec![shoal_raft_objects::PortConfig {
                target_port: 80,
                published_port: 8080,
                publish_mode: "host".into(),
                ..Default::default()
            }],
            ..Task::default()
        };
        let r = serde_json::to_value(request(&task, &TaskNetworks::default(), "box").unwrap()).unwrap();
        assert_eq!(r["Entrypoint"], json!(["sh"]));
        assert_eq!(r["Cmd"], json!(["-c", "x"]));
        assert_eq!(r["Env"], json!(["SLOT=2"]));
        assert_eq!(r["Hostname"], "h2");
        assert_eq!(r["StopTimeout"], 2);
        assert_eq!(r["Labels"]["com.docker.swarm.task.name"], "web.2.tid");
        let host = &r["HostConfig"];
        assert_eq!(host["ExtraHosts"], json!(["a:1.2.3.4", "b:1.2.3.4"]));
        assert_eq!(host["PortBindings"]["80/tcp"][0]["HostPort"], "8080");
        assert_eq!(host["Memory"], 64_000_000);
        assert_eq!(host["MemorySwap"], 64_000_005);
        assert_eq!(host["MemorySwappiness"], 0);
        assert_eq!(host["Mounts"][0]["Target"], "/box");
        assert_eq!(host["PidsLimit"], 9);
        assert_eq!(host["ReadonlyRootfs"], true);
        assert_eq!(host["Mounts"][0]["Source"], "v2");
        assert_eq!(host["SecurityOpt"], json!(["no-new-privileges=true"]));
    }
}
