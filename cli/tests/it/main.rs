//! The translation of stacks against a real Compose, which has the specification's schema built in.

mod contexts;
mod machine;
mod parity;

use serde_json::{Value as Json, json};
use shoal_node_core_compose::{Document, File, Findings, Sources, Stack, UNKNOWN_KEY, translate};
use shoal_tests_harness::{Tool, require};
use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};

/// Keys that Compose has applied by the time it prints them.
const APPLIED: [&str; 2] = ["profiles", "label_file"];

struct Client;

impl Sources for Client {
    fn file(&self, path: &str) -> Result<File, String> {
        Ok(File {
            data: path.into(),
            mode: 0o644,
            owner: (70, 70),
        })
    }

    fn variable(&self, name: &str) -> Result<String, String> {
        Ok(name.into())
    }

    fn is_in_project(&self, _: &str) -> bool {
        false
    }
}

fn compose() -> String {
    require(Tool::Compose)
}

fn translated(text: &str) -> (Stack, Findings) {
    translate(
        &Document::parse(text).unwrap(),
        "p",
        &[Default::default()],
        &Client,
    )
}

fn schema() -> Json {
    let program = std::fs::read(compose()).expect("Compose");
    let title = memchr::memmem::find(&program, br#""title": "Compose Specification""#).expect("the schema");
    let start = memchr::memrchr(b'{', &program[..title]).unwrap();
    serde_json::Deserializer::from_slice(&program[start..])
        .into_iter()
        .next()
        .unwrap()
        .unwrap()
}

/// Collects the paths of all keys. `0` stands for an item of a list, and `other` for a name that the user chooses.
fn collect_keys(schema: &Json, node: &Json, path: &str, keys: &mut BTreeSet<String>) {
    let referred = node["$ref"].as_str().map(|to| schema.pointer(&to[1..]).unwrap());
    let variants = ["oneOf", "anyOf", "allOf"]
        .into_iter()
        .filter_map(|key| node[key].as_array())
        .flatten();
    variants
        .chain(referred)
        .for_each(|variant| collect_keys(schema, variant, path, keys));
    if let Some(item) = node.get("items") {
        collect_keys(schema, item, &format!("{path}.0"), keys);
    }
    let named = node["patternProperties"]
        .as_object()
        .into_iter()
        .flat_map(|map| map.values());
    named
        .chain(node.get("additionalProperties"))
        .for_each(|value| collect_keys(schema, value, &format!("{path}.other"), keys));
    for (key, value) in node["properties"].as_object().into_iter().flatten() {
        keys.insert(format!("{path}.{key}"));
        collect_keys(schema, value, &format!("{path}.{key}"), keys);
    }
}

/// A project whose service has `value` at `path`, and what that key needs beside it.
fn project(path: &str, value: &Json) -> String {
    let mut service = json!({"image": "i", "mem_limit": "8m", "networks": {"other": null}, "deploy": {"placement": {"constraints": ["node.role==worker"]}}});
    let keys: Vec<&str> = path.split('.').collect();
    service[keys[0]] = match keys[..] {
        ["ports", ..] => json!([{"target": 80}]),
        ["secrets" | "configs", ..] => json!([{"source": "a"}]),
        ["volumes", _, kind, _] => json!([{"type": kind, "source": "a", "target": "/a", kind: {}}]),
        ["volumes", ..] => json!([{"type": "volume", "source": "a", "target": "/a"}]),
        ["devices", ..] => json!([{"source": "/a"}]),
        ["post_start" | "pre_stop" | "pre_start", ..] => json!([{"command": ["a"]}]),
        ["blkio_config", list, _, _] => json!({list: [{"path": "/a", "rate": 1}]}),
        [.., "discrete_resource_spec", _] => {
            json!({"resources": {"reservations": {"generic_resources": [{"discrete_resource_spec": {"kind": "a", "value": 1}}]}}})
        }
        ["gpus", _, "driver"] => json!([{"device_ids": ["a/b=c"]}]),
        [.., "devices", _, "driver"] => {
            json!({"resources": {"reservations": {"devices": [{"device_ids": ["a/b=c"]}]}}})
        }
        _ => service[keys[0]].take(),
    };
    let place = keys.iter().fold(&mut service, |place, key| match *key {
        "0" => {
            *place = json!([place.get(0)]);
            &mut place[0]
        }
        key => &mut place[key],
    });
    *place = value.clone();
    let files = json!({"a": {"file": "a"}, "other": {"file": "other"}});
    let project = json!({
        "services": {"s": service, "other": {"image": "i", "networks": {"other": null}}},
        "networks": {"other": {}}, "volumes": {"a": {}, "other": {}}, "secrets": files, "configs": files,
    });
    project.to_string()
}

/// A key passes if some value changes the result without a refusal, or if a finding names it for more than its type.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs Compose")]
fn every_service_key_is_translated_or_refused() {
    let (schema, mut keys) = (schema(), BTreeSet::new());
    collect_keys(&schema, &schema["properties"]["services"], "", &mut keys);
    let samples = json!([
        "other", 200, true, false, ["other"], {"other": "1"}, "20s", 20, "20m", "/other", 0.5, "host", "always", "global", "dnsrr", "udp",
        "rollback", "start-first", "none", "service_healthy", "127.0.0.1", "tmpfs", "shared", "disabled", "cdi", "z",
        ["other:1.1.1.1"], ["c 1:1 r"], ["/other"], ["node.id==a"], ["seccomp:unconfined"], ["80"], "fd00::5",
    ]);
    let leaves = keys
        .iter()
        .filter(|key| !keys.iter().any(|other| other.starts_with(&format!("{key}."))));
    let (mut effective, mut named, mut dropped) = (0, Vec::new(), Vec::new());
    for path in leaves
        .map(|key| &key[".other.".len()..])
        .filter(|path| !APPLIED.contains(path))
    {
        let (without, before) = translated(&project(path, &Json::Null));
        let mut results = samples
            .as_array()
            .unwrap()
            .iter()
            .map(|value| translated(&project(path, value)));
        let shown = format!("services.s.{}", path.replace(".0", "[0]"));
        let explains = |findings: &Findings| {
            findings.refusals.iter().chain(&findings.notes).any(|finding| {
                let is_about_type = finding.message.starts_with("should be") && !path.ends_with("isolation");
                finding.key != "services.s"
                    && shown.starts_with(&finding.key)
                    && finding.message != UNKNOWN_KEY
                    && !is_about_type
            })
        };
        if explains(&before) && !path.starts_with("volumes.") {
            // A finding covers the parent.
            named.push(path);
        } else if results
            .clone()
            .any(|(stack, findings)| findings.refusals.is_empty() && stack != without)
        {
            effective += 1;
        } else if results.any(|(_, findings)| explains(&findings)) {
            named.push(path);
        } else {
            dropped.push(path);
        }
    }
    println!(
        "{effective} keys are translated; {} are refused or noted: {}",
        named.len(),
        named.join(" ")
    );
    assert!(dropped.is_empty(), "neither translated nor refused: {dropped:?}");
    assert!(effective > 140, "the schema was read");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs Compose")]
fn short_forms_survive_composes_yaml_and_json() {
    let file = r#"
services:
  web:
    image: web
    command: echo $$HOME
    environment: {COMMIT: "12e4567", ANSWER: "no", CODE: "010", MIXED: tRue}
    devices: [/dev/fuse]
    extra_hosts: ["db:::1"]
    blkio_config: {device_read_bps: [{path: /dev/sda, rate: 1kb}]}
    ulimits: {nofile: 100}
    cpus: 0.1
    ports: ["8080-8081:80-81"]
    volumes: ["data:/data:ro"]
    secrets: [{source: key, mode: 0440}]
    deploy: {resources: {reservations: {devices: [{capabilities: [gpu], count: all}]}}}
volumes: {data: }
secrets: {key: {environment: KEY}}
"#;
    for format in ["yaml", "json"] {
        let args = ["-p", "other", "-f", "-", "config", "--format", format];
        let mut child = Command::new(compose())
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(file.as_bytes()).unwrap();
        let output = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        assert!(Document::parse(&output).unwrap().is_resolved(), "{output}");
        let (stack, findings) = translated(&output);
        assert!(findings.refusals.is_empty(), "{findings:?}");
        let spec = json!(stack.services[0].spec);
        let container = &spec["TaskTemplate"]["ContainerSpec"];
        assert_eq!(container["Args"], json!(["echo", "$HOME"]));
        assert_eq!(
            container["Env"],
            json!(["ANSWER=no", "CODE=010", "COMMIT=12e4567", "MIXED=tRue"])
        );
        assert_eq!(container["Hosts"], json!(["::1 db"]));
        assert_eq!(container["Labels"]["shoal.run.device"], "/dev/fuse");
        assert_eq!(container["Labels"]["shoal.run.device-read-bps"], "/dev/sda:1024");
        assert_eq!(container["Labels"]["shoal.run.gpus"], "all");
        assert_eq!(container["Ulimits"][0]["Hard"], 100);
        assert_eq!(container["Mounts"][0]["Source"], "p_data");
        assert_eq!(container["Secrets"][0]["File"]["Mode"], 0o440);
        assert_eq!(
            spec["TaskTemplate"]["Resources"]["Limits"]["NanoCPUs"],
            100_000_000
        );
        assert_eq!(spec["EndpointSpec"]["Ports"][1]["PublishedPort"], 8081);
    }
}
