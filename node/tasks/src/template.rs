//! Go templates in a service's environment, host name and mounts: `{{.Task.Slot}}`, `{{.Node.Hostname}}`, …

use gotmpl::{Template, TemplateError, Value};
use shoal_raft_objects::Task;
use std::collections::BTreeMap;

/// The names that a template may use, for one task.
pub struct Context(Value);

/// What `secret`, `config` and `env` answer in a template that is a secret or a config itself: the first two by the name
/// of the file that the task has of them.
pub struct Functions {
    pub secrets: BTreeMap<String, String>,
    pub configs: BTreeMap<String, String>,
    pub env: BTreeMap<String, String>,
}

impl Context {
    pub fn of(task: &Task, hostname: &str) -> Result<Context, String> {
        let data = serde_json::json!({
            "Service": {"ID": task.service_id.as_str(), "Name": task.service.name, "Labels": task.service.labels},
            "Node": {"ID": task.node_id.as_str(), "Hostname": hostname, "Platform": {"OS": "linux", "Architecture": std::env::consts::ARCH}},
            "Task": {"ID": task.id.as_str(), "Name": task.name(), "Slot": if task.slot == 0 { task.node_id.to_string() } else { task.slot.to_string() }},
        });
        gotmpl::to_value(&data).map(Context).map_err(|e| e.to_string())
    }

    /// Expands `text`; one without braces is left as it is.
    pub fn expand(&self, text: &str) -> Result<String, String> {
        if !text.contains("{{") {
            return Ok(text.to_owned());
        }
        gotmpl::execute(text, &self.0).map_err(|e| format!("expanding template {text:?}: {e}"))
    }

    /// The same for a whole file. Its text is in no error: it may be a secret.
    pub fn expand_with(&self, text: &str, functions: Functions) -> Result<String, String> {
        let Functions {
            secrets,
            configs,
            env,
        } = functions;
        let of_task = |kind: &'static str, files: BTreeMap<String, String>| {
            move |args: &[Value]| {
                let name = args.first().and_then(Value::as_str).unwrap_or_default();
                let found = files.get(name).map(|text| Value::from(text.as_str()));
                found.ok_or_else(|| TemplateError::Exec(format!("{kind} target {name} not found")))
            }
        };
        let variable = move |args: &[Value]| {
            let name = args.first().and_then(Value::as_str).unwrap_or_default();
            Ok(Value::from(env.get(name).map_or("", String::as_str)))
        };
        let template = Template::new("file")
            .func("secret", of_task("secret", secrets))
            .func("config", of_task("config", configs))
            .func("env", variable);
        let expanded = template
            .parse(text)
            .and_then(|template| template.execute_to_string(&self.0));
        expanded.map_err(|e| format!("expanding its template: {e}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_fields() {
        let task = Task {
            id: "t".into(),
            node_id: "n".into(),
            slot: 3,
            ..Task::default()
        };
        let context = Context::of(&task, "box").unwrap();
        assert_eq!(
            context.expand("a-{{.Task.Slot}}-{{.Node.Hostname}}").unwrap(),
            "a-3-box"
        );
        assert_eq!(context.expand("plain").unwrap(), "plain");
        assert!(context.expand("{{.Task").is_err());
    }
}
