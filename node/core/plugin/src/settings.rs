//! The values that a user may change: variables, mount sources, device paths and arguments.

use shoal_api_types::plugin::{PluginConfig, PluginSettings};

pub fn initial(config: &PluginConfig) -> PluginSettings {
    let variables = config.env.iter();
    let env =
        variables.filter_map(|variable| Some(format!("{}={}", variable.name, variable.value.as_ref()?)));
    PluginSettings {
        args: config.args.value.to_vec(),
        devices: config.linux.devices.to_vec(),
        env: env.collect(),
        mounts: config.mounts.to_vec(),
    }
}

/// Applies `NAME=value` or `NAME.field=value`. The texts of the errors are Docker's.
pub fn set(config: &PluginConfig, settings: &mut PluginSettings, assignment: &str) -> Result<(), String> {
    let (key, value) = assignment.split_once('=').unwrap_or((assignment, ""));
    if assignment.starts_with('=') {
        return Err("invalid format".to_owned());
    }
    let (name, field) = match key.rsplit_once('.') {
        Some((name, field)) if !name.is_empty() => (name, Some(field)),
        _ => (key, None),
    };
    let check = |allowed: &str, settable: &[String]| {
        let field = match (field, settable) {
            (Some(field), _) => field,
            (None, [only]) => only.as_str(),
            (None, []) => "",
            (None, _) => return Err("multiple fields are settable, one must be specified".to_owned()),
        };
        match field == allowed && settable.iter().any(|listed| listed == field) {
            true => Ok(()),
            false => Err(format!("{key:?} is not settable")),
        }
    };
    if let Some(variable) = config.env.iter().find(|variable| variable.name == name) {
        check("value", &variable.settable)?;
        set_variable(settings, name, value);
    } else if let Some(mount) = settings.mounts.iter_mut().find(|mount| mount.name == name) {
        check("source", &mount.settable)?;
        mount.source = Some(value.to_owned());
    } else if let Some(device) = settings.devices.iter_mut().find(|device| device.name == name) {
        check("path", &device.settable)?;
        device.path = Some(value.to_owned());
    } else if config.args.name == name {
        check("value", &config.args.settable)?;
        settings.args = value.split(' ').map(str::to_owned).collect();
    } else {
        return Err(format!("setting {name:?} not found in the plugin configuration"));
    }
    Ok(())
}

/// The defaults with a service's `KEY=value` list. It may change any declared variable, settable or not.
pub fn for_service(config: &PluginConfig, assignments: &[String]) -> Result<PluginSettings, String> {
    let mut settings = initial(config);
    let is_variable = |name: &str| config.env.iter().any(|variable| variable.name == name);
    for assignment in assignments {
        match assignment.split_once('=') {
            Some((name, value)) if is_variable(name) => set_variable(&mut settings, name, value),
            None if is_variable(assignment.as_str()) => {}
            _ => set(config, &mut settings, assignment)?,
        }
    }
    Ok(settings)
}

/// The `NAME` of `NAME=value` or `NAME.field=value`.
pub fn name_of(assignment: &str) -> &str {
    let key = assignment.split('=').next().unwrap_or_default();
    match key.rsplit_once('.') {
        Some((name, "value" | "source" | "path")) => name,
        _ => key,
    }
}

/// Splits a service's `stored` assignments that `given` does not replace: those that the version `new` accepts, and the rest.
pub fn carried_over(
    stored: &[String],
    given: &[String],
    new: Option<&PluginConfig>,
) -> (Vec<String>, Vec<String>) {
    stored
        .iter()
        .filter(|old| given.iter().all(|other| name_of(other) != name_of(old)))
        .cloned()
        .partition(|old| new.is_none_or(|config| for_service(config, std::slice::from_ref(old)).is_ok()))
}

/// The new version's defaults, with each change of the user's that the new version still allows.
pub fn upgraded(old: &PluginConfig, current: &PluginSettings, new: &PluginConfig) -> PluginSettings {
    let defaults = initial(old);
    let mut changes = Vec::new();
    let variables = current.env.iter().filter(|entry| !defaults.env.contains(entry));
    for (name, value) in variables.filter_map(|entry| entry.split_once('=')) {
        changes.push(format!("{name}.value={value}"));
    }
    for mount in current
        .mounts
        .iter()
        .filter(|mount| !defaults.mounts.contains(mount))
    {
        changes.extend(
            mount
                .source
                .iter()
                .map(|source| format!("{}.source={source}", mount.name)),
        );
    }
    for device in current
        .devices
        .iter()
        .filter(|device| !defaults.devices.contains(device))
    {
        changes.extend(
            device
                .path
                .iter()
                .map(|path| format!("{}.path={path}", device.name)),
        );
    }
    if current.args != defaults.args {
        changes.push(format!("{}.value={}", old.args.name, current.args.join(" ")));
    }
    let mut settings = initial(new);
    for change in changes {
        // A setting that is gone or no longer settable keeps its new default.
        let _ = set(new, &mut settings, &change);
    }
    settings
}

fn set_variable(settings: &mut PluginSettings, name: &str, value: &str) {
    let entry = format!("{name}={value}");
    match settings
        .env
        .iter_mut()
        .find(|old| old.split('=').next() == Some(name))
    {
        Some(old) => *old = entry,
        None => settings.env.push(entry),
    }
}
