use crate::container::{self, Context, Plan};
use crate::{Result, image, sandbox, signals, status};
use prost::Message;
use shoal_api_cri::*;
use shoal_node_core_host::lifecycle::{State, Time};
use shoal_node_core_host::{caps, names};

fn pod(network: NamespaceMode, sysctl: &str) -> PodSandboxConfig {
    let mut config = PodSandboxConfig {
        metadata: Some(Default::default()),
        ..Default::default()
    };
    let linux = config.linux.get_or_insert_default();
    linux.sysctls.insert(sysctl.into(), "1".into());
    linux
        .security_context
        .get_or_insert_default()
        .namespace_options
        .get_or_insert_default()
        .set_network(network);
    config
}

fn secured(change: impl FnOnce(&mut LinuxContainerSecurityContext)) -> ContainerConfig {
    let mut config = ContainerConfig {
        metadata: Some(ContainerMetadata {
            name: "a b/é".into(),
            attempt: 1,
        }),
        ..Default::default()
    };
    change(
        config
            .linux
            .get_or_insert_default()
            .security_context
            .get_or_insert_default(),
    );
    config
}

fn plan_in(pod: &PodSandboxConfig, config: &ContainerConfig) -> Result<Plan> {
    let sandbox = &sandbox::plan(pod, "node")?;
    container::plan(
        config,
        &Context {
            sandbox,
            pod,
            runtime: "",
            image_name: "app",
            image_user: "5:6",
            seccomp_profile: "",
            cgroup_v2: false,
            apparmor: false,
        },
    )
}

fn plan(change: impl FnOnce(&mut LinuxContainerSecurityContext)) -> Result<Plan> {
    plan_in(&pod(NamespaceMode::Pod, "kernel.sem"), &secured(change))
}

#[test]
fn sysctls_never_reach_the_host() {
    let accepts = |mode, name| sandbox::plan(&pod(mode, name), "node").is_ok();
    assert!(accepts(NamespaceMode::Pod, "net/ipv4/ip_forward"));
    assert!(!accepts(NamespaceMode::Node, "net.ipv4.ip_forward"));
    for name in [
        "vm.swappiness",
        "net/../vm/swappiness",
        "net.//.vm.swappiness",
        "user.max_user_namespaces",
        "",
    ] {
        assert!(!accepts(NamespaceMode::Pod, name), "{name}");
    }
}

#[test]
fn dropping_a_capability_wins() {
    let count = |add: &str, drop: &str| {
        let given = Capability {
            add_capabilities: vec![add.into()],
            drop_capabilities: vec![drop.into()],
            ..Default::default()
        };
        let host = plan(|security| security.capabilities = Some(given))
            .unwrap()
            .request
            .host_config;
        caps::resolve(&host.cap_add, &host.cap_drop, false, 40)
            .unwrap()
            .len()
    };
    assert_eq!(
        [
            count("ALL", "ALL"),
            count("KILL", "all"),
            count("kill", "CAP_KILL"),
            count("ALL", "KILL")
        ],
        [0, 1, 13, 40]
    );
}

#[test]
fn unenforceable_security_contexts_are_refused() {
    assert!(plan(|_| {}).is_ok());
    assert!(plan(|security| security.privileged = true).is_err());
    assert!(plan(|security| security.run_as_user = Some(Int64Value { value: 1 << 32 })).is_err());
    assert!(plan(|security| security.run_as_group = Some(Int64Value { value: 1 })).is_err());
    assert!(plan(|security| security.apparmor_profile = "localhost/strict".into()).is_err());
    assert!(plan(|security| security.seccomp_profile_path = "localhost//empty.json".into()).is_err());
}

#[test]
fn the_images_group_goes_with_its_user() {
    let user = |value| {
        plan(|security| security.run_as_user = Some(Int64Value { value }))
            .unwrap()
            .run_as
            .user
    };
    assert_eq!([user(5), user(7)], ["5:6", "7"]);
}

#[test]
fn a_failed_start_is_an_exit() {
    let mut state = State::default();
    state.error = "not found".into();
    let status = status::lifecycle(&state, Time(9));
    assert_eq!(
        (status.state(), status.exit_code, status.finished_at),
        (ContainerState::ContainerExited, 128, 9)
    );
}

#[test]
fn signals_have_the_enums_numbers() {
    for (value, number) in [(1, 6), (13, 9), (23, 15), (34, 25), (35, 34), (65, 64)] {
        assert_eq!(signals::to_linux(value), Ok(Some(number)));
        assert_eq!(signals::from_linux(number), value);
    }
    assert!(signals::to_linux(66).is_err());
}

#[test]
fn the_requested_name_is_preferred() {
    let names = ["a:1", "b:1", "b:latest"].map(String::from);
    for (requested, shown) in [("b", "b:latest"), ("b:2", "b:1"), ("c", "a:1")] {
        assert_eq!(
            image::closest_name(&names, requested),
            Some(format!("docker.io/library/{shown}"))
        );
    }
}

#[test]
fn mutated_requests_are_refused_or_get_valid_names() {
    let mut config = secured(|security| security.supplemental_groups = vec![4]);
    config.mounts.push(Mount {
        container_path: "/a/../b".into(),
        host_path: "/c".into(),
        propagation: 1,
        ..Default::default()
    });
    let seed = CreateContainerRequest {
        config: Some(config),
        sandbox_config: Some(pod(NamespaceMode::Pod, "net.a")),
        ..Default::default()
    };
    shoal_tests_mutate::mutations(&[seed.encode_to_vec()], 5000, |bytes| {
        let request = CreateContainerRequest::decode(bytes).unwrap_or_default();
        if let Ok(plan) = plan_in(
            &request.sandbox_config.unwrap_or_default(),
            &request.config.unwrap_or_default(),
        ) {
            assert!(names::check(&plan.name).is_ok());
        }
    });
}
