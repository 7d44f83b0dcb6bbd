use super::*;
use TagOrigin::{Built, Cached, Pushed};
use shoal_raft_objects::{
    Cluster, ImageReport, NodeId, PlatformImage, Proposal, ServiceId, TagOrigin, Time, Write,
};

fn apply(state: &mut State, write: Write) {
    let proposal = Proposal {
        writes: vec![write],
        ..Proposal::default()
    };
    state.apply(state.applied() + 1, &proposal);
}

/// The manager `m` and the workers `a` and `b`, of which `b` has this architecture.
fn cluster(worker_forwarding: bool, architecture: &str) -> State {
    let mut state = State::default();
    let mut cluster = Cluster {
        id: "c".into(),
        ..Cluster::default()
    };
    cluster.spec.worker_forwarding = worker_forwarding;
    apply(&mut state, Write::Create(cluster.into()));
    for (id, role, architecture) in [
        ("m", Role::Manager, "x86_64"),
        ("a", Role::Worker, "x86_64"),
        ("b", Role::Worker, architecture),
    ] {
        let mut node = Node {
            id: id.into(),
            role,
            ..Node::default()
        };
        node.description.hostname = id.into();
        node.description.architecture = architecture.into();
        if id != "a" {
            node.description.set_feature_level(FeatureLevel::V2);
        }
        apply(&mut state, Write::Create(node.into()));
    }
    state
}

fn spec(image: &str) -> TaskSpec {
    serde_json::from_value(serde_json::json!({"ContainerSpec": {"Image": image}})).unwrap()
}

fn has(node: &str, id: &str, origin: TagOrigin, at: i64) -> (NodeId, ImageReport) {
    let image = PlatformImage {
        id: id.into(),
        architecture: if id.contains("arm") { "arm64" } else { "amd64" }.into(),
        origin,
        tagged_at: Time(at),
        ..PlatformImage::default()
    };
    let report = ImageReport {
        images: vec![image],
        digests: (origin != Built)
            .then(|| format!("digest-of-{id}"))
            .into_iter()
            .collect(),
        ..ImageReport::default()
    };
    (node.into(), report)
}

fn resolve(
    state: &State,
    name: &str,
    reports: &[(NodeId, ImageReport)],
    registry: Option<&str>,
) -> ServiceImage {
    let reports: BTreeMap<_, _> = reports.iter().cloned().collect();
    let resolution = Resolution::new(state, &"s".into(), &spec(name), &reports);
    let response = registry.map(str::to_owned).ok_or_else(|| "down".to_owned());
    let response = resolution.needs_registry().then_some(response);
    resolution.finish(response, Time(100))
}

fn shown(state: &State, reports: &[(NodeId, ImageReport)], registry: Option<&str>) -> String {
    let image = resolve(state, "app", reports, registry);
    let all = describe(&spec("app"), Some(&image)).into_iter();
    let all = all.map(|one| {
        format!("{} {} {}", one.image, one.origin, one.node)
            .trim()
            .to_owned()
    });
    all.collect::<Vec<_>>().join(", ")
}

#[test]
fn a_build_precedes_the_registry_which_precedes_copies() {
    let state = cluster(true, "x86_64");
    let builds = [
        has("m", "old", Built, 1),
        has("a", "new", Built, 2),
        has("b", "pulled", Cached, 3),
    ];
    assert_eq!(shown(&state, &builds, Some("D")), "new node a");
    let copies = [has("m", "old", Cached, 1), has("a", "new", Cached, 2)];
    assert_eq!(shown(&state, &copies, Some("D")), "D registry");
    assert_eq!(shown(&state, &copies, None), "new cache a");
    assert_eq!(
        resolve(&state, "app", &[], None),
        ServiceImage::Missing("down".into())
    );
}

#[test]
fn a_push_supersedes_only_earlier_builds() {
    let state = cluster(true, "x86_64");
    let reports = [has("m", "stale", Built, 1), has("a", "pushed", Pushed, 2)];
    assert_eq!(shown(&state, &reports, Some("D")), "D registry");
    assert_eq!(shown(&state, &reports, None), "pushed cache a");
    let image = resolve(&state, "app", &reports, Some("digest-of-pushed"));
    let references: Vec<_> = image.resolved().unwrap().references().collect();
    assert_eq!(references, ["pushed", "digest-of-pushed"]);
    let reports = [has("m", "later", Built, 3), has("a", "pushed", Pushed, 2)];
    assert_eq!(shown(&state, &reports, Some("D")), "later node m");
    let reports = [has("m", "same", Built, 3), has("a", "same", Pushed, 2)];
    assert_eq!(shown(&state, &reports, Some("D")), "D registry");
}

#[test]
fn each_platform_resolves_by_itself() {
    let state = cluster(true, "aarch64");
    let both = [has("a", "amd", Built, 2), has("b", "arm", Built, 1)];
    assert_eq!(shown(&state, &both, Some("D")), "amd node a, arm node b");
    assert_eq!(shown(&state, &both[..1], Some("D")), "amd node a, D registry");
    assert_eq!(shown(&state, &both[..1], None), "amd node a");
}

#[test]
fn a_worker_that_may_not_change_services_has_no_say() {
    let state = cluster(false, "x86_64");
    assert_eq!(nodes_to_query(&state, "app").len(), 1);
    let reports = [has("m", "good", Built, 1), has("a", "planted", Built, 2)];
    assert_eq!(shown(&state, &reports, None), "good node m");
    assert_eq!(shown(&state, &reports[1..], None), "missing");
}

#[test]
fn an_image_that_cannot_be_copied_is_the_last_choice() {
    let state = cluster(true, "x86_64");
    let mut reports = [
        has("m", "own", Built, 2),
        has("a", "own", Built, 2),
        has("b", "own", Built, 2),
    ];
    reports.iter_mut().for_each(|(_, report)| report.private = true);
    assert_eq!(shown(&state, &reports[..1], Some("D")), "D registry");
    assert_eq!(shown(&state, &reports[..1], None), "own node m");
    assert_eq!(
        shown(&state, &reports, Some("D")),
        "own node a",
        "every node has it"
    );
}

#[test]
fn a_large_cluster_queries_no_worker_without_the_name() {
    let mut state = cluster(true, "x86_64");
    let mut small = Cluster::clone(state.cluster().unwrap());
    small
        .spec
        .annotations
        .labels
        .insert(mesh::LIMIT_LABEL.into(), "2".into());
    let touched = small.meta.touched;
    apply(
        &mut state,
        Write::Update {
            object: small.into(),
            touched,
        },
    );
    assert!(
        nodes_to_query(&state, "app")
            .iter()
            .all(|node| node.role == Role::Manager)
    );
    let reports = [has("m", "shared", Built, 1), has("a", "far", Built, 2)];
    assert_eq!(shown(&state, &reports, None), "shared node m");
}

#[test]
fn a_short_id_resolves_without_the_registry() {
    let state = cluster(true, "x86_64");
    let (one, other) = ("sha256:0123456789ab0", "sha256:0123456789ab1");
    let reports = [has("m", one, Built, 0), has("a", other, Built, 0)];
    let image = resolve(&state, "0123456789ab:latest", &reports[..1], Some("D"));
    assert_eq!(image.resolved().unwrap().references().collect::<Vec<_>>(), [one]);
    assert!(
        resolve(&state, "0123456789ab", &reports, None)
            .resolved()
            .is_none()
    );
}

/// Stores a version of the service `s`, as a user's request does.
fn deploy(state: &mut State, name: &str, force: u64, image: Option<ServiceImage>) -> Arc<Service> {
    let id = ServiceId::from("s");
    let old = state.service(&id).cloned();
    let mut service = old.as_deref().cloned().unwrap_or_default();
    service.id = id.clone();
    service.spec.task_template = TaskSpec {
        force_update: force,
        ..spec(name)
    };
    service.image = image.map(Arc::new);
    let write = match old {
        Some(old) => Write::Spec {
            object: service.into(),
            version: old.meta.version,
        },
        None => Write::Create(service.into()),
    };
    apply(state, write);
    state.service(&id).unwrap().clone()
}

fn built(state: &State, id: &str) -> Option<ServiceImage> {
    Some(resolve(state, "other", &[has("a", id, Built, 5)], None))
}

#[test]
fn only_a_redeploy_changes_the_image_of_a_service() {
    let mut state = cluster(true, "x86_64");
    let (one, two, three) = (
        built(&state, "sha256:1"),
        built(&state, "sha256:2"),
        built(&state, "sha256:3"),
    );
    let first = deploy(&mut state, "app", 0, one.clone());
    let task = Task {
        spec: first.spec.task_template.clone().into(),
        spec_version: first.spec_version,
        image: first.image.clone(),
        ..Task::default()
    };
    // The request was decided before the leader stored the result.
    let same = deploy(&mut state, "app", 0, Some(ServiceImage::Pending));
    assert_eq!(
        (&same.image, same.spec_version),
        (&first.image, first.spec_version)
    );

    let second = deploy(&mut state, "app:2", 0, two.clone());
    assert_eq!(second.previous_image, first.image);
    let asked = ["sha256:1", "sha256:2", "sha256:3", "app"].map(String::from);
    assert_eq!(needed_by_services(&state, &asked), asked[..2]);
    assert_eq!(
        deploy(&mut state, "app", 0, one).spec_version,
        first.spec_version,
        "a rollback"
    );

    deploy(&mut state, "app:2", 0, two);
    let rebuilt = deploy(&mut state, "app", 0, three);
    assert_eq!(rebuilt.spec, first.spec);
    assert!(crate::orchestrator::is_dirty(&rebuilt, &task, None));
}

#[test]
fn a_waiting_task_takes_the_image_that_was_found_meanwhile() {
    let mut state = cluster(true, "x86_64");
    let image = built(&state, "sha256:1");
    let missing = deploy(&mut state, "app", 0, Some(ServiceImage::Missing("down".into())));
    let task = Task {
        service_id: missing.id.clone(),
        spec: missing.spec.task_template.clone().into(),
        image: missing.image.clone(),
        ..Task::default()
    };
    assert_eq!(found_since(&state, &task), None);
    deploy(&mut state, "app", 0, image.clone());
    assert_eq!(found_since(&state, &task).as_deref(), image.as_ref());
    deploy(&mut state, "app", 1, image);
    assert_eq!(found_since(&state, &task), None, "another version");
}

#[test]
fn a_redeploy_keeps_the_build_of_a_node_that_is_down() {
    let mut state = cluster(true, "x86_64");
    let image = built(&state, "deployed");
    deploy(&mut state, "app", 0, image);
    let older = has("m", "older", Built, 1);
    assert_eq!(
        shown(&state, std::slice::from_ref(&older), Some("D")),
        "deployed node a"
    );
    let removed = ("a".into(), ImageReport::default());
    assert_eq!(shown(&state, &[older, removed], Some("D")), "older node m");
}

#[test]
fn a_node_needs_only_the_images_of_its_tasks() {
    let mut state = cluster(false, "x86_64");
    let image = resolve(&state, "app", &[has("m", "sha256:1", Built, 1)], None);
    let task = Arc::new(Task {
        id: "t".into(),
        node_id: "a".into(),
        desired: TaskState::Running,
        spec: spec("app").into(),
        image: Some(image.into()),
        ..Task::default()
    });
    apply(&mut state, Write::Create(Task::clone(&task).into()));
    let asked = ["sha256:1", "sha256:2", "docker.io/library/app:latest"].map(String::from);
    assert_eq!(needed_by_node(&state, &"a".into(), &asked), asked[..1]);
    assert!(needed_by_node(&state, &"b".into(), &asked).is_empty());
    assert_eq!(
        image_of(&for_agent(&state, task).spec),
        "sha256:1",
        "the node reports no feature level"
    );
}

#[test]
fn other_nodes_of_its_architecture_get_a_copy_of_a_build() {
    let id = format!("sha256:{}", "a".repeat(64));
    let lacks = |node: &str| (node.into(), ImageReport::default());
    let reports = std::collections::BTreeMap::from([lacks("m"), has("a", &id, Built, 2), lacks("b")]);
    for (architecture, expected) in [("x86_64", "b m"), ("aarch64", "m")] {
        let mut state = cluster(true, architecture);
        let mut service = Service {
            id: "s".into(),
            ..Service::default()
        };
        service.spec.task_template = spec(&id);
        apply(&mut state, Write::Create(service.into()));
        let needs = spares::needs(&state);
        let nodes = needs[&id].fetchers(&state, &id, &reports).unwrap();
        let mut nodes: Vec<_> = nodes.iter().map(|node| node.id.as_str()).collect();
        nodes.sort_unstable();
        assert_eq!(nodes.join(" "), expected);
        assert!(needs[&id].fetchers(&state, &id, &[lacks("m")].into()).is_none());

        let mut tight = reports.clone();
        for (node, report) in &mut tight {
            report.bytes = if report.images.is_empty() { 0 } else { 300 };
            report.room = Some(if node.as_str() == "m" { 301 } else { 220 });
        }
        let nodes = needs[&id].fetchers(&state, &id, &tight).unwrap();
        assert_eq!(Vec::from_iter(nodes.iter().map(|node| node.id.as_str())), ["m"]);
    }
}

#[test]
fn a_rollback_revives_what_has_changed_and_is_in_no_registry() {
    let state = cluster(true, "x86_64");
    let id = |digit: &str| format!("sha256:{}", digit.repeat(64));
    let version = |name: &str, image: Option<ServiceImage>| {
        let mut version = shoal_raft_objects::ServiceVersion::default();
        (version.spec.task_template, version.image) = (spec(name), image.map(Arc::new));
        version
    };
    let names = |earlier, deployed| Vec::from_iter(revived(earlier, deployed).into_iter().map(|it| it.name));
    let (by_id, newer) = (version(&id("a"), None), version(&id("b"), None));
    assert_eq!(names(&by_id, Some(&newer)), ["the image sha256:aaaaaaaaaaaa"]);
    let by_tag = version("app", built(&state, &id("a")));
    assert_eq!(names(&by_tag, None), ["the image sha256:aaaaaaaaaaaa (app)"]);
    assert_eq!(names(&by_tag, Some(&by_id)), [""; 0]);

    let pulled = version("app", Some(resolve(&state, "app", &[], Some("D"))));
    let pinned = version(&format!("app@{}", id("c")), None);
    let mut with_files = version("app", None);
    let source = format!("shoal-files:s@{}", id("d"));
    let mount = serde_json::json!({"Type": "image", "Source": source, "Target": "/site"});
    let container = with_files.spec.task_template.container_spec.as_mut().unwrap();
    container.mounts.push(serde_json::from_value(mount).unwrap());
    assert_eq!([names(&pulled, None), names(&pinned, None)].concat(), [""; 0]);
    assert_eq!(names(&with_files, Some(&pulled)), ["the project files for /site"]);
    assert_eq!(names(&with_files, Some(&with_files)), [""; 0]);
}
