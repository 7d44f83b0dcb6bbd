use super::*;
use serde_json::{Value, json};
use shoal_raft_objects::NodeDescription;

fn usual() -> Restrictions {
    Restrictions {
        uid_max: 65536,
        gid_max: 65536,
        port_min: 1024,
        ulimits: [("memlock".into(), 8 << 20)].into(),
        missing_controllers: ["cpuset".into(), "io".into()].into(),
    }
}

fn reasons(task: &Value) -> Vec<String> {
    usual().against_task(&TaskNeeds::of(&serde_json::from_value(task.clone()).unwrap()))
}

fn container(spec: Value) -> Value {
    json!({"spec": {"ContainerSpec": spec}})
}

fn volume(driver: &str, options: Value) -> Value {
    let config = json!({"DriverConfig": {"Name": driver, "Options": options}});
    container(json!({"Mounts": [{"Type": "volume", "Target": "/v", "VolumeOptions": config}]}))
}

fn port(mode: &str, number: u16) -> Value {
    json!({"ports": [{"PublishMode": mode, "PublishedPort": number, "TargetPort": 80}]})
}

#[test]
fn each_obstacle_is_named() {
    for (task, part) in [
        (container(json!({"User": "65537"})), "uid 65537"),
        (container(json!({"User": "app:70000"})), "/etc/subgid"),
        (
            container(json!({"Secrets": [{"File": {"UID": "70000"}}]})),
            "uid 70000",
        ),
        (
            container(json!({"Ulimits": [{"Name": "memlock", "Hard": -1}]})),
            "LimitMEMLOCK",
        ),
        (
            container(json!({"Labels": {"shoal.run.cpuset-cpus": "0"}})),
            "cpuset limits",
        ),
        (
            container(json!({"Labels": {"shoal.run.device": "/dev/a:r"}})),
            "/dev/a",
        ),
        (container(json!({"OomScoreAdj": -1})), "OOM"),
        (volume("local", json!({"type": "nfs"})), "type nfs"),
        (volume("", json!({"size": "1g"})), "quotas"),
        (port("host", 1023), "port 1023"),
        (
            json!({"spec": {"Networks": [{"Target": "host"}]}}),
            "host network",
        ),
        (
            json!({"node_networks": [{"driver": "macvlan", "config_from": "lan"}]}),
            "macvlan",
        ),
    ] {
        let found = reasons(&task);
        assert!(
            matches!(&found[..], [one] if one.contains(part)),
            "{task}: {found:?}"
        );
    }
}

#[test]
fn ordinary_tasks_are_admitted() {
    for task in [
        container(json!({"User": "65536:65536", "Ulimits": [{"Name": "core", "Hard": -1}]})),
        json!({"spec": {"ContainerSpec": {}, "Resources": {"Limits": {"MemoryBytes": 1, "NanoCPUs": 1}}}}),
        volume("local", json!({"type": "ext4", "o": "ro,bind"})),
        volume("plugin", json!({"type": "nfs", "size": "1g"})),
        port("host", 1024),
        port("host", 0),
        port("ingress", 80),
    ] {
        assert_eq!(reasons(&task), [""; 0], "{task}");
    }
}

#[test]
fn a_report_is_read_back() {
    let mut node = NodeDescription::default();
    assert_eq!(Restrictions::of(&node), None);
    node.plugins.extend(usual().as_plugins());
    node.plugins
        .extend(["", "newer=1", "port-min=x"].map(|entry| ("Rootless".into(), entry.into())));
    assert_eq!(Restrictions::of(&node), Some(usual()));
}
