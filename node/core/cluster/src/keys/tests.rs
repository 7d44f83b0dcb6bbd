use super::*;
use shoal_raft_objects::{BackupSource, Node, Object, Proposal, Write};

const NODES: [&str; 5] = ["manager", "demoted", "own", "other", "removed"];

fn cluster(worker_forwarding: bool, mut objects: Vec<Object>) -> State {
    let mut cluster = Cluster {
        id: "c".into(),
        ..Cluster::default()
    };
    cluster.spec.worker_forwarding = worker_forwarding;
    objects.insert(0, cluster.into());
    for id in &NODES[..4] {
        let mut node = Node {
            id: (*id).into(),
            ..Node::default()
        };
        match *id {
            "manager" => (node.role, node.spec.role) = (Role::Manager, Role::Manager),
            "demoted" => node.role = Role::Manager,
            _ => {}
        }
        objects.insert(1, node.into());
    }
    let mut state = State::default();
    let writes = objects.into_iter().map(Write::Create).collect();
    state.apply(
        1,
        &Proposal {
            writes,
            ..Proposal::default()
        },
    );
    state
}

fn source(kind: SourceKind, node: &str, repository: &str) -> Source {
    let subject = Subject {
        kind,
        node_id: node.into(),
        volumes: vec!["data".into()],
        ..Subject::default()
    };
    Source {
        name: node.into(),
        repository: repository.into(),
        active: true,
        subject,
        ..Source::default()
    }
}

fn receivers(state: &State, key: Key<'_>) -> String {
    Vec::from_iter(
        NODES
            .into_iter()
            .filter(|id| may_receive(state, &(*id).into(), key)),
    )
    .join(" ")
}

#[test]
fn only_managers_receive_the_states_password() {
    let source = &source(SourceKind::Cluster, "own", "cluster");
    for state in [true, false].map(|forwarding| cluster(forwarding, Vec::new())) {
        assert_eq!(receivers(&state, Key::Backup(source)), "manager");
        assert_eq!(
            receivers(
                &state,
                Key::Restore {
                    source,
                    assigned: true
                }
            ),
            "manager"
        );
    }
}

#[test]
fn a_reported_volume_earns_no_services_password() {
    let source = &source(SourceKind::Service, "own", "services/db");
    for (copy, expected) in [(CopyState::Found, "manager"), (CopyState::Current, "manager own")] {
        let record = records::changed(&cluster(false, Vec::new()), "data", &"own".into(), copy);
        let state = cluster(false, vec![record.into()]);
        assert_eq!(receivers(&state, Key::Backup(source)), expected);
        assert_eq!(
            receivers(
                &state,
                Key::Backup(&Source {
                    active: false,
                    ..source.clone()
                })
            ),
            "manager"
        );
    }
    assert_eq!(
        receivers(&cluster(true, Vec::new()), Key::Backup(source)),
        "manager own"
    );
}

#[test]
fn a_container_needs_approval_and_an_unshared_repository() {
    let managers = BackupSource::from(source(SourceKind::Container, "manager", "containers/shared"));
    let state = cluster(false, vec![managers.into()]);
    for (repository, is_allowed) in [
        ("nodes/own/containers/shared", true),
        ("containers/alone", true),
        ("containers/shared", false),
        ("unapproved/containers/alone", false),
    ] {
        let source = &source(SourceKind::Container, "own", repository);
        for key in [
            Key::Backup(source),
            Key::Restore {
                source,
                assigned: false,
            },
        ] {
            assert_eq!(
                ["own", "other"].map(|id| may_receive(&state, &id.into(), key)),
                [is_allowed, false],
                "{repository}"
            );
        }
    }
}

#[test]
fn a_volume_keeps_only_a_confirmed_stack() {
    for (name, stack, count) in [
        ("data", "shop", 3),
        ("blog_data", "blog", 3),
        ("shop_data", "blog", 1),
        ("blogs", "blog", 1),
    ] {
        let claimed =
            [STACK, "com.docker.compose.project", "team"].map(|key| (key.to_owned(), stack.to_owned()));
        assert_eq!(
            volume_labels(name, claimed.into(), &["shop"]).len(),
            count,
            "{name}"
        );
    }
}
