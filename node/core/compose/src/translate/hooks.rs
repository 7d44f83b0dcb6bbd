//! `post_start` and `pre_stop`, which the task's node runs inside the container.

use crate::reader::Entry;
use shoal_api_types::swarm::{ContainerSpec, HOOKS_LABEL, Hook, Hooks};

pub(super) fn translate(service: &Entry<'_>, container: &mut ContainerSpec) {
    let [post_start, pre_stop] =
        ["post_start", "pre_stop"].map(|key| service.get(key).items().iter().filter_map(hook).collect());
    let hooks = Hooks { post_start, pre_stop };
    if hooks.all().next().is_some() {
        container.labels.insert(HOOKS_LABEL.into(), "true".into());
        container.hooks = Some(hooks);
    }
}

fn hook(entry: &Entry<'_>) -> Option<Hook> {
    let command = entry.get("command").texts();
    if command.is_empty() {
        entry.get("command").refuse("is missing: name the program to run");
    }
    // A variable without a value keeps the container's.
    let variables = entry.get("environment").entries().into_iter();
    let mut env =
        Vec::from_iter(variables.filter_map(|(name, value)| Some(format!("{name}={}", value.text()?))));
    env.sort();
    let is_absolute = |path: &&str| path.starts_with('/');
    let dir = entry.get("working_dir");
    let dir = dir.parse("an absolute path", |path| Some(path).filter(is_absolute));
    let hook = Hook {
        command: command.into_iter().map(str::to_owned).collect(),
        env,
        dir: dir.unwrap_or_default().into(),
        user: entry.get("user").text().unwrap_or_default().into(),
        privileged: entry.get("privileged").is_true(),
    };
    (!hook.command.is_empty()).then_some(hook)
}
