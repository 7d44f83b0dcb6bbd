use super::replacement::{self, Inventory, PAUSED, predecessors};
use super::roles::{self, Step};
use super::tests::{cluster, errors};
use super::{Report, Survey, checks};
use crate::SSH_LABEL;
use shoal_api_types::labels::VOLUME_AFFINITY;
use shoal_api_types::mount::Mount;
use shoal_api_types::swarm::{Node, NodeSpec, Service, Task};

fn former(role: &str) -> Node {
    let mut node = Node {
        id: "old".into(),
        ..Node::default()
    };
    (node.spec.role, node.spec.availability) = (role.into(), "active".into());
    (node.status.state, node.status.addr) = ("down".into(), "10.9.0.1".into());
    node.description.hostname = "h1".into();
    node.spec.annotations.labels.insert(SSH_LABEL, "root@h1".into());
    node
}

fn with_former(letters: &str, node: Node) -> Survey {
    let mut survey = cluster(letters);
    survey.nodes.insert(0, node);
    survey
}

#[test]
fn a_reinstalled_host_keeps_its_role_also_after_an_interruption() {
    for (hosts, role, step) in [
        (".mm", "manager", Step::JoinAsManager),
        (".mmmm", "manager", Step::JoinAsManager),
        ("wmm", "manager", Step::Promote),
        ("mmm", "manager", Step::StayManager),
        (".m", "worker", Step::JoinAsWorker),
        (".mw", "worker", Step::JoinAsWorker),
        (".mm", "worker", Step::JoinAsManager),
    ] {
        let mut survey = with_former(hosts, former(role));
        for _ in 0..3 {
            assert_eq!(errors(|report| checks::membership(&survey, report)), "");
            assert_eq!(roles::steps(&survey, None).unwrap()[0], step, "{hosts}");
            replacement::retire(&mut survey.nodes[0].spec);
        }
    }
}

#[test]
fn nothing_is_inherited_from_a_failed_join() {
    let mut failed = former("manager");
    (failed.id, failed.spec.availability) = ("failed".into(), PAUSED.into());
    failed.spec.annotations.labels.remove(SSH_LABEL);
    let mut survey = with_former(".mm", failed);
    let source =
        |survey: &Survey| replacement::predecessor(survey, &survey.servers[0]).map(|node| node.id.clone());
    assert!(replacement::is_replaced(&survey, &survey.nodes[0]));
    assert_eq!(source(&survey), None);
    assert_eq!(roles::steps(&survey, None).unwrap()[0], Step::JoinAsManager);
    survey.nodes.push(former("manager"));
    assert_eq!(source(&survey).unwrap(), "old");
}

#[test]
fn after_a_recovery_two_reinstalled_hosts_become_managers_again() {
    let mut survey = with_former("..m", former("worker"));
    let mut second = former("worker");
    (second.id, second.description.hostname) = ("old2".into(), "h2".into());
    second.status.addr = "10.9.0.2".into();
    second.spec.annotations.labels.insert(SSH_LABEL, "h2".into());
    survey.nodes.push(second);
    assert_eq!(
        roles::steps(&survey, None).unwrap()[..2],
        [Step::JoinAsManager; 2]
    );
    assert_eq!(
        roles::steps(&survey, Some(1)).unwrap()[..2],
        [Step::JoinAsWorker; 2]
    );

    survey.nodes[0].status.state = "ready".into();
    let found = errors(|report| checks::membership(&survey, report));
    assert!(
        found.contains("still counts as ready") && !found.contains("swarm leave"),
        "{found}"
    );
}

#[test]
fn neither_a_namesake_nor_a_ready_node_is_replaced() {
    let mut survey = with_former(".mm", former("manager"));
    survey.nodes[0].status.state = "ready".into();
    assert!(errors(|report| checks::membership(&survey, report)).contains("still counts as ready"));

    survey.nodes[0].status = Default::default();
    survey.nodes[0].spec.annotations.labels.remove(SSH_LABEL);
    assert!(predecessors(&survey, &survey.servers[0]).is_empty());
    let mut report = Report::default();
    checks::membership(&survey, &mut report);
    assert!(report.warnings()[0].contains("--label-add shoal-ssh=h1 old"));
    survey.nodes[0]
        .spec
        .annotations
        .labels
        .insert(SSH_LABEL, "h1".into());
    assert_eq!(predecessors(&survey, &survey.servers[0]).len(), 1);
}

#[test]
fn no_kind_of_service_starts_on_an_empty_volume() {
    let node = former("worker");
    let mut service = Service::default();
    service.spec.name = "db".into();
    let mount = Mount {
        kind: "volume".into(),
        ..Mount::default()
    };
    service
        .spec
        .task_template
        .container_spec
        .get_or_insert_default()
        .mounts
        .push(mount);
    let mut inventory = Inventory {
        services: vec![service],
        bound: vec!["db.1".into()],
        ..Inventory::default()
    };
    let outcome = |inventory: &Inventory| {
        let loss = replacement::loss(&node, "new", inventory);
        let mut spec = NodeSpec {
            availability: PAUSED.into(),
            ..NodeSpec::default()
        };
        replacement::inherit(&mut spec, &node.spec, &loss);
        (loss.keeps_node, spec.availability == PAUSED)
    };
    assert_eq!(outcome(&inventory), (true, false));
    inventory.services[0]
        .spec
        .labels
        .insert(VOLUME_AFFINITY.into(), "strict".into());
    assert_eq!(outcome(&inventory), (false, false));
    inventory.services[0].spec.mode.global.get_or_insert_default();
    assert_eq!(outcome(&inventory), (false, true));
    inventory.tasks.push(Task::default());
    assert_eq!(outcome(&inventory), (false, false));
}
