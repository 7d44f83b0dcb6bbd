//! Recognizes a reinstalled host, and decides what becomes of its former node.

use super::report::Report;
use super::survey::{Server, Survey, addresses_of};
use crate::destination::{Destination, SSH_LABEL};
use shoal_api_types::labels::{Affinity, PROMOTE, ServiceOptions};
use shoal_api_types::swarm::{CopyState, Node, NodeSpec, Service, Task, VolumeRecord};

/// The label in which a former node keeps its role after its demotion, so that an interrupted command can continue.
const ROLE_LABEL: &str = "shoal-replaced";
/// The availability of a successor until it has its labels, on which constraints depend.
pub const PAUSED: &str = "pause";
pub(super) const RENAME: &str = "run `hostnamectl set-hostname NAME` there, and restart shoald if it runs";

/// Whether the host name, the ssh destination and the address are the same.
fn similarities(server: &Server, node: &Node) -> [bool; 3] {
    let facts = &server.facts;
    let destinations = Destination::of(node).zip(server.name.parse::<Destination>().ok());
    let is_own = |ip| facts.dialed.contains(&ip) || facts.addresses.iter().any(|own| own.net.addr() == ip);
    [
        node.description.hostname == facts.hostname,
        destinations.is_some_and(|(recorded, named)| recorded.is_same_host(&named)),
        addresses_of(node).any(is_own),
    ]
}

/// One similarity is not enough: images have default host names, and providers reuse addresses.
pub(super) fn is_same_host(server: &Server, node: &Node) -> bool {
    match similarities(server, node) {
        [name, true, address] => name || address,
        // A member may share its host with a rootless node.
        [true, false, true] => server.is_new() || node.spec.annotations.labels.contains_key(ROLE_LABEL),
        _ => false,
    }
}

/// The former nodes of a named host, the newest first.
pub fn predecessors<'a>(survey: &'a Survey, server: &Server) -> Vec<&'a Node> {
    let is_former =
        |node: &&Node| !server.is_implied && node.status.state != "ready" && is_same_host(server, node);
    let mut found: Vec<&Node> = survey.unnamed().filter(is_former).collect();
    found.sort_by_key(|node| std::cmp::Reverse(node.meta.created_at));
    found
}

/// The record of a join that failed. It has no data and no settings, and the leader may remove it at any time.
pub fn never_joined(node: &Node) -> bool {
    // Only a session reports the roots that a node trusts.
    node.description.tls_info.trust_root.is_empty() && !node.spec.annotations.labels.contains_key(SSH_LABEL)
}

/// The former node whose role and settings a host inherits.
pub fn predecessor<'a>(survey: &'a Survey, server: &Server) -> Option<&'a Node> {
    predecessors(survey, server)
        .into_iter()
        .find(|node| !never_joined(node))
}

pub fn is_replaced(survey: &Survey, node: &Node) -> bool {
    let mut all = survey
        .servers
        .iter()
        .flat_map(|server| predecessors(survey, server));
    node.status.state != "ready" && all.any(|former| former.id == node.id)
}

pub(super) fn former_role(spec: &NodeSpec) -> &str {
    spec.annotations.labels.get(ROLE_LABEL).unwrap_or(&spec.role)
}

/// Reports the nodes that resemble a new host, but that it does not replace.
pub(super) fn check(survey: &Survey, server: &Server, report: &mut Report) {
    for node in survey.unnamed().filter(|node| !is_replaced(survey, node)) {
        let (id, name) = (&node.id, &node.description.hostname);
        let [has_name, has_destination, has_address] = similarities(server, node);
        if node.status.state == "ready" {
            if has_destination && is_same_host(server, node) {
                report.error(
                    server,
                    format!("its former node {name} still counts as ready"),
                    "repeat the command once `shoal node ls` shows that node as Down",
                );
            } else if has_name {
                report.error(
                    server,
                    format!("the cluster already has a node with the host name {name}"),
                    RENAME,
                );
            }
        } else if has_name || has_destination || has_address {
            let step = match has_destination {
                true => {
                    format!("run `hostnamectl set-hostname {name} && systemctl try-restart shoald` there")
                }
                false => format!(
                    "run `shoal node update --label-add {SSH_LABEL}={} {id}`",
                    server.name
                ),
            };
            report.warn(
                server,
                format!("it resembles the node {name}, which is down, but it may be another machine"),
                format!("to replace that node, {step}, and repeat this command"),
            );
        }
    }
}

/// Demotes a former node. Its successor must not join before: as a fourth manager it would raise the quorum to three.
pub fn retire(spec: &mut NodeSpec) {
    let role = former_role(spec).to_owned();
    spec.annotations.labels.insert(ROLE_LABEL, role);
    spec.role = "worker".into();
}

/// Gives a successor the former node's settings. Values that it has already stay.
pub fn inherit(spec: &mut NodeSpec, former: &NodeSpec, loss: &Loss) {
    let labels = &mut spec.annotations.labels;
    let has_just_joined = !labels.contains_key(SSH_LABEL) && spec.availability == PAUSED;
    if has_just_joined && !loss.pauses_successor {
        spec.availability.clone_from(&former.availability);
    }
    for (key, value) in former.annotations.labels.iter() {
        let is_from_demotion = key == ROLE_LABEL || (key == PROMOTE && former_role(former) == "manager");
        if !is_from_demotion && !labels.contains_key(key) {
            labels.insert(key, value.clone());
        }
    }
}

/// The cluster's data and its users.
#[derive(Debug, Default)]
pub struct Inventory {
    pub records: Vec<VolumeRecord>,
    pub services: Vec<Service>,
    /// Those of the global services.
    pub tasks: Vec<Task>,
    /// The replicas that wait for the former node, as `SERVICE.SLOT`.
    pub bound: Vec<String>,
}

/// The consequences of a reinstallation for data.
#[derive(Debug, Default)]
pub struct Loss {
    pub warnings: Vec<String>,
    /// The removal of the former node would let a replica start with an empty volume.
    pub keeps_node: bool,
    /// A global service would replace its only copy by an empty volume.
    pub pauses_successor: bool,
}

/// `successor` names the new node in commands.
pub fn loss(former: &Node, successor: &str, inventory: &Inventory) -> Loss {
    let mut loss = Loss::default();
    let service_of = |replica: &str| {
        let name = replica.rsplit_once('.')?.0;
        inventory
            .services
            .iter()
            .map(|service| &service.spec)
            .find(|spec| spec.name == name)
    };
    for record in inventory
        .records
        .iter()
        .filter(|record| record.node_id == former.id)
    {
        let (volume, user) = (&record.name, &record.last_user);
        let user = if user.is_empty() { volume } else { user };
        let restore = match volume.starts_with('/') {
            true => format!("shoal volume use {successor}/{volume}"),
            false => format!("shoal volume restore --use -i FILE {successor}/{volume}"),
        };
        let first = if volume.starts_with('/') {
            "copy its files back and "
        } else {
            ""
        };
        match record.state {
            CopyState::Current => loss.warnings.push(format!(
                "its former node had the volume {volume}, whose record is kept\n    fix: if `shoal data ls {user}` lists a copy, run `shoal data restore {user}`; or {first}run `{restore}`; or give the data up with `shoal volume release {}/{volume}`",
                former.id
            )),
            CopyState::Found => loss.warnings.push(format!("its former node had the volume {volume}, which no service has used")),
            _ => {}
        }
    }
    let is_strict = |replica: &str| {
        service_of(replica).is_some_and(|spec| ServiceOptions::of(&spec.labels).affinity == Affinity::Strict)
    };
    let sticky: Vec<&str> = inventory
        .bound
        .iter()
        .map(String::as_str)
        .filter(|replica| !is_strict(replica))
        .collect();
    if !sticky.is_empty() {
        loss.keeps_node = true;
        loss.warnings.push(format!(
            "its former node {} stays listed as Down, because {} would otherwise start with empty volumes\n    fix: restore or release them, and repeat this command",
            former.id,
            sticky.join(", ")
        ));
    }
    for service in &inventory.services {
        let name = &service.spec.name;
        if has_lost_only_copy(service, former, &inventory.tasks) {
            loss.pauses_successor = true;
            loss.warnings.push(format!(
                "it joins paused, because the global service {name} runs nowhere else and would start with empty volumes\n    fix: restore them with `shoal volume restore -i FILE {successor}/VOLUME`, and run `shoal node update --availability active {successor}`"
            ));
        }
        let constraints = service
            .spec
            .task_template
            .placement
            .iter()
            .flat_map(|placement| &placement.constraints);
        for constraint in constraints.filter(|constraint| constraint.contains(&former.id)) {
            loss.warnings.push(format!(
                "a constraint of the service {name} names its former node\n    fix: run `shoal service update --constraint-rm '{constraint}' --constraint-add '{}' {name}`",
                constraint.replace(&former.id, successor)
            ));
        }
    }
    loss
}

/// Global services have no records of their volumes.
fn has_lost_only_copy(service: &Service, former: &Node, tasks: &[Task]) -> bool {
    let spec = &service.spec;
    let runs_elsewhere = |task: &Task| task.service_id == service.id && task.node_id != former.id;
    spec.mode.global.is_some()
        && ServiceOptions::of(&spec.labels).affinity != Affinity::None
        && spec
            .task_template
            .mounts()
            .any(|mount| mount.kind.as_str() == "volume" && !mount.read_only)
        && !tasks.iter().any(runs_elsewhere)
}
