use super::{assert_verdict, grant, patched, typed};
use crate::deploy::Deployer;
use crate::references::{self, Surroundings};
use crate::{STACK_LABEL, Verdict, confine};
use serde_json::{Value, json};
use shoal_api_types::access::Role;
use shoal_api_types::swarm::{Service, ServiceSpec};

pub(super) fn labels(stack: &str) -> Value {
    json!({STACK_LABEL: stack})
}

pub(super) fn web() -> Value {
    json!({
        "Name": "a_web", "Labels": labels("a"),
        "TaskTemplate": {"ContainerSpec": {"Image": "web"}, "Networks": [{"Target": "a_default", "Aliases": ["web"]}]},
    })
}

pub(super) fn task(fields: Value) -> Value {
    json!({"TaskTemplate": fields})
}

pub(super) fn container(fields: Value) -> Value {
    task(json!({"ContainerSpec": fields}))
}

pub(super) fn volume(name: &str) -> Value {
    container(json!({"Mounts": [{"Type": "volume", "Source": name}]}))
}

fn port(number: u16) -> Value {
    json!({"EndpointSpec": {"Ports": [{"PublishedPort": number}]}})
}

/// Stack `a_b` is another user's, and an admin gave `a_agent` a capability.
fn services() -> Vec<Service> {
    let agent = json!({
        "CapabilityAdd": ["CAP_SYS_ADMIN"], "Mounts": [{"Type": "volume", "Source": "a_scripts"}],
        "Configs": [{"ConfigID": "c1", "ConfigName": "a_script"}],
    });
    typed(json!([
        {"Spec": patched(json!({"Name": "a_b_db", "Labels": labels("a_b")}), volume("a_lent-{{.Node.ID}}"))},
        {"Spec": patched(json!({"Name": "a_agent", "Labels": {STACK_LABEL: "a", "shoal.compose": "true"}}), container(agent))},
        {"Spec": {"Name": "a_vpn", "Labels": labels("a")}},
        {"Spec": {"Name": "a_stray"}},
    ]))
}

pub(super) fn surroundings() -> Surroundings {
    let file = |id: &str, stack: &str| json!({"ID": id, "Spec": {"Labels": labels(stack)}});
    Surroundings {
        networks: typed(json!([
            {"Id": "n1", "Name": "a_default", "Labels": labels("a")},
            {"Id": "n2", "Name": "a_b_default", "Labels": labels("a_b")},
            {"Id": "n3", "Name": "proxy", "Labels": {"shoal.shared-with": "x, a"}},
            {"Id": "n4", "Name": "private", "Labels": {"shoal.shared-with": "x"}},
        ])),
        secrets: typed(json!([file("s1", "a"), file("s2", "a_b")])),
        configs: typed(json!([file("c1", "a"), file("c2", "a_b")])),
        volumes: typed(json!([
            {"Name": "a_data", "Labels": labels("a"), "Driver": "local"},
            {"Name": "a_etc", "Labels": labels("a"), "Driver": "local", "Options": {"device": "/etc"}},
            {"Name": "a_root"}, {"Name": "a_v1"},
        ])),
        records: Vec::new(),
        volumes_incomplete: false,
        containers: typed(json!([{"Ports": [{"PublicPort": 5432}]}])),
        daemon_ports: vec![4000],
    }
}

pub(super) fn as_deployer<T>(judge: impl FnOnce(Deployer<'_>) -> T) -> T {
    judge(Deployer {
        grant: &grant(Role::Deployer, &["a", "team-*"]),
        services: &services(),
    })
}

pub(super) fn deploy(patch: Value, stored: Option<Value>, around: &Surroundings) -> Verdict<ServiceSpec> {
    let mut spec: ServiceSpec = typed(patched(web(), patch));
    let stored: Option<ServiceSpec> = stored.map(|patch| typed(patched(web(), patch)));
    as_deployer(|deployer| {
        deployer.service(&mut spec, stored.as_ref())?;
        references::check(deployer, &mut spec, stored.as_ref(), around)
    })?;
    Ok(spec)
}

#[test]
fn a_service_reaches_neither_the_host_nor_another_stack() {
    let mount = |mount: Value| container(json!({"Mounts": [mount]}));
    let options =
        |options: Value| mount(json!({"Type": "volume", "Source": "a_x", "VolumeOptions": options}));
    let privileges = |privileges: Value| container(json!({"Privileges": privileges}));
    let network = |network: Value| task(json!({"Networks": [network]}));
    #[rustfmt::skip]
    let cases = [
        (json!({}), ""),
        (json!({"Labels": {"traefik.enable": "true", "shoal.volumes.affinity": "none"}}), ""),
        (json!({"Name": "web"}), "must begin with \"a_\""),
        (json!({"Name": "a_b_web"}), "belongs to another stack"),
        (json!({"Name": "a_c_web"}), ""),
        (json!({"Labels": labels("a_b")}), "one of the user's stacks"),
        (json!({"Labels": labels("team-{{x}}")}), "one of the user's stacks"),
        (json!({"Labels": {STACK_LABEL: "", "com.docker.compose.project": "a"}}), "one of the user's stacks"),
        (container(json!({"Labels": labels("a_b")})), "another stack"),
        (container(json!({"Labels": {"com.docker.compose.project": "b"}})), "label"),
        (container(json!({"Labels": {"shoal.run.privileged": "true"}})), "label"),
        (container(json!({"labels": {"SHOAL.run.pid": "host"}})), "label"),
        (mount(json!({"Type": "bind", "Source": "/"})), "mount"),
        (mount(json!({"Source": "/"})), "mount"),
        (mount(json!({"Type": "Volume", "Source": "b"})), "mount"),
        (mount(json!({"Type": "npipe"})), "mount"),
        (mount(json!({"Type": "image"})), "mount"),
        (mount(json!({"Type": "cluster"})), "mount"),
        (mount(json!({"Type": "tmpfs"})), ""),
        (mount(json!({"Type": "tmpfs", "TmpfsOptions": {"Options": [["dev"]]}})), "tmpfs option"),
        (mount(json!({"Type": "tmpfs", "TmpfsOptions": {"Options": [["uid", "1000"]]}})), ""),
        (container(json!({"ShoalHooks": {"PostStart": [{"Command": ["a"], "User": "root"}]}})), ""),
        (container(json!({"ShoalHooks": {"PreStop": [{"Command": ["a"], "Privileged": true}]}})), "privileged hook"),
        (options(json!({"DriverConfig": {"Options": {"device": "/"}}})), "volume option"),
        (options(json!({"DriverConfig": {"Name": "rclone"}})), "volume driver"),
        (options(json!({"Labels": labels("a_b")})), "another stack"),
        (volume(""), ""),
        (volume("a_data"), ""),
        (volume("a_db_data"), ""),
        (volume("a_db-{{.Task.Slot}}"), ""),
        (volume("b_data"), "must begin"),
        (volume("a_b_data"), "belongs to another stack"),
        (volume("a_root"), "another owner"),
        (volume("a_v{{.Task.Slot}}"), "another owner"),
        (volume("a_lent-x"), "another owner"),
        (volume("a_scripts"), "access to its host"),
        (volume("a_{{.Service.Labels.x}}"), "may contain only"),
        (volume("a_/../b"), "may contain only"),
        (container(json!({"CapabilityAdd": ["CAP_NET_ADMIN"]})), "capability"),
        (container(json!({"CapabilityAdd": ["ALL"]})), "capability"),
        (container(json!({"CapabilityAdd": ["CAP_NET_BIND_SERVICE", "chown"]})), ""),
        (container(json!({"CapabilityDrop": ["ALL"], "OomScoreAdj": 5})), ""),
        (container(json!({"OomScoreAdj": -1})), "OOM"),
        (container(json!({"Sysctls": {"net.core.somaxconn": "9"}})), ""),
        (container(json!({"Sysctls": {"kernel.core_pattern": "x"}})), "sysctl"),
        (container(json!({"Ulimits": [{"Name": "rtprio"}]})), "ulimit"),
        (container(json!({"DNSConfig": {"Nameservers": ["::ffff:127.0.0.1"]}})), "DNS"),
        (privileges(json!({"NoNewPrivileges": true, "CredentialSpec": null})), ""),
        (privileges(json!({"Seccomp": {"Mode": "custom"}})), "seccomp"),
        (privileges(json!({"AppArmor": {"Mode": "disabled"}})), "AppArmor"),
        (privileges(json!({"SELinuxContext": {"Disable": true}})), "SELinux"),
        (privileges(json!({"CredentialSpec": {"File": "x"}})), "credential"),
        (container(json!({"Secrets": [{"SecretID": "s1"}], "Configs": [{"ConfigID": "c1"}]})), ""),
        (container(json!({"Secrets": [{"SecretID": "s2", "SecretName": "a_key"}]})), "not in the user's stacks"),
        (container(json!({"Configs": [{"ConfigID": "c2"}]})), "not in the user's stacks"),
        (container(json!({"Configs": [{"ConfigID": "c1", "Runtime": {}}]})), "runtime"),
        (task(json!({"Runtime": "plugin", "PluginSpec": {}})), "runtime"),
        (task(json!({"LogDriver": {"Name": "syslog"}})), "log driver"),
        (task(json!({"LogDriver": {"Options": {"syslog-address": "unix:///x"}}})), "log option"),
        (task(json!({"Resources": {"Reservations": {"GenericResources": [{}]}}})), "generic"),
        (task(json!({"Networks": []})), "default bridge"),
        (network(json!({"Target": "none"})), ""),
        (network(json!({"Target": "host"})), "host's network"),
        (network(json!({"Target": "bridge"})), "not in the user's stacks"),
        (network(json!({"Target": "n2"})), "not in the user's stacks"),
        (network(json!({"Target": "private"})), "not in the user's stacks"),
        (network(json!({"Target": "n1", "DriverOpts": {"x": "y"}})), "network option"),
        (network(json!({"Target": "proxy", "Aliases": ["a_www"]})), ""),
        (network(json!({"Target": "proxy", "Aliases": ["db"]})), "shared network"),
        (task(json!({"Networks": [{"Target": "proxy"}], "ContainerSpec": {"Hostname": "db"}})), "shared network"),
        (json!({"Networks": [{"Target": "n2"}]}), "not in the user's stacks"),
        (port(0), ""),
        (port(8080), ""),
        (port(22), "--port-add 22"),
        (port(2377), "port 2377"),
        (port(4000), "port 4000"),
        (port(5432), "port 5432"),
    ];
    for (patch, expected) in cases {
        assert_verdict(deploy(patch.clone(), None, &surroundings()), expected, &patch);
    }
}

#[test]
fn a_judged_service_names_its_networks_by_id_and_labels_its_parts() {
    let shared = task(json!({"Networks": [{"Target": "proxy", "Aliases": ["web"]}]}));
    let spec = deploy(patched(shared, volume("a_data")), None, &surroundings()).unwrap();
    let task = &serde_json::to_value(spec).unwrap()["TaskTemplate"];
    assert_eq!(task["Networks"], json!([{"Target": "n3"}]));
    assert_eq!(task["ContainerSpec"]["Labels"], labels("a"));
    assert_eq!(
        task["ContainerSpec"]["Mounts"][0]["VolumeOptions"]["Labels"],
        labels("a")
    );
}

#[test]
fn an_update_keeps_its_stack_and_an_admins_ports() {
    let bind = container(json!({"Mounts": [{"Type": "bind", "Source": "/"}]}));
    let around = Surroundings {
        volumes_incomplete: true,
        ..surroundings()
    };
    for (stored, patch, expected) in [
        (port(443), port(443), ""),
        (port(443), port(80), "--port-add 80"),
        (json!({}), json!({"Labels": labels("team-1")}), "moving"),
        (json!({}), json!({"Name": "a_other"}), "renaming"),
        (bind.clone(), bind.clone(), "mount"),
        (bind, json!({}), "changing a service with"),
        (json!({}), volume("a_new"), ""),
        (json!({}), volume("a_etc"), "driver or options"),
        (volume("a_etc"), volume("a_etc"), ""),
        (json!({}), volume("a_c_new"), "unreachable"),
        (volume("a_c_old"), volume("a_c_old"), ""),
    ] {
        assert_verdict(deploy(patch.clone(), Some(stored), &around), expected, &patch);
    }
}

#[test]
fn a_network_is_a_plain_overlay() {
    let network =
        json!({"Name": "a_net", "Driver": "overlay", "Labels": labels("a"), "IPAM": {"Driver": "default"}});
    for (patch, expected) in [
        (json!({"Attachable": true, "Options": {"encrypted": ""}}), ""),
        (json!({"Name": "host"}), "must begin"),
        (json!({"Driver": "macvlan"}), "not an overlay"),
        (json!({"Driver": ""}), "not an overlay"),
        (json!({"Ingress": true}), "ingress"),
        (json!({"ConfigFrom": {"Network": "lan"}}), "configuration"),
        (json!({"IPAM": {"Config": [{"Subnet": "10.0.0.0/8"}]}}), "subnet"),
        (
            json!({"Options": {"com.docker.network.driver.overlay.vxlanid_list": "4097"}}),
            "option",
        ),
        (json!({"Labels": {"shoal.shared-with": "*"}}), "label"),
    ] {
        let request = typed(patched(network.clone(), patch.clone()));
        assert_verdict(
            as_deployer(|deployer| deployer.network(&request)),
            expected,
            &patch,
        );
    }
}

#[test]
fn a_secret_or_config_feeds_only_confined_services() {
    let file = |name: &str| json!({"Name": name, "Labels": labels("a")});
    for (patch, expected) in [
        (json!({"Templating": {"Name": "golang"}}), ""),
        (json!({"Templating": {"Name": "other"}}), "template"),
        (json!({"Driver": {"Name": "vault"}}), "secret driver"),
        (json!({"Name": "key"}), "must begin"),
    ] {
        let spec = typed(patched(file("a_key"), patch.clone()));
        assert_verdict(
            as_deployer(|deployer| deployer.secret(&spec, None)),
            expected,
            &patch,
        );
    }
    for (id, name, expected) in [
        ("c7", "a_page", ""),
        ("c1", "a_x", "host"),
        ("c8", "a_script", "host"),
    ] {
        let spec = typed(file(name));
        let verdict = as_deployer(|deployer| deployer.config(&spec, Some((id, &spec))));
        assert_verdict(verdict, expected, &file(name));
    }
}

#[test]
fn exec_enters_only_confined_containers() {
    let host = |fields: Value| json!({"HostConfig": fields});
    for (inspect, expected) in [
        (
            host(json!({"IpcMode": "private", "SecurityOpt": ["no-new-privileges=true"]})),
            "",
        ),
        (host(json!({"Privileged": true})), "privileges"),
        (host(json!({"CapAdd": ["SYS_ADMIN"]})), "capability"),
        (host(json!({"PidMode": "host"})), "namespace"),
        (host(json!({"NetworkMode": "container:x"})), "network"),
        (host(json!({"MaskedPaths": []})), "system paths"),
        (host(json!({"Devices": [{}]})), "device"),
        (json!({"Mounts": [{"Type": "bind"}]}), "bind"),
    ] {
        assert_verdict(
            confine::check_container(&grant(Role::Operator, &[]), &typed(inspect.clone())),
            expected,
            &inspect,
        );
    }
    let exec = json!({"privileged": true});
    assert_verdict(confine::check_exec(&typed(exec.clone())), "privileged", &exec);
}
