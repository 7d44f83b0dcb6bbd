//! Projects in Compose's resolved form, on a cluster of the nodes `a` and `b`.

mod differences;
mod exposure;
mod first_run;
mod history;
mod hooks;
mod inputs;
mod name_clashes;
mod namesake;
mod networks;
mod placement;
mod plan;
mod progress;
mod project_files;
mod settings;
mod translate;
mod verbs;
mod written_data;

use serde_json::{from_value, json};
use shoal_api_types::swarm::Service;
use shoal_node_core_compose::{Action, Cluster, Document, File, Finding, Findings, Sources, Stack};
use std::collections::BTreeSet;

struct Client;

impl Sources for Client {
    fn file(&self, path: &str) -> Result<File, String> {
        match path {
            "/p/app.conf" | "/p/open.pem" => Ok(File {
                data: b"a".into(),
                mode: 0o644,
                owner: (70, 70),
            }),
            "/p/key.pem" => Ok(File {
                data: b"b".into(),
                mode: 0o600,
                owner: (70, 70),
            }),
            _ => Err("not a regular file".into()),
        }
    }

    fn variable(&self, name: &str) -> Result<String, String> {
        match name {
            "EMPTY" => Ok(String::new()),
            "FILLED" => Ok("value".into()),
            _ => Err("not set".into()),
        }
    }

    fn is_in_project(&self, path: &str) -> bool {
        path.starts_with("/p")
    }
}

fn cluster() -> Cluster {
    let node =
        |name| json!({"ID": name, "Description": {"Hostname": name, "Resources": {"MemoryBytes": 1 << 30}}});
    Cluster {
        nodes: from_value(json!([node("a"), node("b")])).unwrap(),
        ..Cluster::default()
    }
}

fn translated(services: &str) -> (Stack, Findings) {
    let document = Document::parse(&format!(
        "{{name: p, volumes: {{v: {{}}}}, services: {{{services}}}}}"
    ))
    .unwrap();
    shoal_node_core_compose::translate(&document, "p", &cluster().nodes, &Client)
}

fn stack(services: &str) -> Stack {
    let (stack, findings) = translated(services);
    assert_eq!(text(&findings.refusals), "");
    stack
}

fn text(findings: &BTreeSet<Finding>) -> String {
    findings
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Carries out the first `writes` steps of a deploy.
fn deploy(cluster: &mut Cluster, services: &str, writes: usize) {
    let stack = stack(services);
    let steps = shoal_node_core_compose::plan(&stack, cluster, &[], false).steps;
    let written = steps
        .into_iter()
        .filter(|step| step.action != Action::Keep)
        .take(writes)
        .map(|step| Service {
            id: step.spec.name.clone(),
            previous_spec: step.deployed.map(|old| old.spec.clone()),
            spec: step.spec,
            ..Service::default()
        });
    let written: Vec<Service> = written.collect();
    cluster
        .services
        .retain(|old| written.iter().all(|new| new.id != old.id));
    cluster.services.extend(written);
}
