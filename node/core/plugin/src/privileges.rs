//! The access to the host that a plugin needs, and whether the user has granted it.

use shoal_api_types::plugin::{PluginConfig, PluginPrivilege};

/// Names, descriptions and order are Docker's: clients show them and send them back.
pub fn required(config: &PluginConfig) -> Vec<PluginPrivilege> {
    let mut all = Vec::new();
    let mut add = |name: &str, description: &str, value: &[String]| {
        all.push(PluginPrivilege {
            name: name.to_owned(),
            description: description.to_owned(),
            value: value.to_vec().into(),
        });
    };
    let (yes, one) = (["true".to_owned()], std::slice::from_ref::<String>);
    if !["", "null", "bridge"].contains(&config.network.kind.as_str()) {
        add(
            "network",
            "permissions to access a network",
            one(&config.network.kind),
        );
    }
    if config.ipc_host {
        add("host ipc namespace", "allow access to host ipc namespace", &yes);
    }
    if config.pid_host {
        add("host pid namespace", "allow access to host pid namespace", &yes);
    }
    for source in config.mounts.iter().filter_map(|mount| mount.source.as_ref()) {
        add("mount", "host path to mount", one(source));
    }
    for path in config
        .linux
        .devices
        .iter()
        .filter_map(|device| device.path.as_ref())
    {
        add("device", "host device to access", one(path));
    }
    if config.linux.allow_all_devices {
        add("allow-all-devices", "allow 'rwm' access to all devices", &yes);
    }
    if !config.linux.capabilities.is_empty() {
        add(
            "capabilities",
            "list of additional capabilities required",
            &config.linux.capabilities,
        );
    }
    all
}

/// Both lists must be equal, apart from order and descriptions.
pub fn check(config: &PluginConfig, granted: &[PluginPrivilege]) -> Result<(), String> {
    let (required, granted) = (sorted(&required(config)), sorted(granted));
    if required == granted {
        return Ok(());
    }
    let only_in = |one: &[Grant], other: &[Grant]| one.iter().find(|grant| !other.contains(grant)).cloned();
    Err(
        match (only_in(&required, &granted), only_in(&granted, &required)) {
            (Some((name, values)), _) => {
                format!("incorrect privileges: {name} {values:?} is required but not granted")
            }
            (_, Some((name, values))) => {
                format!("incorrect privileges: {name} {values:?} is granted but not required")
            }
            _ => "incorrect privileges".to_owned(),
        },
    )
}

type Grant = (String, Vec<String>);

fn sorted(privileges: &[PluginPrivilege]) -> Vec<Grant> {
    let grant = |privilege: &PluginPrivilege| {
        let mut values = privilege.value.to_vec();
        values.sort();
        (privilege.name.clone(), values)
    };
    let mut all: Vec<Grant> = privileges.iter().map(grant).collect();
    all.sort();
    all
}
