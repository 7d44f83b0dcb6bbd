use super::*;
use crate::task::{TaskNetworks, request};
use serde_json::{Value, json};

/// With one `OPTION=VALUE`; it publishes 81 and 82 in host mode and 83 through the mesh.
fn task(option: &str) -> Task {
    let (name, value) = option.split_once('=').unwrap_or((option, ""));
    let port =
        |number: u16, mode: &str| json!({"TargetPort": number, "PublishedPort": number, "PublishMode": mode});
    let spec = json!({"ContainerSpec": {"Labels": {format!("shoal.run.{name}"): value}}});
    let ports = [port(81, "host"), port(82, "host"), port(83, "ingress")];
    let mut task: Task = serde_json::from_value(json!({"spec": spec, "ports": ports})).unwrap();
    task.generic = offered_gpus(["a.com/gpu=all", "a.com/nic=0", "a.com/gpu=1"].into_iter()).collect();
    task
}

fn host_config(option: &str) -> Result<Value, String> {
    request(&task(option), &TaskNetworks::default(), "box").map(|request| json!(request.host_config))
}

/// An option, a place in `HostConfig`, and its JSON.
#[rustfmt::skip]
const EFFECTS: &[(&str, &str, &str)] = &[
    ("privileged=true", "/Privileged", "true"),
    ("privileged=false", "/Privileged", "false"),
    ("device=/dev/a, /dev/b:r", "/Devices/1", r#"{"PathOnHost":"/dev/b","PathInContainer":"/dev/b","CgroupPermissions":"r"}"#),
    ("device=a.com/b=0:1", "/DeviceRequests/0/DeviceIDs", r#"["a.com/b=0:1"]"#),
    ("device-cgroup-rule=c 1:* r", "/DeviceCgroupRules", r#"["c 1:* r"]"#),
    ("gpus=1", "/DeviceRequests/0/DeviceIDs", r#"["a.com/gpu=1"]"#),
    ("gpus=all", "/DeviceRequests/0/Count", "-1"),
    ("publish-address=127.0.0.1:81,[::1]:81", "/PortBindings/81~1tcp", r#"[{"HostIp":"127.0.0.1","HostPort":"81"},{"HostIp":"::1","HostPort":"81"}]"#),
    ("publish-address=127.0.0.1:81", "/PortBindings/82~1tcp", r#"[{"HostIp":"","HostPort":"82"}]"#),
    ("ipc=host", "/IpcMode", r#""host""#),
    ("security-opt=systempaths=unconfined", "/MaskedPaths", "[]"),
    ("shm-size=1k", "/ShmSize", "1024"),
    ("cpuset-cpus=0,2", "/CpusetCpus", r#""0,2""#),
    ("device-write-bps=/dev/a:2k", "/BlkioDeviceWriteBps", r#"[{"Path":"/dev/a","Rate":2048}]"#),
];

#[test]
fn labels_become_the_options_of_docker_run() {
    for (option, place, wanted) in EFFECTS {
        assert_eq!(
            host_config(option).unwrap().pointer(place).unwrap().to_string(),
            *wanted,
            "{option}"
        );
    }
}

#[test]
fn wrong_values_are_refused_with_the_reason() {
    for (option, reason) in [
        ("priviledged=true", "is not one of privileged, device"),
        ("privileged", "empty"),
        ("privileged=yes", "true or false"),
        ("pid=container:a", "should be host"),
        ("device=/dev/dri/../sda", "without dots"),
        ("device=fuse", "absolute path"),
        ("gpus=0", "or all"),
        ("shm-size=-1", "a size"),
        ("publish-address=127.0.0.1", "83 needs mode=host"),
        ("publish-address=127.0.0.1:84", "no such port"),
    ] {
        let refusal = host_config(option).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn a_node_grants_only_what_its_list_names() {
    for (list, option, granted) in [
        ("uts", "privileged=true", false),
        ("uts", "ipc=host", false),
        ("uts", "shm-size=1g", true),
        ("uts", "publish-address=127.0.0.1:81", true),
        ("publish-address=10.0.0.1", "publish-address=10.0.0.1:81", true),
        ("publish-address=10.0.0.1", "publish-address=10.0.0.10", false),
        ("uts,privileged", "privileged=true", true),
        ("device", "device-cgroup-rule=a *:* rwm", false),
        ("device=/dev/a", "device=/dev/a:/dev/b:r", true),
        ("device=/dev/a", "device=/dev/a,/dev/b:/dev/a", false),
        ("device=/dev/dri/*", "device=/dev/dri/card0", true),
        ("cgroup-parent=/jobs/*", "cgroup-parent=/jobs/../x", false),
        ("all", "pid=host", true),
        ("all", "newer=1", false),
    ] {
        let allowed = AllowList::parse(&[list.into()]).unwrap();
        assert_eq!(
            admit(&task(option), &allowed).is_ok(),
            granted,
            "{option} by {list}"
        );
    }
    for wrong in ["", "*", "devices", "device=", "privileged=false"] {
        assert!(AllowList::parse(&[wrong.into()]).is_err(), "{wrong}");
    }
}

#[test]
fn no_mutated_label_passes_an_empty_list_with_rights() {
    let options: Vec<&str> = EFFECTS.iter().map(|(option, ..)| *option).collect();
    shoal_tests_mutate::mutations(&options, 2000, |input| {
        let option = String::from_utf8_lossy(input).into_owned();
        if let (Ok(host), Ok(())) = (host_config(&option), admit(&task(&option), &AllowList::default())) {
            assert!(
                host["Privileged"] == false && host["IpcMode"] != "host",
                "{option}"
            );
            for member in ["Devices", "DeviceRequests", "DeviceCgroupRules", "MaskedPaths"] {
                assert!(host[member].is_null(), "{option}");
            }
        }
        let _ = AllowList::parse(&[option]);
    });
}
