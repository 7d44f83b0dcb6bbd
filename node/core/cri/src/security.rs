//! A container's security context.

use crate::container::Context;
use crate::{Result, known, refuse};
use shoal_api_cri::security_profile::ProfileType;
use shoal_api_cri::{
    Capability, ContainerConfig, LinuxContainerSecurityContext as Security, SeLinuxOption, SecurityProfile,
    SupplementalGroupsPolicy,
};
use shoal_api_types::container::HostConfig;
use shoal_api_types::swarm::SeLinuxContext;
use shoal_node_core_host::{caps, selinux};
use shoal_node_core_pod::RunAs;

enum Profile<'a> {
    Unset,
    Default,
    Unconfined,
    Localhost(&'a str),
}

/// `legacy` is the text field that the message has replaced.
fn profile<'a>(given: Option<&'a SecurityProfile>, legacy: &'a str) -> Result<Profile<'a>> {
    let Some(given) = given else {
        return match (legacy, legacy.strip_prefix("localhost/")) {
            ("", _) => Ok(Profile::Unset),
            ("runtime/default" | "docker/default", _) => Ok(Profile::Default),
            ("unconfined", _) => Ok(Profile::Unconfined),
            (_, Some(name)) if !name.is_empty() => Ok(Profile::Localhost(name)),
            _ => refuse(format!("invalid security profile {legacy:?}")),
        };
    };
    match (
        known(given.profile_type, "profile type")?,
        given.localhost_ref.trim_start_matches("localhost/"),
    ) {
        (ProfileType::RuntimeDefault, "") => Ok(Profile::Default),
        (ProfileType::Unconfined, "") => Ok(Profile::Unconfined),
        (ProfileType::Localhost, name) if !name.is_empty() => Ok(Profile::Localhost(name)),
        _ => refuse("a security profile has a localhost_ref if and only if its type is Localhost"),
    }
}

fn seccomp(security: &Security) -> Result<Profile<'_>> {
    match security.privileged {
        true => Ok(Profile::Unconfined),
        false => profile(security.seccomp.as_ref(), &security.seccomp_profile_path),
    }
}

/// The file on the host that has the container's seccomp profile, if it names one.
pub fn seccomp_file(config: &ContainerConfig) -> Option<&str> {
    match seccomp(config.linux.as_ref()?.security_context.as_ref()?) {
        Ok(Profile::Localhost(path)) => Some(path),
        _ => None,
    }
}

pub(crate) fn host_config(security: &Security, context: &Context<'_>) -> Result<HostConfig> {
    let of_pod = context
        .pod
        .linux
        .as_ref()
        .and_then(|linux| linux.security_context.as_ref());
    let privileged = security.privileged;
    if privileged && !of_pod.is_some_and(|pod| pod.privileged) {
        return refuse("a privileged container needs a privileged sandbox");
    }
    let (add, drop) = capabilities(security.capabilities.clone().unwrap_or_default())?;
    let guarded = |paths: &[String]| if privileged { Vec::new() } else { paths.to_vec() };
    Ok(HostConfig {
        privileged,
        cap_add: add.into(),
        cap_drop: drop.into(),
        readonly_rootfs: security.readonly_rootfs,
        security_opt: options(security, context)?.into(),
        group_add: security.supplemental_groups.iter().map(i64::to_string).collect(),
        masked_paths: guarded(&security.masked_paths).into(),
        readonly_paths: guarded(&security.readonly_paths).into(),
        // Privileged agents, such as Cilium's, expect the host's cgroup tree.
        cgroupns_mode: if context.cgroup_v2 && (!privileged || context.sandbox.is_mapped()) {
            "private"
        } else {
            "host"
        }
        .into(),
        ..HostConfig::default()
    })
}

fn options(security: &Security, context: &Context<'_>) -> Result<Vec<String>> {
    let mut options = vec![format!("no-new-privileges={}", security.no_new_privs)];
    match seccomp(security)? {
        Profile::Default => {}
        Profile::Unset | Profile::Unconfined => options.push("seccomp=unconfined".into()),
        Profile::Localhost(path) if !context.seccomp_profile.trim_start().starts_with('{') => {
            return refuse(format!("seccomp profile {path} is not a JSON object"));
        }
        Profile::Localhost(_) => options.push(format!("seccomp={}", context.seccomp_profile)),
    }
    match profile(security.apparmor.as_ref(), &security.apparmor_profile)? {
        Profile::Unset | Profile::Default => {}
        Profile::Unconfined => options.push("apparmor=unconfined".into()),
        Profile::Localhost(name) if context.apparmor => options.push(format!("apparmor={name}")),
        Profile::Localhost(name) => {
            return refuse(format!(
                "cannot apply AppArmor profile {name}: the host has no AppArmor"
            ));
        }
    }
    if !security.privileged {
        options.extend(label_options(security.selinux_options.as_ref()));
    }
    Ok(options)
}

pub(crate) fn label_options(given: Option<&SeLinuxOption>) -> Vec<String> {
    let SeLinuxOption {
        user,
        role,
        r#type: kind,
        level,
    } = given.cloned().unwrap_or_default();
    selinux::security_options(&SeLinuxContext {
        disable: false,
        user,
        role,
        kind,
        level,
    })
}

pub(crate) fn is_capability(name: &str) -> bool {
    name.eq_ignore_ascii_case("all") || caps::parse(name).is_some()
}

/// A capability in both lists is dropped; Docker would add it.
fn capabilities(mut given: Capability) -> Result<(Vec<String>, Vec<String>)> {
    if !given.add_ambient_capabilities.is_empty() {
        return refuse("ambient capabilities are not supported");
    }
    // Manifests with misspelled names run on other runtimes.
    given.add_capabilities.retain(|name| is_capability(name));
    given.drop_capabilities.retain(|name| is_capability(name));
    let drop = caps::normalize(&given.drop_capabilities, "drop_capabilities").or_else(refuse)?;
    let mut add = caps::normalize(&given.add_capabilities, "add_capabilities").or_else(refuse)?;
    add.retain(|name| !drop.contains(name));
    Ok((add, drop))
}

pub(crate) fn run_as(security: &Security, image_user: &str) -> Result<RunAs> {
    let id = |value: i64| match i32::try_from(value) {
        Ok(id @ 0..) => Ok(id.unsigned_abs()),
        _ => refuse(format!(
            "user or group ID {value} is not between 0 and {}",
            i32::MAX
        )),
    };
    let user = match (security.run_as_username.as_str(), security.run_as_user) {
        ("", None) if security.run_as_group.is_some() => {
            return refuse("run_as_group needs run_as_user or run_as_username");
        }
        ("", None) => image_user.to_owned(),
        ("", Some(uid)) => id(uid.value)?.to_string(),
        (name, _) => name.to_owned(),
    };
    let policy: SupplementalGroupsPolicy =
        known(security.supplemental_groups_policy, "supplemental groups policy")?;
    Ok(RunAs {
        user: match security.run_as_group {
            Some(gid) => format!("{user}:{}", id(gid.value)?),
            // kubelet repeats the image's user without its group.
            None if image_user.split(':').next() == Some(user.as_str()) => image_user.to_owned(),
            None => user,
        },
        groups: security
            .supplemental_groups
            .iter()
            .copied()
            .map(id)
            .collect::<Result<_>>()?,
        strict: policy == SupplementalGroupsPolicy::Strict,
    })
}
