//! Secrets and configs of a task as files for its container.

use super::container_spec;
use super::template::{Context, Functions};
use shoal_api_types::swarm::SecretFile;
use shoal_raft_objects::{Config, Secret, Task, Templating};
use std::collections::BTreeMap;

/// One file, by its absolute path in the container. The ids are those inside of it.
#[derive(Clone, PartialEq, Eq)]
pub struct TaskFile {
    pub path: String,
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
    pub data: Vec<u8>,
}

/// A secret or a config that the task refers to.
struct Source<'a> {
    /// `secret NAME` or `config NAME`, for errors.
    name: String,
    /// Where a relative target lies.
    directory: &'static str,
    file: &'a SecretFile,
    /// `None` if the cluster has not sent it.
    content: Option<(&'a [u8], &'a Option<Templating>)>,
}

/// Every file that the task refers to, on the node called `hostname`. An error says which one cannot be made.
pub fn files(
    task: &Task,
    secrets: &[Secret],
    configs: &[Config],
    hostname: &str,
) -> Result<Vec<TaskFile>, String> {
    let spec = container_spec(task)?;
    let secrets = spec.secrets.iter().filter_map(|reference| {
        let sent = secrets
            .iter()
            .find(|secret| secret.id.as_str() == reference.secret_id);
        Some(Source {
            name: format!("secret {}", reference.secret_name),
            directory: "/run/secrets",
            file: reference.file.as_ref()?,
            content: sent.map(|secret| (secret.spec.data.as_slice(), &secret.spec.templating)),
        })
    });
    let configs = spec.configs.iter().filter_map(|reference| {
        let sent = configs
            .iter()
            .find(|config| config.id.as_str() == reference.config_id);
        Some(Source {
            name: format!("config {}", reference.config_name),
            directory: "",
            file: reference.file.as_ref()?,
            content: sent.map(|config| (config.spec.data.as_slice(), &config.spec.templating)),
        })
    });
    let (secrets, configs): (Vec<_>, Vec<_>) = (secrets.collect(), configs.collect());
    let expand = |text: &str| {
        let (context, mut spec) = (Context::of(task, hostname)?, spec.clone());
        context.expand_container(&mut spec)?;
        let env = spec.env.iter().filter_map(|variable| variable.split_once('='));
        let functions = Functions {
            secrets: by_target(&secrets),
            configs: by_target(&configs),
            env: env.map(|(name, value)| (name.into(), value.into())).collect(),
        };
        context.expand_with(text, functions)
    };
    let file = |source: &Source<'_>| {
        source
            .file(expand)
            .map_err(|why| format!("{}: {why}", source.name))
    };
    secrets.iter().chain(&configs).map(file).collect()
}

impl Source<'_> {
    fn file(&self, expand: impl Fn(&str) -> Result<String, String>) -> Result<TaskFile, String> {
        let (data, templating) = self.content.ok_or("the cluster has not sent it to this node")?;
        let data = match templating.as_ref().map(|templating| templating.name.as_str()) {
            None => data.to_vec(),
            Some("golang") => {
                expand(str::from_utf8(data).map_err(|_| "a template must be UTF-8 text")?)?.into_bytes()
            }
            Some(other) => return Err(format!("unrecognized template type {other:?}")),
        };
        Ok(TaskFile {
            path: match self.file.name.starts_with('/') {
                true => self.file.name.clone(),
                false => format!("{}/{}", self.directory, self.file.name),
            },
            uid: id("UID", &self.file.uid)?,
            gid: id("GID", &self.file.gid)?,
            mode: self.file.mode & 0o777,
            data,
        })
    }
}

/// The contents as they are: a template that another one includes is not expanded.
fn by_target(sources: &[Source<'_>]) -> BTreeMap<String, String> {
    let entry = |source: &Source<'_>| {
        Some((
            source.file.name.clone(),
            String::from_utf8_lossy(source.content?.0).into_owned(),
        ))
    };
    sources.iter().filter_map(entry).collect()
}

/// An empty id is root's.
fn id(member: &str, text: &str) -> Result<u32, String> {
    match text {
        "" => Ok(0),
        _ => text
            .parse()
            .map_err(|_| format!("{member} must be a number, not {text:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn world() -> (Task, Vec<Secret>, Vec<Config>) {
        let file = |name: &str| json!({"Name": name, "UID": "7", "GID": "8", "Mode": 0o440});
        let spec = json!({"ContainerSpec": {
            "Image": "busybox", "Env": ["ROLE={{.Node.Hostname}}"],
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
        (task, vec![secret], vec![config])
    }

    #[test]
    fn references_become_files_where_and_as_asked() {
        let (task, mut secrets, configs) = world();
        let found = files(&task, &secrets, &configs, "box").unwrap();
        let paths: Vec<&str> = found.iter().map(|file| file.path.as_str()).collect();
        assert_eq!(paths, ["/run/secrets/pw", "/etc/app.conf"]);
        assert_eq!((found[0].uid, found[0].gid, found[0].mode), (7, 8, 0o440));
        assert_eq!(found[0].data, b"hidden");
        assert!(found[1].data.starts_with(b"{{"), "no template unless it says so");
        secrets.clear();
        let error = files(&task, &secrets, &configs, "box").err().unwrap();
        assert!(error.starts_with("secret pw: "), "{error}");
    }

    #[test]
    fn templates_know_the_task_its_environment_and_its_secrets() {
        let (task, secrets, mut configs) = world();
        let mut expanded = |language: &str, text: &str| {
            configs[0].spec.data = text.into();
            configs[0].spec.templating = Some(Templating {
                name: language.into(),
                ..Templating::default()
            });
            files(&task, &secrets, &configs, "box")
                .map(|files| String::from_utf8(files[1].data.clone()).unwrap())
        };
        let text = r#"{{.Service.Name}} {{env "ROLE"}}{{env "NONE"}} {{secret "pw"}}"#;
        assert_eq!(expanded("golang", text).unwrap(), "web box hidden");
        assert!(expanded("golang", r#"{{secret "other"}}"#).is_err());
        assert!(expanded("jinja", text).is_err());
    }
}
