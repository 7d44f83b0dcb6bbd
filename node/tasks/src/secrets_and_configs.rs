//! Secrets and configs of a task as files for its container. Pure.

use super::template::{Context, Functions};
use serde_json::Value;
use shoal_node_agent::SecretsAndConfigs;
use shoal_node_engine::TaskFile;
use shoal_raft_objects::{Task, Templating};

/// Docker's place for secrets whose target is no absolute path; configs lie in the root then.
const SECRETS: &str = "/run/secrets";

/// Every file that the task refers to. An error says which one cannot be had.
pub fn files(
    task: &Task,
    secrets_and_configs: &SecretsAndConfigs,
    context: &Context,
) -> Result<Vec<TaskFile>, String> {
    let mut files = Vec::new();
    for kind in [Kind::Secret, Kind::Config] {
        for reference in kind.references(task) {
            // A config without a file is for the runtime.
            let Some(file) = reference.get("File").filter(|file| !file.is_null()) else {
                continue;
            };
            let name = reference[kind.name()].as_str().unwrap_or_default();
            let fail = |why: String| format!("{} {name}: {why}", kind.word());
            let (data, templating) = kind.content(secrets_and_configs, reference).map_err(fail)?;
            let data = match templating {
                None => data.to_vec(),
                Some(templating) => {
                    expand(data, templating, task, secrets_and_configs, context).map_err(fail)?
                }
            };
            files.push(TaskFile {
                path: kind.path(file["Name"].as_str().unwrap_or_default()),
                uid: id(file, "UID").map_err(fail)?,
                gid: id(file, "GID").map_err(fail)?,
                mode: u32::try_from(file["Mode"].as_u64().unwrap_or(0)).unwrap_or(0) & 0o777,
                data,
            });
        }
    }
    Ok(files)
}

#[derive(Clone, Copy)]
enum Kind {
    Secret,
    Config,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Kind::Secret => "secret",
            Kind::Config => "config",
        }
    }

    fn name(self) -> &'static str {
        match self {
            Kind::Secret => "SecretName",
            Kind::Config => "ConfigName",
        }
    }

    fn references(self, task: &Task) -> impl Iterator<Item = &Value> {
        let member = match self {
            Kind::Secret => "Secrets",
            Kind::Config => "Configs",
        };
        let container = task.spec.container_spec.iter();
        let all = container.filter_map(move |container| container.rest.get(member)?.as_array());
        all.flatten()
    }

    fn path(self, target: &str) -> String {
        match (self, target.starts_with('/')) {
            (_, true) => target.to_owned(),
            (Kind::Secret, false) => format!("{SECRETS}/{target}"),
            (Kind::Config, false) => format!("/{target}"),
        }
    }

    /// What the cluster has sent for the reference.
    fn content<'a>(
        self,
        secrets_and_configs: &'a SecretsAndConfigs,
        reference: &Value,
    ) -> Result<(&'a [u8], Option<&'a Templating>), String> {
        let missing = || "the cluster has not sent it to this node".to_owned();
        match self {
            Kind::Secret => {
                let id = reference["SecretID"].as_str().unwrap_or_default();
                let found = secrets_and_configs
                    .secrets
                    .iter()
                    .find(|secret| secret.id.as_str() == id);
                let spec = &found.ok_or_else(missing)?.spec;
                Ok((&spec.data, spec.templating.as_ref()))
            }
            Kind::Config => {
                let id = reference["ConfigID"].as_str().unwrap_or_default();
                let found = secrets_and_configs
                    .configs
                    .iter()
                    .find(|config| config.id.as_str() == id);
                let spec = &found.ok_or_else(missing)?.spec;
                Ok((&spec.data, spec.templating.as_ref()))
            }
        }
    }
}

/// Numbers as texts; none is root.
fn id(file: &Value, member: &str) -> Result<u32, String> {
    match file[member].as_str() {
        None | Some("") => Ok(0),
        Some(text) => text
            .parse()
            .map_err(|_| format!("{member} should be a number and is {text:?}")),
    }
}

fn expand(
    data: &[u8],
    templating: &Templating,
    task: &Task,
    secrets_and_configs: &SecretsAndConfigs,
    context: &Context,
) -> Result<Vec<u8>, String> {
    if templating.name != "golang" {
        return Err(format!("unrecognized template type {:?}", templating.name));
    }
    let text = std::str::from_utf8(data).map_err(|_| "a template should be text".to_owned())?;
    // As they are: a template in a template is not expanded.
    let by_target = |kind: Kind| {
        let named = kind.references(task).filter_map(|reference| {
            let target = reference["File"]["Name"].as_str()?.to_owned();
            let (data, _) = kind.content(secrets_and_configs, reference).ok()?;
            Some((target, String::from_utf8_lossy(data).into_owned()))
        });
        named.collect()
    };
    let container = task.spec.container_spec.iter();
    let env = container.filter_map(|container| container.rest.get("Env")?.as_array());
    let env = env.flatten().filter_map(|line| line.as_str()?.split_once('='));
    let functions = Functions {
        secrets: by_target(Kind::Secret),
        configs: by_target(Kind::Config),
        env: env
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
    };
    context.expand_with(text, functions).map(String::into_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use shoal_raft_objects::{Config, Secret};

    fn world() -> (Task, SecretsAndConfigs) {
        let file = |name: &str| json!({"Name": name, "UID": "7", "GID": "8", "Mode": 0o440});
        let spec = json!({"ContainerSpec": {
            "Image": "busybox", "Env": ["ROLE=front"],
            "Secrets": [{"SecretID": "s1", "SecretName": "pw", "File": file("pw")}],
            "Configs": [
                {"ConfigID": "c1", "ConfigName": "conf", "File": file("/etc/app.conf")},
                {"ConfigID": "c1", "ConfigName": "conf", "Runtime": {}},
            ],
        }});
        let mut task = Task {
            spec: serde_json::from_value(spec).unwrap(),
            ..Task::default()
        };
        task.service.name = "web".into();
        let mut secret = Secret {
            id: "s1".into(),
            ..Secret::default()
        };
        secret.spec.data = b"hidden".to_vec();
        let mut config = Config {
            id: "c1".into(),
            ..Config::default()
        };
        config.spec.data = br#"{{.Service.Name}} {{env "ROLE"}} {{secret "pw"}}"#.to_vec();
        let secrets_and_configs = SecretsAndConfigs {
            secrets: vec![secret],
            configs: vec![config],
        };
        (task, secrets_and_configs)
    }

    #[test]
    fn references_become_files_where_and_as_asked() {
        let (task, mut secrets_and_configs) = world();
        let context = Context::of(&task, "box").unwrap();
        let found = files(&task, &secrets_and_configs, &context).unwrap();
        let paths: Vec<&str> = found.iter().map(|file| file.path.as_str()).collect();
        assert_eq!(paths, ["/run/secrets/pw", "/etc/app.conf"]);
        assert_eq!((found[0].uid, found[0].gid, found[0].mode), (7, 8, 0o440));
        assert_eq!(found[0].data, b"hidden");
        assert!(found[1].data.starts_with(b"{{"), "no template unless it says so");
        secrets_and_configs.secrets.clear();
        let error = files(&task, &secrets_and_configs, &context).err().unwrap();
        assert!(error.starts_with("secret pw: "), "{error}");
    }

    #[test]
    fn templates_know_the_task_its_environment_and_its_secrets() {
        let (task, mut secrets_and_configs) = world();
        let context = Context::of(&task, "box").unwrap();
        let mut expanded = |language: &str, text: &str| {
            secrets_and_configs.configs[0].spec.data = text.into();
            secrets_and_configs.configs[0].spec.templating = Some(Templating {
                name: language.into(),
                ..Templating::default()
            });
            files(&task, &secrets_and_configs, &context)
                .map(|files| String::from_utf8(files[1].data.clone()).unwrap())
        };
        let text = r#"{{.Service.Name}} {{env "ROLE"}}{{env "NONE"}} {{secret "pw"}}"#;
        assert_eq!(expanded("golang", text).unwrap(), "web front hidden");
        assert!(expanded("golang", r#"{{secret "other"}}"#).is_err());
        assert!(expanded("jinja", text).is_err());
    }
}
