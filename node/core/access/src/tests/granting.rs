use super::deploying::{container, labels, surroundings, web};
use super::{assert_verdict, grant, patched, typed};
use crate::deploy::Deployer;
use crate::{Verdict, confine, grants, operate, references};
use serde_json::{Value, json};
use shoal_api_types::access::{Grant, Role};
use shoal_api_types::labels::{GRANTED_FOLDERS, VOLUME_FOLLOW};
use shoal_api_types::swarm::{Service, ServiceSpec};

fn granted() -> Grant {
    let words = |text: &str| text.split(' ').map(String::from).collect();
    Grant {
        ports: words("80 81 127.0.0.1:53 10.0.0.5:9000 10.0.0.5:2377"),
        folders: words("/srv/a/* /media:ro /srv/outer /etc/localtime:ro"),
        ..grant(Role::Deployer, &["a"])
    }
}

fn spec(patch: &Value) -> ServiceSpec {
    typed(patched(web(), patch.clone()))
}

fn deploy(patch: &Value, stored: Option<&ServiceSpec>) -> Verdict<ServiceSpec> {
    let other = patched(bind("/srv/outer/db", false), port(81, ""));
    let services: Vec<Service> = typed(json!([{"Spec": patched(other, json!({"Labels": labels("b")}))}]));
    let deployer = Deployer {
        grant: &granted(),
        services: &services,
    };
    let mut spec = spec(patch);
    deployer.service(&mut spec, stored)?;
    references::check(deployer, &mut spec, stored, &surroundings())?;
    Ok(spec)
}

fn bind(source: &str, read_only: bool) -> Value {
    container(json!({"Mounts": [{"Type": "bind", "Source": source, "ReadOnly": read_only}]}))
}

fn port(number: u16, address: &str) -> Value {
    let port = json!({"EndpointSpec": {"Ports": [{"PublishedPort": number, "PublishMode": "host"}]}});
    match address {
        "" => port,
        _ => patched(
            port,
            container(json!({"Labels": {"shoal.run.publish-address": address}})),
        ),
    }
}

#[test]
fn a_deployer_has_the_granted_folders_and_ports_and_no_others() {
    let with = |source: &str, options: Value| {
        container(
            json!({"Mounts": [{"Type": "bind", "Source": source, "ReadOnly": true, "BindOptions": options}]}),
        )
    };
    let shm = |size: &str| container(json!({"Labels": {"shoal.run.shm-size": size}}));
    let device = json!({"DriverConfig": {"Options": {"o": "bind", "device": "/srv/a/db"}}});
    #[rustfmt::skip]
    let cases = [
        (bind("/srv/a/db", false), ""),
        (bind("/media", true), ""),
        (bind("/etc/localtime", true), ""),
        (bind("/media", false), "`shoal user update --folder-add /media USER`"),
        (bind("/srv/a/db/link", true), "--folder-add /srv/a/db/link:ro"),
        (bind("/srv/a/..", true), "needs the admin role"),
        (bind("/srv/a/db/../../../etc", true), "needs the admin role"),
        (bind("/srv/a/{{.Service.Labels.x}}", true), "needs the admin role"),
        (bind("/var/run/docker.sock", true), "needs the admin role"),
        (bind("/srv/outer", true), ""),
        (bind("/srv/outer", false), "a service binds a path inside"),
        (with("/srv/a/db", json!({"Propagation": "rshared"})), "propagation"),
        (with("/srv/a/db", json!({"Propagation": "rprivate", "ReadOnlyNonRecursive": true})), ""),
        (with("/media", json!({"ReadOnlyNonRecursive": true})), "mounts inside"),
        (container(json!({"Mounts": [{"Source": "/srv/a/db"}]})), "needs the admin role"),
        (container(json!({"Mounts": [{"Type": "volume", "Source": "a_x", "VolumeOptions": device}]})), "volume option"),
        (json!({"Labels": {VOLUME_FOLLOW: "/srv/a/db"}}), ""),
        (json!({"Labels": {VOLUME_FOLLOW: "/srv/b"}}), "may contain only"),
        (port(80, ""), ""),
        (port(80, "127.0.0.1"), ""),
        (port(53, "127.0.0.1:53"), ""),
        (port(8080, "127.0.0.1:8080,[::1]:8080"), ""),
        (port(9000, "10.0.0.5"), ""),
        (port(53, ""), "--port-add 53 "),
        (port(53, "127.0.0.1:54"), "--port-add 53 "),
        (port(80, "10.0.0.5"), "--port-add 10.0.0.5:80 "),
        (port(0, "fd00::1"), "--port-add '[fd00::1]:0' "),
        (port(8080, "nowhere"), "needs the admin role"),
        (port(81, ""), "publishing port 81 needs the admin role"),
        (port(2377, "10.0.0.5"), "publishing port 2377 needs the admin role"),
        (shm("4g"), ""),
        (shm("4097m"), "needs the admin role"),
        (json!({"Labels": {"shoal.run.shm-size": "1g"}}), "needs the admin role"),
    ];
    for (patch, expected) in cases {
        assert_verdict(deploy(&patch, None), expected, &patch);
    }
    let admins = spec(&port(25, "127.0.0.1"));
    for (patch, expected) in [(port(25, "127.0.0.1"), ""), (port(25, ""), "--port-add 25 ")] {
        assert_verdict(deploy(&patch, Some(&admins)), expected, &patch);
    }
}

#[test]
fn one_command_grants_all_that_is_missing() {
    let specs = [
        bind("/data", true),
        bind("/data/", false),
        port(443, ""),
        port(80, ""),
    ]
    .map(|it| spec(&it));
    let denied = grants::check(&granted(), specs.iter().map(|spec| (spec, None))).unwrap_err();
    assert_eq!(
        denied.for_user("ci"),
        "an admin must grant its host paths and published ports, with `shoal user update --folder-add /data --port-add 443 ci`"
    );
}

#[test]
fn a_deployer_cannot_hide_its_binds_from_the_nodes() {
    let listed = |patch: Value, stored: Option<&ServiceSpec>| {
        let forged = patched(patch, container(json!({"Labels": {GRANTED_FOLDERS: "/other"}})));
        let container = deploy(&forged, stored).unwrap().task_template.container_spec;
        container
            .unwrap()
            .labels
            .remove(GRANTED_FOLDERS)
            .unwrap_or_default()
    };
    let own = deploy(&bind("/srv/a/db", false), None).unwrap();
    let admins = spec(&bind("/srv/a/db", true));
    assert_eq!(listed(bind("/srv/a/db/", false), None), "/srv/a/db");
    assert_eq!(listed(bind("/srv/a/db", false), Some(&own)), "/srv/a/db");
    assert_eq!(listed(bind("/srv/a/db", false), Some(&admins)), "/srv/a/db");
    assert_eq!(listed(bind("/srv/a/db", true), Some(&admins)), "");
    assert_eq!(listed(bind("/etc/localtime", true), None), "");
    assert_eq!(listed(json!({}), Some(&own)), "");
}

#[test]
fn exec_and_rollback_follow_the_grant() {
    for (source, writes, expected) in [
        ("/srv/a/db", true, ""),
        ("/media", false, ""),
        ("/media", true, "mount"),
    ] {
        let inspect = json!({"Mounts": [{"Type": "bind", "Source": source, "RW": writes}]});
        assert_verdict(
            confine::check_container(&granted(), &typed(inspect.clone())),
            expected,
            &inspect,
        );
        for (words, expected) in [("rw,bind", expected), ("addr=192.0.2.1", "")] {
            let volume = json!({"Options": {"o": words, "device": source}});
            let mount = typed(json!({"Type": "volume", "RW": writes}));
            let verdict = confine::check_mounted_volume(&granted(), &mount, &typed(volume.clone()));
            assert_verdict(verdict, expected, &volume);
        }
        let previous = bind(source, !writes);
        let restored = operate::rollback(&granted(), &spec(&json!({})), &spec(&previous));
        assert_verdict(restored, expected, &previous);
    }
}
