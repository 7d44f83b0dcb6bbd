//! A marker in every string of every response, read in every role.

use super::grant;
use super::marked::{Source, TYPES, leaves};
use super::reading::shown;
use crate::{RULES, Reply, Subject, View};
use serde_json::{Value, json};
use shoal_api_types::access::Role;
use std::collections::BTreeSet;
use std::path::Path;

/// The routes that return a type, its file and its name.
#[rustfmt::skip]
const RESPONSES: &[(&str, &str, &str)] = &[
    ("/info", "system.rs", "Info"),
    ("/system/df", "system.rs", "DiskUsage"),
    ("/containers/json", "container/summary.rs", "ContainerSummary"),
    ("/containers/{id}/json", "container/inspect.rs", "ContainerInspect"),
    ("/containers/{id}/top", "container/answers.rs", "TopResponse"),
    ("/exec/{id}/json", "exec.rs", "ExecInspect"),
    ("/images/json", "image.rs", "ImageSummary"),
    ("/images/{*name}/json", "image.rs", "ImageInspect"),
    ("/images/{*name}/history", "image.rs", "HistoryItem"),
    ("/networks /networks/ /networks/{id}", "network.rs", "Network"),
    ("/volumes", "volume.rs", "VolumeListResponse"),
    ("/volumes/{*name}", "volume.rs", "Volume"),
    ("/services /services/{id}", "swarm/service.rs", "Service"),
    ("/services/{id}/explain", "swarm/explanation.rs", "ServiceExplanation"),
    ("/shoal/backups", "backup/source.rs", "SourceStatus"),
    ("/shoal/data", "backup/list.rs", "DataList"),
    ("/shoal/ingress", "ingress.rs", "IngressStatus"),
    ("/shoal/ingress/ca", "ingress.rs", "InternalRoot"),
    ("/shoal/standbys", "swarm/standby.rs", "StandbyStatus"),
    ("/tasks /tasks/{id} /containers/{id}/json", "swarm/task.rs", "Task"),
    ("/secrets /secrets/{id}", "swarm/secret.rs", "Secret"),
    ("/configs /configs/{id}", "swarm/secret.rs", "Config"),
    ("/nodes /nodes/{id}", "swarm/node.rs", "Node"),
    ("/shoal/volume-records", "swarm/volume_record.rs", "VolumeRecord"),
    ("/shoal/unused/images /shoal/unused/volumes /shoal/unused/networks", "unused.rs", "UnusedList"),
    ("/shoal/stacks/{stack}/revisions", "swarm/stack_revision.rs", "StackHistory"),
    ("/shoal/status", "monitor.rs", "StatusResponse"),
    ("/shoal/history", "monitor.rs", "HistoryResponse"),
    ("/shoal/problems", "problems.rs", "ProblemList"),
];

/// The reads that are sent as they are, since they hold no part of a spec. A stack's progress has what its own user has read.
const UNFILTERED: &str = "/_ping /version /distribution/{*name}/json /containers/{id}/logs /containers/{id}/stats
    /containers/{id}/attach/ws /services/{id}/logs /tasks/{id}/logs /shoal/networks/doctor /swarm/doctor /shoal/whoami
    /shoal/metrics/targets /shoal/stacks/{stack}/progress /shoal/build-contexts/chunks /shoal/project-files/chunks";

/// Hidden from all, except in the specs that a deployer writes.
const OPTIONS: &str = "Driver.options LogConfig.config DeviceRequest.options EndpointSettings.driver_opts
    NetworkAttachmentConfig.driver_opts Network.options Ipam.options Volume.options Volume.status ExternalCa.options
    ContainerSpec.pull_auth PluginSpec.pull_auth CaConfig.signing_ca_key Descriptor.urls Descriptor.data
    ServiceSpec.unknown TaskSpec.unknown ContainerSpec.unknown Problem.detail Failure.message
    UnsavedPath.message IngressSettings.email IngressSettings.acme_directory IngressSettings.eab_key_id";
/// Objects without a type, in whose place a string is not expected.
const UNTYPED: &str =
    "Storage.root_fs ImageInspect.container_config SwarmNetwork.spec SwarmNetwork.ipam_options";
/// A deployer reads these of its containers too.
const VALUES: &str = "Config.env Config.cmd Config.entrypoint Config.on_build HealthConfig.test HealthcheckResult.output
    ContainerInspect.path ContainerInspect.args ContainerSummary.command ProcessConfig.entrypoint ProcessConfig.arguments
    ImageConfig.env ImageConfig.cmd ImageConfig.entrypoint ImageConfig.on_build HistoryItem.created_by BuildCache.description
    ContainerSpec.env ContainerSpec.command ContainerSpec.args Hook.env Hook.command
    PluginSpec.env SecretSpec.data ConfigSpec.data
    Info.http_proxy Info.https_proxy RegistryServiceConfig.mirrors IndexInfo.mirrors Runtime.runtime_args ExternalCa.url";
/// Hidden from the discovery role only.
const ERRORS: &str =
    "State.error TaskStatus.err TaskStatus.stop_reason ContainerStatus.warnings ResolvedImage.detail
    UpdateStatus.message";

fn has(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

fn is_hidden(role: Role, kind: &str, pointer: &str, field: &str) -> bool {
    let is_option = has(OPTIONS, field) || has(UNTYPED, field);
    match (role, kind) {
        _ if pointer.starts_with("/Backups/") => is_option,
        (Role::Deployer, "service" | "config") => false,
        (Role::Deployer, "task") if pointer.starts_with("/Spec/") => false,
        (Role::Deployer, "container" | "exec" | "task") => is_option,
        _ => is_option || has(VALUES, field) || (role == Role::Discovery && has(ERRORS, field)),
    }
}

#[test]
fn each_field_is_shown_or_hidden_on_purpose() {
    let (source, mut wrong) = (Source::read(), BTreeSet::new());
    for (patterns, file, name) in RESPONSES {
        let mut marked = source.marked(Path::new(file), name, "");
        if *name == "Network" {
            marked["Labels"][crate::STACK_LABEL] = "a".into();
        }
        for rule in RULES
            .iter()
            .filter(|rule| rule.reply != Reply::Opaque && has(patterns, rule.pattern))
        {
            for role in Role::ALL
                .into_iter()
                .filter(|role| (rule.role..Role::Admin).contains(role))
            {
                let mut read = marked.clone();
                View(&grant(role, &["a"])).redact(Subject::of(rule.kind), rule.shape, &mut read);
                for (pointer, value) in leaves(&marked, "") {
                    let field = value.as_str().unwrap_or_default().trim_start_matches("KEY=");
                    let found = read.pointer(&pointer);
                    if !is_hidden(role, rule.kind, &pointer, field) {
                        wrong.extend(
                            (found != Some(value)).then(|| format!("{rule:?} lacks {pointer} ({field})")),
                        );
                    } else if found.is_some_and(|found| found.to_string().contains(field)) {
                        wrong.insert(format!("{rule:?} shows {pointer} to the role {role}"));
                    }
                }
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "list each field in src/shapes, or here as hidden: {wrong:#?}"
    );
}

#[test]
fn every_route_below_admin_is_covered() {
    let is_covered = |rule: &crate::Rule| match rule.reply {
        Reply::Opaque => rule.method != "GET" || has(UNFILTERED, rule.pattern),
        Reply::Events => true,
        _ => RESPONSES.iter().any(|(patterns, ..)| has(patterns, rule.pattern)),
    };
    let missing: Vec<_> = RULES
        .iter()
        .filter(|rule| rule.role < Role::Admin && !is_covered(rule))
        .collect();
    assert!(
        missing.is_empty(),
        "add a reply, a shape and a row of RESPONSES: {missing:?}"
    );
}

#[test]
fn dockers_responses_keep_their_fields() {
    for (path, golden) in [
        ("/info", "info_swarm"),
        ("/containers/json", "container_list"),
        ("/containers/c/json", "container_inspect"),
        ("/images/i/json", "image_inspect_v1.42"),
        ("/networks", "network_swarm_list"),
        ("/services", "service_list"),
        ("/tasks", "task_list"),
        ("/nodes", "node_list"),
    ] {
        let body = std::fs::read(format!("{TYPES}/tests/golden/{golden}.json")).unwrap();
        let body: Value = serde_json::from_slice(&body).unwrap();
        let read = shown(&grant(Role::Viewer, &[]), path, &body);
        for (pointer, _) in leaves(&body, "") {
            // A hidden command is a shorter list.
            let (list, _) = pointer.rsplit_once('/').unwrap();
            let is_item = read.pointer(list).is_some_and(Value::is_array);
            assert!(is_item || read.pointer(&pointer).is_some(), "{path}: {pointer}");
        }
    }
}

#[test]
fn names_of_variables_and_programs_remain() {
    let plugin = |env: Value| json!({"Spec": {"PluginSpec": {"env": env}}});
    for (role, env) in [
        (Role::Viewer, json!(["TOKEN=[hidden]"])),
        (Role::Discovery, json!([])),
    ] {
        assert_eq!(
            shown(&grant(role, &[]), "/tasks/t", &plugin(json!(["TOKEN=a=b"]))),
            plugin(env)
        );
    }
    let top = |command: &str| json!({"Processes": [["root", command]]});
    let read = shown(
        &grant(Role::Viewer, &[]),
        "/containers/c/top",
        &top("serve --token t"),
    );
    assert_eq!(read, top("serve [hidden]"));
}

#[test]
fn an_error_keeps_its_cause_without_the_quoted_value() {
    let task = |error: &str| json!({"Status": {"Err": error}});
    for (error, expected) in [
        ("task: non-zero exit (1)", "task: non-zero exit (1)"),
        (
            "exec: \"a -p hush\": permission denied",
            "exec: [hidden]: permission denied",
        ),
        (
            "the last check exited with 1: \"hush exec: x\"",
            "the last check exited with [hidden]",
        ),
        (
            "it exited before it listened on p.sock: hush",
            "it exited before it listened on [hidden]",
        ),
    ] {
        assert_eq!(
            shown(&grant(Role::Viewer, &[]), "/tasks/t", &task(error)),
            task(expected)
        );
    }
}

#[test]
fn only_admins_read_a_plugins_error() {
    let task = |error: &str| json!({"Spec": {}, "Status": {"Err": error}});
    for role in [Role::Viewer, Role::Operator, Role::Deployer] {
        for prefix in [
            "create shop_remote: VolumeDriver.Create: ",
            "error while mounting volume '': ",
            "plugin \"p\" sent an invalid response to Plugin.Activate: ",
            "failed to create endpoint: remote: ",
            "IpamDriver.RequestAddress: ",
            "could not get secret s from its provider: ",
        ] {
            let mut read = task(&format!("{prefix}hush: remote: hush"));
            let rule = RULES.iter().find(|rule| rule.pattern == "/tasks/{id}").unwrap();
            View(&grant(role, &["a"])).redact(Some(Subject::Task), rule.shape, &mut read);
            assert_eq!(read, task(&format!("{prefix}[hidden]")));
        }
    }
}

/// `tests/cluster` provokes the other quotations.
#[test]
fn errors_still_have_the_phrases_that_are_cut() {
    for (file, phrase) in [
        ("drivers/plugins/src/error.rs", "{method}: {message}"),
        ("host/volumes/src/plugin.rs", "{INTERFACE}.{method}: {why}"),
        ("host/networks/src/plugin/client.rs", "remote: {text}"),
        ("cluster/agent/src/provided_secrets.rs", "from its provider: "),
        ("host/plugins/src/process.rs", "before it listened on "),
        (
            "host/engine/src/logging/mod.rs",
            "failed to initialize logging driver: ",
        ),
        (
            "host/engine/src/containers/validate.rs",
            "invalid environment variable: ",
        ),
        ("core/host/src/task/template.rs", "expanding {member} "),
    ] {
        let source = std::fs::read_to_string(format!("{}/../../{file}", env!("CARGO_MANIFEST_DIR")));
        assert!(
            source.unwrap().contains(phrase),
            "update QUOTATIONS in redact.rs for {file}"
        );
    }
}
