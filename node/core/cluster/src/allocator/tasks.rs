//! Places of tasks on networks, given before a task gets its node.

use super::addresses::Pools;
use super::services::{joins_ingress, named, networks, of_nodes};
use crate::draft::Draft;
use crate::orchestrator::is_dirty;
use crate::step::earliest;
use crate::task::{PENDING, is_wanted, version_of};
use shoal_raft_objects::{AttachedContainer, Attachment, Service, ServiceId, Task, TaskId, TaskState, Time};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a user's container waits for the nodes' first reports to a new leader, which may free its address.
const FIRST_REPORTS_TIMEOUT: Duration = Duration::from_secs(5);

/// A task of this service waits for its attachments on networks before it is scheduled.
pub(crate) fn needs_addresses(service: &Service) -> bool {
    joins_ingress(&service.spec) || named(&service.spec).next().is_some()
}

/// The task's service, in the version that the task runs. If a network of that version was removed, the present ones apply.
fn service_of(state: &State, task: &Task) -> Option<Arc<Service>> {
    let service = state.service(&task.service_id)?;
    let own = is_dirty(service, task, None).then(|| version_of(service, task));
    let own = own.filter(|own| networks(state, own).is_ok());
    Some(own.map_or_else(|| service.clone(), Arc::new))
}

/// Whether `new` got no addresses, and `old` has one on each of its networks.
pub(crate) fn needs_addresses_of(state: &State, new: &Task, old: &Task) -> bool {
    let service = service_of(state, new);
    let service = service.filter(|service| !new.status.err.is_empty() && service.endpoint.err.is_empty());
    let wanted = service.and_then(|service| networks(state, &service).ok());
    wanted.is_some_and(|wanted| {
        wanted
            .iter()
            .all(|(network, _)| old.networks.iter().any(|on| on.network == network.id))
    })
}

/// Gives attachments to every task that waits for them; the others learn why not. Tried again whenever something changes:
/// an address that is given up is found at once. Returns when to try again if nothing changes.
pub(crate) fn attach(
    draft: &mut Draft<'_>,
    waiting: &BTreeSet<TaskId>,
    pools: &mut Pools<'_>,
) -> Option<Time> {
    let new = draft
        .changed_tasks()
        .filter(|t| t.status.state == TaskState::New && !waiting.contains(&t.id));
    let ids: Vec<TaskId> = waiting.iter().chain(new.map(|t| &t.id)).cloned().collect();
    // Searching a full subnet is slow, and ends the same for every task of a version.
    let mut failed: BTreeMap<(ServiceId, u64), String> = BTreeMap::new();
    let mut wake_at = None;
    for id in ids {
        let Some(task) = draft.state().task(&id).cloned() else {
            continue;
        };
        if task.status.state != TaskState::New || !is_wanted(&task) {
            continue;
        }
        let version = (task.service_id.clone(), task.spec_version);
        let known = failed.get(&version);
        // The tasks of a removed service are about to be removed too.
        let removed = task.attached.is_none() && draft.state().service(&task.service_id).is_none();
        if removed || known == Some(&task.status.err) {
            continue;
        }
        let mut task = Task::clone(&task);
        let attached = task.attached.clone();
        let given = match &attached {
            Some(attached) => {
                attachment(draft.state(), pools, &task, attached).map(|attachment| vec![attachment])
            }
            None => match known {
                Some(error) => Err(error.clone()),
                None => attachments(draft.state(), pools, &task)
                    .inspect_err(|error| drop(failed.insert(version, error.clone()))),
            },
        };
        let until = task.meta.changed.after(FIRST_REPORTS_TIMEOUT);
        match given {
            // The container is there already; from now on it is found.
            Ok(attachments) if attached.is_some() => {
                task.networks = attachments;
                task.status.state = TaskState::Running;
                task.status.message = "attached".into();
                task.status.err.clear();
            }
            Ok(attachments) => {
                let service = service_of(draft.state(), &task);
                task.node_networks =
                    service.map_or_else(Vec::new, |service| of_nodes(draft.state(), &service));
                task.networks = attachments;
                task.status.state = TaskState::Pending;
                task.status.message = PENDING.into();
                task.status.err.clear();
            }
            // An error would fail the container's start.
            Err(_) if attached.is_some() && pools.awaits_first_reports() && until > draft.now => {
                wake_at = earliest(wake_at, Some(until));
                continue;
            }
            Err(error) if task.status.err == error => continue,
            Err(error) => task.status.err = error,
        }
        task.status.timestamp = draft.wall;
        draft.update_task(task);
    }
    wake_at
}

fn attachments(state: &State, pools: &mut Pools<'_>, task: &Task) -> Result<Vec<Attachment>, String> {
    let service = service_of(state, task).ok_or("the service was removed before its task had an address")?;
    // A service that did not get its own addresses cannot be reached as it should.
    if !service.endpoint.err.is_empty() {
        return Err(service.endpoint.err.clone());
    }
    let mut attachments: Vec<Attachment> = Vec::new();
    for (network, aliases) in networks(state, &service)? {
        match super::fixed::take(state, pools, task, &network) {
            Ok(attachment) => attachments.push(Attachment {
                aliases,
                ..attachment
            }),
            Err(error) => {
                attachments
                    .iter()
                    .for_each(|attachment| pools.give_back(attachment));
                return Err(error);
            }
        }
    }
    Ok(attachments)
}

/// For a user's own container.
fn attachment(
    state: &State,
    pools: &mut Pools<'_>,
    task: &Task,
    attached: &AttachedContainer,
) -> Result<Attachment, String> {
    let network = state
        .network(&attached.network)
        .ok_or_else(|| format!("network {} not found", attached.network))?;
    let asked = attached
        .address
        .map(Into::into)
        .into_iter()
        .chain(attached.address6.map(Into::into));
    asked
        .into_iter()
        .try_for_each(|address| pools.refuse_reserved(network, address))?;
    let attachment = match attached.address {
        Some(address) => pools.take_this(network, task.id.as_str(), address),
        None => pools.take(network, task.id.as_str()),
    }?;
    let attachment = match attached.address6 {
        Some(address) => pools.with_six(network, attachment, address)?,
        None => attachment,
    };
    Ok(Attachment {
        aliases: attached.aliases.clone(),
        ..attachment
    })
}

#[cfg(test)]
mod tests {
    use crate::allocator::{SubnetRequest, fixed, networks};
    use crate::{Memory, step};
    use serde_json::json;
    use shoal_raft_objects::network::OVERLAY;
    use shoal_raft_objects::service::UpdateState;
    use shoal_raft_objects::{
        IdSource, NetworkSpec, Node, NodeState, Proposal, Service, TaskState, TaskStatus, Time, UpdateStatus,
        Write,
    };
    use shoal_raft_store::{Outcome, State, snapshot};

    struct Counter(u128);

    impl IdSource for Counter {
        fn next_u128(&mut self) -> u128 {
            self.0 += 1;
            self.0
        }
    }

    struct Leader(State, Memory, Counter);

    impl Leader {
        fn apply(&mut self, proposal: &Proposal) {
            let Outcome::Applied(events) = self.0.apply(self.0.applied() + 1, proposal) else {
                panic!("{proposal:?} was refused");
            };
            events.iter().for_each(|event| self.1.observe(event, Time::ZERO));
        }

        /// Answers how many tasks hold an address after the step that follows.
        fn write(&mut self, writes: Vec<Write>) -> usize {
            self.apply(&Proposal {
                writes,
                ..Proposal::default()
            });
            for proposal in step(&self.0, Time::ZERO, &mut self.1, &mut self.2).proposals {
                self.apply(&proposal);
            }
            self.0.tasks_of_network(&"net".into()).count()
        }
    }

    #[test]
    fn a_fixed_address_is_reserved_and_survives_node_loss() {
        let mut leader = Leader(State::default(), Memory::new(Time::ZERO), Counter(0));
        let mut writes = Vec::from(["n1", "n2"].map(|id| {
            let mut node = Node {
                id: id.into(),
                ..Node::default()
            };
            node.status.state = NodeState::Ready;
            Write::Create(node.into())
        }));
        let mut spec = NetworkSpec {
            driver: OVERLAY.into(),
            ..NetworkSpec::default()
        };
        spec.annotations.name = "lan".into();
        let subnet = SubnetRequest {
            subnet: "10.0.0.0/24".into(),
            ..SubnetRequest::default()
        };
        writes.push(Write::Create(
            networks::network(&leader.0, "net".into(), spec, &[subnet])
                .unwrap()
                .into(),
        ));
        let service = |name: &str, labels| {
            let spec = json!({
                "Name": name, "Labels": {"shoal.addresses.reserved": "10.0.0.2"},
                "TaskTemplate": {"ContainerSpec": {"Image": "web", "Labels": labels}, "Networks": [{"Target": "net"}]},
            });
            Service {
                id: name.into(),
                spec: serde_json::from_value(spec).unwrap(),
                ..Service::default()
            }
        };
        writes.push(Write::Create(service("first", json!({})).into()));
        assert_eq!(leader.write(writes), 1);
        let asking = |address: &str| service("dns", json!({"shoal.addresses": format!("lan={address}")}));
        for (taken, user) in [("10.0.0.3", "virtual IP"), ("10.0.0.4", "container first.1")] {
            let refusal = fixed::check(&leader.0, &asking(taken).spec).unwrap_err();
            assert!(refusal.0.contains(user), "{refusal}");
        }
        fixed::check(&leader.0, &asking("10.0.0.2").spec).unwrap();
        assert_eq!(leader.write(vec![Write::Create(asking("10.0.0.2").into())]), 2);

        let old = leader.0.tasks_of_service(&"dns".into()).next().unwrap().clone();
        let mut node = Node::clone(leader.0.node(&old.node_id).unwrap());
        node.status.state = NodeState::Down;
        let (touched, object) = (node.meta.touched, node.into());
        leader.write(vec![Write::Update { object, touched }]);
        leader.write(Vec::new());
        let tasks: Vec<_> = leader.0.tasks_of_service(&"dns".into()).collect();
        assert_eq!(tasks.len(), 2);
        for task in tasks {
            assert_eq!(task.status.state, TaskState::Assigned, "{task:?}");
            assert_eq!(task.networks[0].address.to_string(), "10.0.0.2");
            assert_eq!(task.networks[0].mac, old.networks[0].mac);
            assert_eq!(fixed::yields(&leader.0, task, &"net".into()), task.id == old.id);
        }
    }

    #[test]
    fn a_task_that_restarts_with_its_own_version_keeps_its_networks() {
        let spec = |network: &str, ports| {
            let template = json!({"ContainerSpec": {"Image": "web"}, "Networks": [{"Target": network}]});
            let spec = json!({"Name": "s", "TaskTemplate": template, "EndpointSpec": {"Ports": ports}});
            serde_json::from_value(spec).unwrap()
        };
        // There is no ingress network, so the second update cannot get its addresses.
        for update in [spec("other", json!([])), spec("net", json!([{"TargetPort": 80}]))] {
            let mut leader = Leader(State::default(), Memory::new(Time::ZERO), Counter(0));
            for (name, subnet) in [("net", "10.0.0.0/24"), ("other", "10.0.1.0/24")] {
                let mut spec = NetworkSpec {
                    driver: OVERLAY.into(),
                    ..NetworkSpec::default()
                };
                spec.annotations.name = name.into();
                let subnet = SubnetRequest {
                    subnet: subnet.into(),
                    ..SubnetRequest::default()
                };
                let network = networks::network(&leader.0, name.into(), spec, &[subnet]).unwrap();
                leader.write(vec![Write::Create(network.into())]);
            }
            let mut node = Node {
                id: "n".into(),
                ..Node::default()
            };
            node.status.state = NodeState::Ready;
            let service = Service {
                id: "s".into(),
                spec: spec("net", json!([])),
                ..Service::default()
            };
            leader.write([node.into(), service.into()].map(Write::Create).into());

            let old = leader.0.tasks().iter().next().unwrap().clone();
            let mut service = Service::clone(leader.0.service(&old.service_id).unwrap());
            (service.spec, service.spec_version) = (update, old.spec_version + 1);
            service.update_status = Some(UpdateStatus {
                state: UpdateState::Paused,
                slots: 1,
                ..UpdateStatus::default()
            });
            let (touched, object) = (service.meta.touched, service.into());
            let status = TaskStatus {
                state: TaskState::Failed,
                ..TaskStatus::default()
            };
            let task = old.id.clone();
            leader.write(vec![
                Write::Update { object, touched },
                Write::Status { task, status },
            ]);

            let new = leader.0.tasks().iter().find(|task| task.id != old.id).unwrap();
            let networks: Vec<_> = new.networks.iter().map(|on| on.network.as_str()).collect();
            assert_eq!((new.spec_version, networks), (old.spec_version, vec!["net"]));
        }
    }

    #[test]
    fn no_leader_reuses_an_address_that_a_node_knows() {
        let mut leader = Leader(State::default(), Memory::new(Time::ZERO), Counter(0));
        let mut node = Node {
            id: "n".into(),
            ..Node::default()
        };
        node.status.state = NodeState::Ready;
        let spec = NetworkSpec {
            driver: OVERLAY.into(),
            ..NetworkSpec::default()
        };
        let subnet = SubnetRequest {
            subnet: "10.0.0.0/24".into(),
            gateway: "10.0.0.1".into(),
            ip_range: "10.0.0.2/32".into(),
            ..SubnetRequest::default()
        };
        let network = networks::network(&leader.0, "net".into(), spec, &[subnet]).unwrap();
        let spec = json!({
            "Name": "s", "Mode": {"Replicated": {"Replicas": 1}}, "EndpointSpec": {"Mode": "dnsrr"},
            "TaskTemplate": {"ContainerSpec": {"Image": "web"}, "Networks": [{"Target": "net"}]},
        });
        let service = Service {
            id: "s".into(),
            spec: serde_json::from_value(spec).unwrap(),
            ..Service::default()
        };
        let objects = [node.into(), network.into(), service.into()];
        assert_eq!(leader.write(objects.map(Write::Create).into()), 1);

        let task = leader.0.tasks().iter().next().unwrap().id.clone();
        let status = TaskStatus {
            state: TaskState::Shutdown,
            ..TaskStatus::default()
        };
        let ended = Write::Status {
            task: task.clone(),
            status,
        };
        assert_eq!(
            leader.write(vec![
                Write::Desired {
                    task,
                    desired: TaskState::Remove,
                    reason: None,
                },
                ended
            ]),
            0
        );
        assert_eq!(leader.write(Vec::new()), 0, "the node has not heard of it");

        // Another manager, which has the state from a snapshot, takes over.
        let mut restored = snapshot::Decoder::default();
        for chunk in snapshot::encode(&leader.0, 1 << 16) {
            restored.push(&chunk.unwrap()).unwrap();
        }
        leader = Leader(restored.finish().unwrap(), Memory::new(Time::ZERO), leader.2);
        assert_eq!(leader.write(Vec::new()), 0, "the new leader holds it back too");
        leader.1.networks_applied(&"n".into(), leader.0.applied() + 1);
        assert_eq!(leader.write(Vec::new()), 1);
    }
}
