//! Groups, generated volumes, project files, plans and records. The user has stack `a`; `a_b` and `a_old` are others'.

use super::deploying::{as_deployer, container, deploy, labels, surroundings, task, volume, web};
use super::{assert_verdict, grant, patched, typed};
use crate::references::Surroundings;
use crate::{View, admit, operate, plan};
use serde_json::{Value, json};
use shoal_api_types::access::Role;
use shoal_api_types::swarm::{CopyState, VolumePlanRequest, VolumeRecord};

fn label(key: &str, value: &str) -> Value {
    json!({"Labels": {key: value}})
}

fn record(name: &str, user: &str, stack: &str) -> Value {
    json!({"Name": name, "LastUser": user, "Stack": stack})
}

/// Stack `a_old` was removed, and one of its nodes is down.
fn around() -> Surroundings {
    let mut around = surroundings();
    around.volumes.extend(typed::<Vec<_>>(json!([
        {"Name": "a_old_db.1.data-1", "Labels": labels("a_old"), "Driver": "local"},
        {"Name": "a_bare.1.data-1", "Driver": "local"},
        {"Name": "a_adopted.1.data-1", "Driver": "local"},
        {"Name": "a_nfs.1.data-1", "Labels": labels("a"), "Driver": "local", "Options": {"device": "/"}},
    ])));
    around.records = typed(json!([
        record("a_adopted.1.data-1", "a_adopted.1", "a"),
        record("a_old_far.2.data-1", "a_old_far.2", "a_old"),
        record("a_old_data", "a_old_far.2", "a_old"),
        record("a_root", "a_web.1", "a"),
    ]));
    around
}

#[test]
fn only_an_admin_removes_a_kept_version() {
    assert!(crate::check_removal("n1/a_data.until1790000000", &[]).is_err());
    assert!(crate::check_removal("a_data.until-monday", &[]).is_ok());
    let copy = |node: &str, state| VolumeRecord {
        name: "a_data".into(),
        node: node.into(),
        state,
        ..VolumeRecord::default()
    };
    let records = [copy("n1", CopyState::Outdated), copy("n2", CopyState::Current)];
    let names = [
        "n1/a_data",
        "a_data",
        "id-of-n1/a_data",
        "n2/a_data",
        "n1/a_other",
    ];
    let allowed = names.map(|name| crate::check_removal(name, &records).is_ok());
    assert_eq!(allowed, [false, false, false, true, true]);
}

#[test]
fn labels_refer_only_to_the_own_stack() {
    let group = |name| label("shoal.volumes.group", name);
    let follow = |name| label("shoal.volumes.follow", name);
    let network_of = |name| {
        patched(
            container(label("shoal.network-of", name)),
            task(json!({"Networks": []})),
        )
    };
    for (patch, expected) in [
        (group("a-12ab"), ""),
        (group("a-b-12ab"), "must be \"a-\""),
        (group("a_b-12ab"), "must be \"a-\""),
        (group("a"), "must be \"a-\""),
        (follow("a_data"), ""),
        (follow("/srv/data"), "may contain only"),
        (follow("b_data"), "must begin"),
        (follow("a_b_data"), "another stack"),
        (follow("a_old_data"), "another owner"),
        (network_of("a_vpn"), ""),
        (network_of("a_later"), ""),
        (network_of(""), "must begin"),
        (network_of("b_vpn"), "must begin"),
        (network_of("a_b_db"), "another stack"),
        (network_of("a_stray"), "another stack"),
        (network_of("a_agent"), "access to its host"),
    ] {
        assert_verdict(deploy(patch.clone(), None, &around()), expected, &patch);
    }
}

#[test]
fn no_name_leads_to_another_stacks_generated_volumes() {
    let service = |name: &str| patched(json!({"Name": name}), label("shoal.compose", "true"));
    for (patch, expected) in [
        (service("a_web"), ""),
        (service("a_adopted"), ""),
        (service("a_old"), ""),
        (service("a_old_db"), "another owner"),
        (service("a_old_far"), "another owner"),
        (service("a_bare"), "another owner"),
        (service("a_nfs"), "driver or options"),
        (volume("a_adopted.1.data-1"), ""),
        (volume("a_old_db.1.data-1"), "another owner"),
        (volume("a_old_far.{{.Task.Slot}}.data-1"), "another owner"),
        (volume("a_b_db.1.data-1"), "another stack"),
        (volume("a_agent.1.not-yet"), "access to its host"),
        (volume("a_agent{{.Task.Slot}}"), ""),
        (volume("a_root"), "another owner"),
    ] {
        assert_verdict(deploy(patch.clone(), None, &around()), expected, &patch);
    }
    // The label is what makes a node mount them.
    let stored = json!({"Name": "a_old_db"});
    assert!(deploy(stored.clone(), None, &around()).is_ok());
    assert!(deploy(service("a_old_db"), Some(stored), &around()).is_err());
}

#[test]
fn only_the_own_project_files_are_mounted() {
    let files = |stack: &str| format!("shoal-files:{stack}@sha256:{}", "1".repeat(64));
    let image =
        |source: &str| container(json!({"Mounts": [{"Type": "image", "Source": source, "ReadOnly": true}]}));
    let seeded = |source: &str| {
        let options = label("shoal.project-files", source);
        container(json!({"Mounts": [{"Type": "volume", "Source": "a_bind.data", "VolumeOptions": options}]}))
    };
    for (patch, expected) in [
        (image(&files("a")), ""),
        (seeded(&files("a")), ""),
        (seeded("none"), ""),
        (image(&files("a_b")), "another stack"),
        (seeded(&files("a_b")), "another stack"),
        (image(&format!("sha256:{}", "1".repeat(64))), "mount"),
        (image("shoal-files:a"), "mount"),
    ] {
        assert_verdict(deploy(patch.clone(), None, &around()), expected, &patch);
    }
}

#[test]
fn a_rollback_is_judged_by_the_labels_that_it_restores() {
    let spec = |patch| typed(patched(web(), patch));
    let follows = label("shoal.volumes.follow", "/srv");
    for (current, is_judged) in [(follows.clone(), false), (json!({}), true)] {
        let added = operate::rollback(&Default::default(), &spec(current), &spec(follows.clone()));
        let labels = added.unwrap().labels;
        assert_eq!(labels.contains_key("shoal.volumes.follow"), is_judged);
    }
}

fn planned(request: &Value) -> crate::Verdict<VolumePlanRequest> {
    let mut request = typed(request.clone());
    as_deployer(|deployer| plan::check(deployer, &mut request, &around()))?;
    Ok(request)
}

#[test]
fn a_plan_names_only_the_own_data() {
    let with = |patch| json!({"Services": [patched(web(), patch)], "DataNode": "n1", "Reserve": true});
    let also = |fields| patched(with(json!({})), fields);
    let bind = container(json!({"Mounts": [{"Type": "bind", "Source": "/srv"}]}));
    for (request, expected) in [
        (with(volume("a_data")), ""),
        (with(task(json!({"Networks": [{"Target": "a_not-yet"}]}))), ""),
        (with(bind), "service a_web: an admin must grant"),
        (with(volume("a_old_data")), "another owner"),
        (with(volume("a_scripts")), "access to its host"),
        (with(label("shoal.volumes.group", "b-1")), "must be"),
        (with(json!({"Labels": labels("a_b")})), "user's stacks"),
        (with(json!({"Name": "a_stray"})), "another stack"),
        (also(json!({"Pruned": ["a_vpn"], "External": ["a_data"]})), ""),
        (also(json!({"Pruned": ["a_b_db"]})), "not in the user's stacks"),
        (also(json!({"External": ["b_data"]})), "must begin"),
        (also(json!({"External": ["/etc"]})), "may contain only"),
        (json!({"External": ["a_data"]}), "no service"),
    ] {
        assert_verdict(planned(&request), expected, &request);
    }
    let agent = container(json!({"CapabilityAdd": ["CAP_SYS_ADMIN"]}));
    let admins = with(patched(
        patched(agent, volume("a_scripts")),
        json!({"Name": "a_agent"}),
    ));
    assert_eq!(planned(&admins).unwrap().services, []);
}

#[test]
fn records_are_shown_by_stack_and_changed_by_admins() {
    let records = json!([
        record("a_data", "a_db.1", "a"),
        record("a_new", "", ""),
        record("custom", "a_db.1", "a"),
        record("custom", "", ""),
        record("custom", "b_db.1", "b"),
        record("a_b_found", "", ""),
        record("a_lent", "db.1", ""),
        record("/srv/a_x", "", ""),
        record("found", "", ""),
    ]);
    let shown = |role, stacks: &[&str]| {
        let grant = grant(role, stacks);
        let rule = admit(&grant, "GET", "/shoal/volume-records").unwrap().rule;
        let body = View(&grant).response(rule, records.to_string().as_bytes());
        serde_json::from_slice::<Vec<VolumeRecord>>(&body.unwrap()).unwrap()
    };
    let all: Vec<VolumeRecord> = typed(records.clone());
    assert_eq!(shown(Role::Viewer, &[]), all);
    assert_eq!(shown(Role::Deployer, &["a"]), all[..4]);
    let deployer = grant(Role::Deployer, &["*"]);
    assert!(View(&deployer).record_name("/etc").is_err());
    for action in ["use", "release", "moves"] {
        let path = format!("/shoal/volume-records/{action}");
        assert_verdict(admit(&deployer, "POST", &path), "admin role", &json!(path));
    }
}
