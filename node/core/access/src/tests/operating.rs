use super::{assert_verdict, grant, patched, typed};
use crate::{STACK_LABEL, operate};
use serde_json::{Value, json};
use shoal_api_types::access::Role;

fn stored() -> Value {
    json!({
        "Name": "a_web", "Labels": {STACK_LABEL: "a"}, "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {"Runtime": "container", "ContainerSpec": {
            "Image": "web:1@sha256:aa", "Env": ["B=2", "A=1"], "Args": ["serve", "--token=t"], "CapabilityDrop": ["ALL"],
        }},
    })
}

fn container(fields: Value) -> Value {
    json!({"TaskTemplate": {"ContainerSpec": fields}})
}

#[test]
fn an_operator_writes_back_what_it_read_and_no_hidden_value_is_stored() {
    let operator = grant(Role::Operator, &[]);
    let read = super::reading::shown(&operator, "/services/s", &json!({"Spec": stored()}))["Spec"].take();
    let update = |patch: &Value| {
        let sent = typed(patched(read.clone(), patch.clone()));
        operate::update(&operator, &typed(stored()), &sent, |_| ())
    };
    for patch in [
        json!({"Mode": {"Replicated": {"Replicas": 0}}}),
        json!({"TaskTemplate": {"ForceUpdate": 1}}),
        container(json!({"Image": "web:1"})),
    ] {
        assert_eq!(update(&patch), Ok(typed(patched(stored(), patch))));
    }
    for unchanged in [
        container(json!({"Env": ["A=[hidden]", "B=[hidden]"]})),
        json!({"TaskTemplate": {"Resources": {"Limits": {}}}}),
    ] {
        assert_eq!(update(&unchanged), Ok(typed(stored())));
    }
    for (patch, field) in [
        (container(json!({"Image": "web:2"})), "Image"),
        (container(json!({"Image": "web:1@sha256:bb"})), "Image"),
        // The right guess is refused like a wrong one.
        (container(json!({"Env": ["B=2", "A=1"]})), "Env"),
        (container(json!({"CapabilityDrop": []})), "CapabilityDrop"),
        (json!({"Labels": {STACK_LABEL: "b"}}), "Labels"),
        (json!({"Mode": {"Replicated": null, "Global": {}}}), "Mode"),
    ] {
        assert_verdict(update(&patch), field, &patch);
    }
}

#[test]
fn a_rollback_restores_no_access_that_was_removed() {
    let plugin = |value: &str| json!({"TaskTemplate": {"PluginSpec": {"privileges": [{"value": [value]}]}}});
    let bind = |source: &str| container(json!({"Mounts": [{"Type": "bind", "Source": source}]}));
    let privileged = |value: &str| container(json!({"Labels": {"shoal.run.privileged": value}}));
    let rollback = |current: Value, previous: &Value| {
        let [current, previous] = [current, previous.clone()].map(|patch| typed(patched(stored(), patch)));
        operate::rollback(&grant(Role::Operator, &[]), &current, &previous)
    };
    for (current, previous, expected) in [
        (json!({}), container(json!({"Image": "web:0"})), ""),
        (bind("/srv"), bind("/srv"), ""),
        (bind("/srv"), bind("/"), "restoring"),
        (plugin("/srv"), plugin("/"), "restoring the plugin privilege"),
        (privileged("false"), privileged("true"), "restoring"),
        (json!({}), json!({"Labels": {STACK_LABEL: "b"}}), "moving"),
    ] {
        assert_verdict(rollback(current, &previous), expected, &previous);
    }
    let current = container(json!({"Secrets": [{"SecretID": "kept"}]}));
    let previous = container(json!({"Secrets": [{"SecretID": "kept"}, {"SecretID": "removed"}]}));
    let added = rollback(current, &previous).unwrap();
    assert_eq!(added.task_template.secret_ids().collect::<Vec<_>>(), ["removed"]);
}
