//! A deploy does not silently leave what tasks have written to a project's paths.

use crate::project_files::Deploy;
use crate::stack;
use serde_json::{from_value, json};
use shoal_api_types::swarm::{CopyState, PlannedVolume};
use shoal_node_core_compose::project_files::{attach, seeds};
use shoal_node_core_compose::volumes;

/// Records that the service `a` ran with `name`, later than with all others.
fn wrote(deploy: &mut Deploy, name: &str) {
    let at = format!("2026-01-01T00:00:0{}Z", deploy.records.len());
    let record = json!({"Name": name, "NodeID": "b", "Stack": "p", "State": "current", "LastUser": "p_a.1", "LastUsedAt": at});
    deploy.records.push(from_value(record).unwrap());
}

fn with_volume() -> Deploy {
    let mut deploy = Deploy::new();
    deploy.run("a=/p/data:/d");
    wrote(&mut deploy, "p_bind.data");
    deploy
}

fn in_place() -> Deploy {
    let mut deploy = Deploy::after_earlier_release("a=/p/data:/d");
    wrote(&mut deploy, "/p/data");
    assert!(!deploy.run("a=/q/data:/d"));
    deploy
}

#[track_caller]
fn has(text: &str, phrase: &str) {
    assert!(text.contains(phrase), "{text}");
}

#[test]
fn the_stack_s_data_prevails_over_a_bind_of_docker_stack_deploy() {
    for has_run in [false, true] {
        for (mut deploy, expected) in [
            (with_volume(), "p_bind.data/files:/d"),
            (in_place(), "/p/data:/d"),
        ] {
            deploy.run_docker("a=/q/data:/d");
            if has_run {
                wrote(&mut deploy, "/q/data");
            }
            deploy.run("a=/q/data:/d");
            assert_eq!(deploy.mounts("a"), expected);
            assert!(!deploy.run("a=/q/data:/d"));
        }
    }
}

#[test]
fn an_earlier_release_keeps_the_path_that_it_runs_with() {
    let mut deploy = Deploy::after_earlier_release("a=/p/data:/d");
    wrote(&mut deploy, "/q/data");
    wrote(&mut deploy, "/p/data");
    assert!(!deploy.run("a=/q/data:/d") && deploy.refusals.is_empty());
    assert_eq!(deploy.mounts("a"), "/p/data:/d");
    deploy.cluster.services.clear();
    deploy.run("a=/q/data:/d");
    has(&deploy.refusals, "wrote to /q/data, and later to /p/data");
}

#[test]
fn a_folder_that_becomes_read_only_keeps_its_data_until_that_is_released() {
    for (mut deploy, expected) in [
        (with_volume(), "p_bind.data/files:/d"),
        (in_place(), "/p/data:/d"),
    ] {
        deploy.run("a=/q/data:/d:ro");
        assert!(!deploy.run("a=/q/data:/d:ro"));
        assert_eq!(deploy.mounts("a"), expected);
    }
    let mut deploy = with_volume();
    deploy.run("a=/p/data:/d:ro b=/p:/all:ro");
    assert_eq!(deploy.mounts("b"), "shoal-files:/all p_bind.data/files:/all/data");
    has(&deploy.notes, "shoal volume release p_bind.data");
    deploy.records[0].state = CopyState::Released;
    deploy.run("a=/p/data:/d:ro");
    assert_eq!(deploy.mounts("a"), "shoal-files:/d");
}

#[test]
fn a_folder_keeps_its_volume_under_another_path() {
    for file in ["a=/up/data:/d", "a=/p/storage:/d"] {
        let mut deploy = with_volume();
        deploy.client.missing = "data";
        assert!(!deploy.run(file));
        has(&deploy.notes, "keeps the volume p_bind.data");
        // Also when the first path appears again.
        deploy.client.missing = "";
        assert!(!deploy.run(file) && deploy.refusals.is_empty());
        deploy.run(&format!("{file},/p/data:/other"));
        has(&deploy.refusals, "its volume p_bind.data holds");
        assert!(!deploy.run("a=/p/data:/d") && deploy.refusals.is_empty());
        assert_eq!(deploy.mounts("a"), "p_bind.data/files:/d");
    }
    let mut deploy = with_volume();
    deploy.client.missing = "data";
    deploy.cluster.services.clear();
    deploy.run("a=/p/storage:/d");
    has(&deploy.refusals, "shoal volume release p_bind.data");
    deploy.run("a=/up/data:/d");
    assert_eq!(deploy.mounts("a"), "p_bind.data/files:/d");
}

#[test]
fn another_folder_gets_another_volume() {
    for missing in ["", "data /p/other"] {
        for mut deploy in [with_volume(), in_place()] {
            deploy.client.missing = missing;
            deploy.run("a=/p/other:/d");
            assert_eq!(deploy.mounts("a"), "p_bind.other/files:/d");
        }
    }
}

#[test]
fn compose_s_data_in_another_checkout_is_named_and_can_be_returned_to() {
    let mut deploy = Deploy::new();
    deploy.client.other_checkout = Some("/p");
    deploy.run("a=/q/data:/d");
    has(&deploy.notes, "ran the project in /p");
    wrote(&mut deploy, "p_bind.data");
    (deploy.client.other_checkout, deploy.client.on_node) = (None, "/p/data");
    assert!(!deploy.run("a=/p/data:/d"));
    has(&deploy.notes, "although Compose used /p/data");
    deploy.records[0].state = CopyState::Released;
    deploy.run("a=/p/data:/d");
    assert_eq!(deploy.mounts("a"), "/p/data:/d");
}

#[test]
fn a_reader_of_a_file_sees_what_a_task_writes() {
    let file = "a=/p/app.conf:/f b=/p/app.conf:/f:ro";
    let mut deploy = Deploy::new();
    for file in [file, "b=/p/app.conf:/f:ro"] {
        assert!(!deploy.run(file));
        assert_eq!(deploy.mounts("b"), "p_bind.app.conf/files:/f");
        assert!(json!(deploy.spec("b").task_template.container_spec)["Configs"][0].is_null());
    }
    let mut earlier = Deploy::after_earlier_release(file);
    assert!(!earlier.run(file) && !earlier.run(file));
    has(&earlier.notes, "does not show what tasks write");
}

#[test]
fn a_private_source_is_a_secret_unless_it_is_deployed_as_a_config() {
    let mut deploy = Deploy::new();
    deploy.run("a=/p/open.pem:/k:ro");
    has(&deploy.notes, "./open.pem is sent as a secret");
    // The same content, as the config that an earlier release made of it.
    deploy.run("a=/p/app.conf:/k:ro");
    let name = &json!(deploy.spec("a").task_template.container_spec)["Configs"][0]["ConfigName"];
    let stored = |data| from_value(json!([{"ID": name, "Spec": {"Name": name, "Data": data}}])).unwrap();
    deploy.cluster.configs = stored("YQ==");
    assert!(!deploy.run("a=/p/open.pem:/k:ro"));
    deploy.cluster.configs = stored("Yg==");
    assert!(deploy.run("a=/p/open.pem:/k:ro"));
}

#[test]
fn a_seeded_volume_is_not_called_empty() {
    let mut deploy = Deploy::new();
    deploy.client.missing = "/p/none";
    let bind = |name| format!("{{type: bind, source: /p/{name}, target: /{name}}}");
    let mut stack = stack(&format!(
        "a: {{image: i, volumes: [{}, {}]}}",
        bind("data"),
        bind("none")
    ));
    attach(&mut stack, &deploy.client, &deploy.cluster, &[]);
    for (name, state) in [
        ("p_bind.data", "new, from the project"),
        ("p_bind.none", "new and empty"),
    ] {
        let volume = PlannedVolume {
            name: name.into(),
            new: true,
            ..PlannedVolume::default()
        };
        has(&volumes::line(&volume, seeds(&stack, name)), state);
    }
}

#[test]
fn a_deployed_archive_is_not_counted_as_one_to_send() {
    let mut deploy = Deploy::new();
    for is_deployed in [false, true] {
        deploy.run("a=/p/conf:/c:ro");
        assert_eq!(deploy.archives[0].is_deployed, is_deployed);
    }
}
