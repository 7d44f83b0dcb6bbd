//! Go templates in a service's environment, host name and mounts: `{{.Task.Slot}}`, `{{.Node.Hostname}}`, …

use crate::templates::Budget;
use gotmpl::{MissingKey, Template, TemplateError, Value};
use shoal_raft_objects::{ContainerSpec, Task};
use std::collections::BTreeMap;

/// For a volume's name, which the leader expands for each task that it places.
const NAME_BUDGET: usize = 4_096;

/// The names that a template may use, for one task.
pub struct Context {
    data: Value,
    unknown_name: MissingKey,
    budget: Budget,
}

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
        let data = gotmpl::to_value(&data).map_err(|e| e.to_string())?;
        Ok(Context {
            data,
            unknown_name: MissingKey::Error,
            budget: Budget::default(),
        })
    }

    /// An unknown name becomes `<no value>` instead of an error.
    pub fn lenient(self) -> Context {
        Context {
            unknown_name: MissingKey::Invalid,
            ..self
        }
    }

    /// Expands the members that Docker does: host name, environment, and mounts with their volumes' labels and options.
    pub fn expand_container(&self, spec: &mut ContainerSpec) -> Result<(), String> {
        self.expand("hostname", &mut spec.hostname)?;
        for variable in &mut spec.env {
            self.expand("env", variable)?;
        }
        for mount in &mut spec.mounts {
            self.expand("mount source", &mut mount.source)?;
            self.expand("mount target", &mut mount.target)?;
            if let Some(volume) = &mut mount.volume_options {
                let options = volume
                    .driver_config
                    .iter_mut()
                    .flat_map(|driver| &mut driver.options.0);
                for (_, value) in options.chain(&mut volume.labels.0).flatten() {
                    self.expand("volume label or option", value)?;
                }
            }
        }
        Ok(())
    }

    /// Expands a whole file. Its text is in no error: it may be a secret.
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
        let template = self
            .template()
            .func("secret", of_task("secret", secrets))
            .func("config", of_task("config", configs))
            .func("env", variable);
        self.run(template, text)
            .map_err(|e| format!("expanding its template: {e}"))
    }

    fn expand(&self, member: &str, text: &mut String) -> Result<(), String> {
        if text.contains("{{") {
            let expanded = self.run(self.template(), text);
            *text = expanded.map_err(|e| format!("expanding {member} {text:?}: {e}"))?;
        }
        Ok(())
    }

    fn template(&self) -> Template {
        Template::new("expansion")
            .missing_key(self.unknown_name)
            .func("join", self.budget.metered(join))
            .func("index", index)
    }

    fn run(&self, template: Template, text: &str) -> Result<String, TemplateError> {
        self.budget.expand(template, text, &self.data)
    }
}

/// The name of a task's volume on the node `hostname`. `None` if the template fails, or is too costly for a name.
pub fn volume_name(task: &Task, hostname: &str, source: &str) -> Option<String> {
    if source.len() > NAME_BUDGET {
        return None;
    }
    let context = Context {
        budget: Budget::new(NAME_BUDGET),
        ..Context::of(task, hostname).ok()?.lenient()
    };
    context.run(context.template(), source).ok()
}

/// `join SEPARATOR TEXT…`
fn join(args: &[Value]) -> Result<Value, TemplateError> {
    let texts: Option<Vec<&str>> = args.iter().map(Value::as_str).collect();
    match texts.as_deref() {
        Some([separator, texts @ ..]) => Ok(texts.join(separator).into()),
        _ => Err(TemplateError::Exec("join takes a separator and strings".into())),
    }
}

/// `index MAP KEY…`. A missing label is the empty string, as in Go's `map[string]string`.
fn index(args: &[Value]) -> Result<Value, TemplateError> {
    let [map @ Value::Map(_), keys @ ..] = args else {
        return Err(TemplateError::Exec("index takes a map and keys".into()));
    };
    let found = keys.iter().try_fold(map, |map, key| map.field(key.as_str()?));
    Ok(found.cloned().unwrap_or_else(|| "".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context() -> Context {
        let mut task = Task {
            slot: 3,
            ..Task::default()
        };
        task.service.labels.insert("a.b".into(), "c".into());
        Context::of(&task, "box").unwrap()
    }

    fn expanded(context: Context, text: &str) -> Option<String> {
        let mut text = text.to_owned();
        context.expand("env", &mut text).ok().map(|()| text)
    }

    #[test]
    fn templates_have_dockers_names_and_functions() {
        for (text, result) in [
            ("a-{{.Task.Slot}}-{{.Node.Hostname}}", Some("a-3-box")),
            (r#"{{join "." .Task.Slot "x"}}"#, Some("3.x")),
            (
                r#"{{index .Service.Labels "a.b"}}{{index .Service.Labels "z"}}"#,
                Some("c"),
            ),
            ("{{.Task", None),
            ("{{.Task.Slots}}", None),
            ("{{range 20000}}{{end}}", None),
            (r#"{{range 9000}}{{printf "%900s" ""}}{{end}}"#, None),
        ] {
            assert_eq!(expanded(context(), text).as_deref(), result, "{text}");
        }
    }

    #[test]
    fn a_stored_service_with_an_unknown_name_still_starts() {
        assert_eq!(
            expanded(context().lenient(), "{{.Task.Slots}}").unwrap(),
            "<no value>"
        );
    }
}
