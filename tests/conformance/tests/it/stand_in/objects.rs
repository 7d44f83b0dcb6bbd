//! Creates the objects that a writing case names, and afterwards describes and deletes all that it left.

use super::transcript::flatten;
use serde_json::{Value as Json, json};
use shoal_tests_conformance::Engine;
use shoal_tests_harness::eventually;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const BUILT_IN_NETWORKS: [&str; 5] = ["bridge", "host", "none", "ingress", "docker_gwbridge"];

/// In the order of deletion: the kind, the end of the path of its list, the field that identifies one, and the compared fields.
#[rustfmt::skip]
const KINDS: [(&str, &str, &str, &str); 7] = [
    ("service", "", "ID", "Spec"),
    ("container", "/json?all=1", "Id", "Name Config HostConfig State/Status State/ExitCode NetworkSettings/Networks"),
    ("secret", "", "ID", "Spec"),
    ("config", "", "ID", "Spec"),
    ("volume", "", "Name", "Name Driver Labels Options"),
    ("network", "", "Id", "Name Driver Scope Internal Attachable EnableIPv6 ConfigOnly Labels Options IPAM"),
    ("image", "/json", "Id", "RepoTags Author Comment Architecture Config"),
];
/// Parts of the lines about values that the daemon allocates.
const ALLOCATED: [&str; 6] = [
    ".IPAddress",
    ".MacAddress",
    "vxlanid",
    "= \"172.",
    "= \"10.0.",
    "DNSNames",
];

pub struct Objects<'a> {
    engine: &'a Engine,
    /// The only object that exists between two cases.
    image: &'a str,
    swarm_spec: Json,
}

impl<'a> Objects<'a> {
    pub fn new(engine: &'a Engine, image: &'a str) -> Self {
        let swarm_spec = engine.api("GET", "/swarm", None).json()["Spec"].take();
        Objects {
            engine,
            image,
            swarm_spec,
        }
    }

    fn get(&self, path: &str) -> Json {
        self.engine.api("GET", path, None).json()
    }

    fn post(&self, path: &str, body: Json) {
        let response = self
            .engine
            .api("POST", path, Some(&body).filter(|body| !body.is_null()));
        assert!(response.status < 300, "{path}: {}", response.text());
    }

    pub fn create_named_in(&self, line: &str) {
        let is_named = |name: &&str| {
            line.split(|c: char| !c.is_alphanumeric())
                .any(|word| word == *name)
        };
        for name in "box live vol lan ovl sec cfg svc img".split(' ').filter(is_named) {
            let mut body = json!({"Name": name, "Labels": {"t": "", "keep": ""}});
            let (path, more) = match name {
                "box" => (
                    "/containers/create?name=box",
                    json!({"Image": self.image, "Cmd": ["sh", "-c", "echo hi; exit 3"]}),
                ),
                "live" => (
                    "/containers/create?name=live",
                    json!({"Image": self.image, "Cmd": ["sleep", "1000"], "StopSignal": "KILL", "HostConfig": {"NetworkMode": "none"}}),
                ),
                "vol" => ("/volumes/create", json!({})),
                "lan" => ("/networks/create", json!({})),
                "ovl" => ("/networks/create", json!({"Driver": "overlay"})),
                "sec" => ("/secrets/create", json!({"Data": "eA=="})),
                "cfg" => ("/configs/create", json!({"Data": "eA=="})),
                "svc" => (
                    "/services/create",
                    json!({"Mode": {"Replicated": {"Replicas": 0}}, "TaskTemplate": {"ContainerSpec": {"Image": self.image, "Env": ["A=0"], "User": "app"}}}),
                ),
                _ => {
                    self.post(
                        &format!("/images/{}/tag?repo=img&tag=latest", self.image),
                        Json::Null,
                    );
                    continue;
                }
            };
            body.as_object_mut()
                .unwrap()
                .extend(more.as_object().unwrap().clone());
            self.post(path, body);
            if name == "live" {
                self.post("/containers/live/start", Json::Null);
            }
        }
    }

    pub fn take(&self, line: &str, lines: &mut Vec<String>) {
        if line.contains("swarm") || line.contains("node") {
            self.reset_swarm(lines);
        }
        let mut has_image = false;
        for (kind, list, key, fields) in KINDS {
            let listed = self.get(&format!("/{kind}s{list}"));
            for item in listed
                .get("Volumes")
                .unwrap_or(&listed)
                .as_array()
                .into_iter()
                .flatten()
            {
                let is_base = item["RepoTags"] == json!([self.image])
                    && item["RepoDigests"][1].is_null()
                    && item["Labels"]["team"] == "a";
                has_image |= is_base;
                if is_base || BUILT_IN_NETWORKS.iter().any(|name| item["Name"] == *name) {
                    continue;
                }
                let path = format!("/{kind}s/{}", item[key].as_str().unwrap());
                if item["Labels"]["com.docker.swarm.task.id"].is_null() {
                    let object = if list.is_empty() {
                        item.clone()
                    } else {
                        self.get(&format!("{path}/json"))
                    };
                    for field in fields.split(' ') {
                        let value = object.pointer(&format!("/{field}")).unwrap_or(&Json::Null);
                        flatten(
                            &format!("{kind} {}", field.replace('/', ".")),
                            value,
                            false,
                            lines,
                        );
                    }
                }
                eventually(&format!("{path} of `{line}` is deleted"), TIMEOUT, || {
                    let status = self.engine.api("DELETE", &format!("{path}?force=1"), None).status;
                    (status < 300 || status == 404).then_some(())
                });
            }
        }
        if !has_image {
            lines.push("image changed".into());
            self.post(&format!("/images/create?fromImage={}", self.image), Json::Null);
        }
        lines.retain(|line| !ALLOCATED.iter().any(|part| line.contains(part)));
    }

    fn reset_swarm(&self, lines: &mut Vec<String>) {
        if self.get("/swarm")["ID"].is_null() {
            lines.push("swarm left".into());
            self.engine
                .ok(&["swarm", "init", "--advertise-addr", "127.0.0.1"]);
        }
        let node = format!("/nodes/{}", self.get("/nodes")[0]["ID"].as_str().unwrap());
        let node_spec = json!({"Role": "manager", "Availability": "active", "Labels": {"team": "a"}});
        for (kind, path, spec) in [
            ("swarm", "/swarm", &self.swarm_spec),
            ("node", node.as_str(), &node_spec),
        ] {
            flatten(kind, &self.get(path)["Spec"], false, lines);
            // The daemon's own writes change the version too.
            eventually(&format!("the {kind} is reset"), TIMEOUT, || {
                let path = format!("{path}/update?version={}", self.get(path)["Version"]["Index"]);
                (self.engine.api("POST", &path, Some(spec)).status == 200).then_some(())
            });
        }
    }
}
