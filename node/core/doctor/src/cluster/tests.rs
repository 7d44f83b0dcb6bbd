use super::*;
use shoal_api_types::backup::SourceStatus;
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::labels::{ENCRYPT, VOLUME_AFFINITY};
use shoal_api_types::problems::Problem;
use shoal_api_types::swarm::{CopyState, Node, Service, VolumeRecord};

/// Three managers on public addresses, and the services web and db, all with defaults.
fn new_cluster() -> State {
    let mut node = Node::default();
    node.status.addr = "203.0.113.1".into();
    node.manager_status.get_or_insert_default();
    let service = |name: &str| {
        let mut service = Service::default();
        service.spec.name = name.into();
        service.spec.task_template.container_spec.get_or_insert_default();
        service
    };
    State {
        is_cluster: true,
        swarm: Ok(Default::default()),
        nodes: Ok(vec![node; 3]),
        services: Ok(vec![service("web"), service("db")]),
        containers: Ok(Vec::new()),
        volumes: Ok(vec![VolumeRecord {
            name: "data".into(),
            state: CopyState::Current,
            last_user: "db.1".into(),
            ..Default::default()
        }]),
        problems: Ok(Default::default()),
        targets: Ok(Vec::new()),
        backups: Ok(Vec::new()),
        webhooks: Ok(Vec::new()),
        users: Ok(Vec::new()),
        infos: Vec::new(),
    }
}

fn checks_with(status: Status, state: &State) -> String {
    let found = examine(state)
        .into_iter()
        .filter(|finding| finding.status == status);
    Vec::from_iter(found.map(|finding| finding.check)).join(" ")
}

#[test]
fn risks_are_notes_that_end_with_their_fixes() {
    let mut state = new_cluster();
    state.problems.as_mut().unwrap().advice.push(Problem {
        code: "data-unprotected".into(),
        ..Problem::default()
    });
    assert_eq!(
        checks_with(Status::Note, &state),
        "backups data webhook users encryption affinity health rollback replicas memory"
    );
    assert!(
        examine(&state)
            .iter()
            .any(|finding| finding.message.ends_with("one replica: web"))
    );

    state
        .swarm
        .as_mut()
        .unwrap()
        .spec
        .annotations
        .labels
        .insert(ENCRYPT, "true".into());
    let mut backup = SourceStatus::default();
    (backup.source.active, backup.source.last) = (true, Some(Default::default()));
    state.problems = Ok(Default::default());
    state.backups = Ok(vec![backup]);
    state.targets = Ok(vec![Default::default()]);
    state.webhooks = Ok(vec![Default::default()]);
    for Service { spec, .. } in state.services.as_mut().unwrap() {
        spec.labels.insert(VOLUME_AFFINITY.into(), "strict".into());
        spec.update_config.get_or_insert_default().failure_action = "rollback".into();
        spec.mode.replicated.get_or_insert_default().replicas = Some(2);
        spec.task_template
            .resources
            .get_or_insert_default()
            .limits
            .get_or_insert_default()
            .memory_bytes = 1;
        state.containers.as_mut().unwrap().push(ContainerSummary {
            labels: [("com.docker.swarm.service.name".into(), spec.name.clone())].into(),
            status: "Up 1 second (healthy)".into(),
            ..Default::default()
        });
    }
    assert_eq!(checks_with(Status::Note, &state), "users");
}

#[test]
fn a_failed_request_never_passes_a_check() {
    let mut state = new_cluster();
    state.volumes = Err("no leader".into());
    assert_eq!(checks_with(Status::Skipped, &state), "affinity replicas");
    state.problems = Err("timeout".into());
    assert_eq!(checks_with(Status::Error, &state), "problems");
    assert!(checks_with(Status::Skipped, &state).starts_with("data "));
}

#[test]
fn a_stacks_only_replica_needs_no_affinity() {
    let mut state = new_cluster();
    let db = &mut state.services.as_mut().unwrap()[1].spec;
    db.labels
        .insert(shoal_api_types::event::STACK.into(), "shop".into());
    assert!(!checks_with(Status::Note, &state).contains("affinity"));
}

#[test]
fn a_stack_that_shoal_deployed_needs_no_failure_action() {
    let mut state = new_cluster();
    for Service { spec, .. } in state.services.as_mut().unwrap() {
        spec.labels
            .insert(shoal_api_types::event::STACK.into(), "shop".into());
        spec.labels
            .insert(shoal_api_types::labels::COMPOSE.into(), "true".into());
    }
    assert!(!checks_with(Status::Note, &state).contains("rollback"));
    let web = &mut state.services.as_mut().unwrap()[0].spec;
    web.update_config.get_or_insert_default().failure_action = "continue".into();
    assert!(checks_with(Status::Note, &state).contains("rollback"));
}
