//! Whether a stack's overlay networks have enough addresses, and the fixed ones that it asks for.

use crate::{Action, Cluster, Finding, Findings, Network, Plan, Stack};
use shoal_api_types::labels::IPAM_CAPACITY;
use shoal_api_types::network::IpamConfig;
use shoal_api_types::swarm::{ModeKind, ServiceSpec, Task};
use shoal_node_core_cluster::allocator::{self, fixed};
use shoal_node_core_host::task::addresses;
use shoal_raft_objects::Subnet;
use shoal_raft_objects::network::OVERLAY;
use std::net::IpAddr;

/// Tells the daemon how many addresses each network without an IPv4 subnet needs.
pub(crate) fn size(stack: &mut Stack, nodes: usize) {
    for Network { request, .. } in stack.networks.iter_mut().filter(|network| !network.external) {
        let mut pools = request.ipam.iter().flat_map(|ipam| ipam.config.iter());
        if request.driver != OVERLAY || pools.any(|pool| pool.subnet.contains('.')) {
            continue;
        }
        let specs = stack.services.iter().map(|service| &service.spec);
        let needed = demand(specs.filter(|spec| is_on(spec, &[&request.name])), nodes);
        if needed > allocator::networks::SMALLEST_CAPACITY {
            let ipam = request.ipam.get_or_insert_default();
            ipam.options.insert(IPAM_CAPACITY, needed.to_string());
        }
    }
}

pub(crate) fn check(stack: &Stack, plan: &Plan<'_>, cluster: &Cluster, tasks: &[Task]) -> Findings {
    let mut findings = Findings::default();
    for network in &stack.networks {
        let (request, found) = (&network.request, cluster.network(&network.request.name));
        let (driver, pools) = match found {
            Some(found) => (&found.driver, found.ipam.config.to_vec()),
            None if network.external => continue,
            None => (
                &request.driver,
                request.ipam.clone().unwrap_or_default().config.to_vec(),
            ),
        };
        if driver == OVERLAY {
            let overlay = Overlay {
                network,
                names: [&request.name, found.map_or(&request.name, |found| &found.id)],
                subnets: pools.into_iter().map(subnet).collect(),
            };
            overlay.check_room(plan, cluster, &mut findings);
            overlay.check_fixed(plan, cluster, tasks, &mut findings);
        }
    }
    findings
}

struct Overlay<'a> {
    network: &'a Network,
    /// Its name, and its id once it exists.
    names: [&'a String; 2],
    subnets: Vec<Subnet>,
}

impl Overlay<'_> {
    fn check_room(&self, plan: &Plan<'_>, cluster: &Cluster, findings: &mut Findings) {
        let Some(subnet) = self.subnets.iter().find(|it| it.subnet.contains('.')) else {
            return;
        };
        let count = |specs: &[&ServiceSpec]| {
            let specs = specs.iter().copied().filter(|spec| is_on(spec, &self.names));
            let fixed = specs
                .clone()
                .filter_map(|spec| addresses::fixed_on(&spec.task_template, self.names[0]).v4);
            let room = allocator::capacity(subnet, fixed);
            (demand(specs, cluster.nodes.len()), room)
        };
        let before: Vec<_> = cluster.services.iter().map(|service| &service.spec).collect();
        let mut after: Vec<_> = remaining(plan, cluster).collect();
        after.retain(|spec| plan.steps.iter().all(|step| step.spec.name != spec.name));
        after.extend(plan.steps.iter().map(|step| &step.spec));
        let (needed, Some(room)) = count(&after) else {
            return;
        };
        let range = match subnet.ip_range.is_empty() {
            true => &subnet.subnet,
            false => &subnet.ip_range,
        };
        let sum = format!(
            "{range} has {room} addresses, and its services need {needed} (one for each service and each task)"
        );
        if needed > room && needed > count(&before).0 {
            let remedy = match self.names[0] == self.names[1] {
                true => "give a larger subnet or ip_range, or none",
                false => "a network cannot grow, so give it a new name, which restarts its tasks",
            };
            let message = format!("{sum}: {remedy}. endpoint_mode: dnsrr saves a service's own address");
            findings
                .refusals
                .insert(Finding::new(&self.network.path, message));
        } else if needed >= room {
            let message = format!("{sum}: none is left for a start-first update or a further replica");
            findings.notes.insert(Finding::new(&self.network.path, message));
        }
    }

    /// Follows the order of the writes, as the daemon's check does.
    fn check_fixed(&self, plan: &Plan<'_>, cluster: &Cluster, tasks: &[Task], findings: &mut Findings) {
        let name = self.names[0];
        let fixed_of = |spec: &ServiceSpec| addresses::fixed_on(&spec.task_template, name).all();
        let parse = |text: &str| text.split('/').next()?.parse::<IpAddr>().ok();
        // Each address, the service that may replace this use of it, and its user.
        let mut used: Vec<(IpAddr, &str, String)> = Vec::new();
        for service in cluster
            .services
            .iter()
            .filter(|service| !is_pruned(plan, &service.spec))
        {
            let owner = service.spec.name.as_str();
            let vips = service
                .endpoint
                .virtual_ips
                .iter()
                .filter(|vip| vip.network_id == *self.names[1]);
            let vips = vips.filter_map(|vip| parse(&vip.addr));
            used.extend(vips.map(|address| (address, "", format!("the virtual IP of the service {owner}"))));
            let running = tasks
                .iter()
                .filter(|task| task.service_id == service.id && task.desired_state != "shutdown");
            let on = running.flat_map(|task| task.networks_attachments.iter());
            let on = on.filter(|on| on.network.id == *self.names[1]);
            let given = on
                .flat_map(|on| on.addresses.iter())
                .filter_map(|text| parse(text));
            let own = fixed_of(&service.spec).chain(given);
            used.extend(own.map(|address| (address, owner, format!("the service {owner}"))));
        }
        for step in &plan.steps {
            let owner = step.spec.name.as_str();
            if step.action != Action::Keep {
                // Its fixed addresses are released. Any other stays with its task.
                let old: Vec<_> = step.deployed.iter().flat_map(|old| fixed_of(&old.spec)).collect();
                used.retain(|(address, by, _)| *by != owner || !old.contains(address));
            }
            for address in fixed_of(&step.spec) {
                let user = used
                    .iter()
                    .find(|(other, by, _)| *other == address && *by != owner);
                let taken = user.map(|(.., user)| format!("{user} has it: choose another, or free it first"));
                if let Some(why) = fixed::obstacle(&self.subnets, address).or(taken) {
                    findings.refusals.insert(Finding::new(
                        format!("services.{}.networks", step.service.key),
                        format!("cannot have {address} on {name}: {why}"),
                    ));
                }
                used.push((address, owner, format!("the service {owner}")));
            }
        }
    }
}

fn remaining<'a>(plan: &'a Plan<'_>, cluster: &'a Cluster) -> impl Iterator<Item = &'a ServiceSpec> {
    let specs = cluster.services.iter().map(|service| &service.spec);
    specs.filter(|spec| !is_pruned(plan, spec))
}

fn is_pruned(plan: &Plan<'_>, spec: &ServiceSpec) -> bool {
    plan.pruned.iter().any(|pruned| pruned.spec.name == spec.name)
}

fn is_on(spec: &ServiceSpec, names: &[&String]) -> bool {
    spec.task_template
        .networks
        .iter()
        .any(|on| names.contains(&&on.target))
}

/// The virtual IPs and task addresses of these services on one network.
fn demand<'a>(specs: impl Iterator<Item = &'a ServiceSpec>, nodes: usize) -> u64 {
    let of_service = |spec: &ServiceSpec| {
        let tasks = match spec.mode.kind() {
            ModeKind::Replicated { replicas } => replicas,
            ModeKind::ReplicatedJob {
                max_concurrent,
                total,
            } => max_concurrent.min(total),
            ModeKind::Global | ModeKind::GlobalJob => nodes as u64,
        };
        let has_vip = spec.endpoint_spec.as_ref().is_none_or(|it| it.mode != "dnsrr");
        tasks.saturating_add(has_vip.into())
    };
    specs.map(of_service).fold(0, u64::saturating_add)
}

fn subnet(pool: IpamConfig) -> Subnet {
    Subnet {
        subnet: pool.subnet,
        gateway: pool.gateway,
        ip_range: pool.ip_range,
        reserved: pool.auxiliary_addresses.into_map().into_values().collect(),
        retired: false,
    }
}
