//! `/services`.

use super::{as_stored, meta, timestamp};
use shoal_api_backend::{Error, Result};
use shoal_api_types::swarm as api;
use shoal_node_core_cluster::orchestrator::depends;
pub use shoal_node_core_cluster::status::counts;
use shoal_node_core_cluster::{defaults, validate};
use shoal_raft_objects::service::{ModeKind, UpdateState};
use shoal_raft_objects::{Service, ServiceSpec, TaskSpec, UpdateStatus};

/// A client's spec with what Docker fills in when a service is written.
pub fn spec_from(mut given: ServiceSpec, pull_auth: Option<String>) -> Result<ServiceSpec> {
    // The deprecated place for networks; both at once is refused, as Docker does.
    if !given.networks.is_empty() {
        if !given.task_template.networks.is_empty() {
            return Err(Error::invalid(
                "networks must be migrated to TaskSpec before being changed",
            ));
        }
        given.task_template.networks = std::mem::take(&mut given.networks);
    }
    match given.task_template.runtime.as_str() {
        // One spelling of the default: the stock CLI sends back the word that a listing shows, and a spec that says
        // the same must compare as the same, or every scaling would restart the tasks.
        "" | "container" => given.task_template.runtime.clear(),
        "plugin" => {}
        _ => return Err(Error::invalid("unsupported runtime")),
    }
    let task = &given.task_template;
    let kinds = [
        task.container_spec.is_some(),
        task.plugin_spec.is_some(),
        task.network_attachment_spec.is_some(),
    ];
    if kinds.iter().filter(|set| **set).count() > 1 {
        return Err(Error::invalid(
            "only one of ContainerSpec, PluginSpec and NetworkAttachmentSpec may be set",
        ));
    }
    match (task.runtime.as_str(), &task.container_spec, &task.plugin_spec) {
        ("", Some(container), _) if container.image.is_empty() => {
            return Err(invalid_argument(
                "ContainerSpec: image reference must be provided",
            ));
        }
        ("", Some(_), _) => {}
        ("plugin", _, Some(_)) => {
            let mode = &mut given.mode;
            if mode.replicated.is_some() || mode.replicated_job.is_some() || mode.global_job.is_some() {
                return Err(Error::invalid("plugins must be run in global mode"));
            }
            mode.global.get_or_insert_default();
        }
        _ => return Err(Error::invalid("mismatched Runtime and *Spec fields")),
    }
    validate::choices(&given).map_err(|e| Error::invalid(e.to_string()))?;
    let mut spec = as_stored(&given)?;
    defaults::complete(&mut spec);
    spec.task_template.set_pull_auth(pull_auth);
    Ok(spec)
}

/// A refusal in the words of Docker's daemon, which passes on what its cluster half said, wrapping included.
pub fn invalid_argument(why: &str) -> Error {
    Error::invalid(format!("rpc error: code = InvalidArgument desc = {why}"))
}

pub fn service(service: &Service, status: Option<api::ServiceStatus>, insert_defaults: bool) -> api::Service {
    let is_job = matches!(
        service.spec.mode.kind(),
        ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob
    );
    api::Service {
        id: service.id.to_string(),
        meta: meta(&service.meta),
        spec: spec(&service.spec, insert_defaults),
        previous_spec: service.previous_spec.as_ref().map(|s| spec(s, insert_defaults)),
        endpoint: endpoint(service),
        update_status: service
            .update_status
            .as_ref()
            .map(|status| update_status(status, depends::has_hold_status(service))),
        stopped: service.stopped,
        service_status: status,
        job_status: is_job.then(|| api::JobStatus {
            job_iteration: api::Version {
                index: service.job_iteration,
            },
            last_execution: timestamp(service.last_execution.unwrap_or_default()),
        }),
    }
}

fn endpoint(service: &Service) -> api::Endpoint {
    let vips = service.endpoint.virtual_ips.iter().map(|vip| api::VirtualIp {
        network_id: vip.network.to_string(),
        addr: format!("{}/{}", vip.address, vip.prefix_len),
    });
    api::Endpoint {
        spec: service.spec.endpoint_spec.clone().unwrap_or_default(),
        ports: service.endpoint.ports.clone(),
        virtual_ips: vips.collect(),
    }
}

/// The spec as a client sees it. It is complete even if it was stored by a build that filled nothing in.
pub fn spec(spec: &ServiceSpec, insert_defaults: bool) -> ServiceSpec {
    let mut spec = spec.clone();
    match insert_defaults {
        true => defaults::insert(&mut spec),
        false => defaults::complete(&mut spec),
    }
    spec.task_template = task_spec(spec.task_template);
    spec.task_template.runtime = spec.task_template.runtime_name().into();
    spec
}

/// The template as a client sees it: without registry credentials.
pub fn task_spec(mut spec: TaskSpec) -> TaskSpec {
    defaults::complete_task(&mut spec);
    spec.set_pull_auth(None);
    if let Some(container) = &mut spec.container_spec
        && container.isolation.is_empty()
    {
        container.isolation = "default".into();
    }
    spec
}

/// An update keeps the members that a newer build stored, since no request to this build can carry them, and the hooks
/// that a client has dropped unknowingly.
pub fn carry_over(old: &ServiceSpec, new: &mut ServiceSpec) {
    new.unknown.clone_from(&old.unknown);
    let (old, new) = (&old.task_template, &mut new.task_template);
    new.unknown.clone_from(&old.unknown);
    if let (Some(old), Some(new)) = (&old.container_spec, &mut new.container_spec) {
        new.unknown.clone_from(&old.unknown);
        if new.hooks.is_none() && new.labels.contains_key(shoal_api_types::swarm::HOOKS_LABEL) {
            new.hooks.clone_from(&old.hooks);
        }
        // The docker CLI adds the default tag in every update, also in `service scale`.
        if new.image.strip_suffix(":latest") == Some(&old.image) {
            new.image.clone_from(&old.image);
        }
        // Clients send back the word that they were shown. Another spelling of the default would replace the tasks.
        if [old, &*new]
            .iter()
            .all(|spec| matches!(spec.isolation.as_str(), "" | "default"))
        {
            new.isolation.clone_from(&old.isolation);
        }
    }
}

/// How far the service's update is, in Docker's word for it.
pub fn update_state(service: &Service) -> Option<&'static str> {
    service
        .update_status
        .as_ref()
        .map(|status| state_word(status.state))
}

/// As in the filter `mode`.
pub fn mode_name(mode: ModeKind) -> &'static str {
    match mode {
        ModeKind::Replicated { .. } => "replicated",
        ModeKind::Global => "global",
        ModeKind::ReplicatedJob { .. } => "replicated-job",
        ModeKind::GlobalJob => "global-job",
    }
}

fn state_word(state: UpdateState) -> &'static str {
    match state {
        UpdateState::Updating => "updating",
        UpdateState::Paused => "paused",
        UpdateState::Completed => "completed",
        UpdateState::RollbackStarted => "rollback_started",
        UpdateState::RollbackPaused => "rollback_paused",
        UpdateState::RollbackCompleted => "rollback_completed",
    }
}

fn update_status(status: &UpdateStatus, held: bool) -> api::UpdateStatus {
    api::UpdateStatus {
        state: state_word(status.state).to_owned(),
        started_at: status.started_at.map(timestamp),
        completed_at: status.completed_at.map(timestamp),
        message: status.message.clone(),
        held,
    }
}

/// Which credentials an updated service keeps: those given now, or those of the spec named.
pub fn pull_auth(given: String, from: &str, service: &Service) -> Result<Option<String>> {
    if !given.is_empty() {
        return Ok(Some(given));
    }
    match from {
        "" | "spec" => Ok(service.spec.task_template.pull_auth().cloned()),
        "previous-spec" => match &service.previous_spec {
            Some(previous) => Ok(previous.task_template.pull_auth().cloned()),
            None => Err(Error::invalid("service does not have a previous spec")),
        },
        other => Err(Error::invalid(format!(
            "unsupported registryAuthFrom value {other:?}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn given(json: Value) -> ServiceSpec {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn adding_the_default_tag_is_no_change() {
        let spec = |image| given(json!({"TaskTemplate": {"ContainerSpec": {"Image": image}}}));
        for (sent, stored) in [
            ("web:latest", "web"),
            ("web:2", "web:2"),
            ("db:latest", "db:latest"),
        ] {
            let mut new = spec(sent);
            carry_over(&spec("web"), &mut new);
            assert_eq!(new, spec(stored));
        }
    }

    #[test]
    fn a_spec_comes_back_as_it_was_sent_without_its_credentials() {
        let sent = json!({
            "Name": "web",
            "Labels": {"a": "b"},
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": "busybox@sha256:00", "Args": ["sleep", "1"], "Env": ["A=1"], "Isolation": "default",
                    "Mounts": [{"Type": "volume", "Source": "v", "Target": "/v"}]
                },
                "Placement": {"Constraints": ["node.role==manager"]},
                "ForceUpdate": 0,
                "Runtime": "container"
            },
            "Mode": {"Replicated": {"Replicas": 3}},
            "EndpointSpec": {"Mode": "vip", "Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishMode": "host"}]}
        });
        let spec = spec_from(given(sent.clone()), Some("secret".into())).unwrap();
        assert_eq!(
            spec.task_template
                .container_spec
                .as_ref()
                .unwrap()
                .pull_auth
                .as_deref(),
            Some("secret")
        );
        let back = serde_json::to_value(super::spec(&spec, false)).unwrap();
        assert_eq!(back, sent);
    }

    #[test]
    fn counts_that_are_left_out_are_shown_also_of_specs_stored_without() {
        let given = given(json!({"Name": "a", "TaskTemplate": {"ContainerSpec": {"Image": "b"}}}));
        assert_eq!(
            spec_from(given, None).unwrap().mode.replicated.unwrap().replicas,
            Some(1)
        );
        let stored = ServiceSpec::default();
        assert_eq!(
            super::spec(&stored, false).mode.replicated.unwrap().replicas,
            Some(1)
        );
    }

    #[test]
    fn defaults_are_shown_only_when_asked_for() {
        let spec = spec_from(
            given(json!({"Name": "a", "TaskTemplate": {"ContainerSpec": {"Image": "b"}}})),
            None,
        )
        .unwrap();
        assert!(super::spec(&spec, false).update_config.is_none());
        let full = super::spec(&spec, true);
        assert_eq!(full.update_config.unwrap().failure_action, "pause");
        let restart = full.task_template.restart_policy.unwrap();
        assert_eq!(
            (restart.condition.as_str(), restart.delay),
            ("any", Some(5_000_000_000))
        );
    }

    #[test]
    fn a_spec_sent_back_equals_the_stored_one() {
        let container = json!({"Image": "b", "Newer": 1, "Healthcheck": {"Test": []}});
        let sent = json!({"Name": "a", "Newer": 2, "TaskTemplate": {"ContainerSpec": container, "Newer": 3}});
        let stored = spec_from(given(sent), None).unwrap();
        let shown = serde_json::to_vec(&spec(&stored, false)).unwrap();
        let mut back = spec_from(shoal_api_types::decode(&shown).unwrap(), None).unwrap();
        assert!(back.unknown.is_empty(), "a request brings no unknown member");
        carry_over(&stored, &mut back);
        assert_eq!(back, stored);
    }

    #[test]
    fn a_plugin_service_is_global_and_hides_its_credentials() {
        let template = json!({"Runtime": "plugin", "PluginSpec": {"remote": "r:5000/log"}});
        let stored = spec_from(given(json!({"TaskTemplate": template})), Some("login".into())).unwrap();
        assert_eq!(stored.mode.kind(), ModeKind::Global);
        assert_eq!(stored.task_template.pull_auth().unwrap(), "login");
        let shown = serde_json::to_value(spec(&stored, false).task_template).unwrap();
        assert_eq!(
            (&shown["Runtime"], &shown["PluginSpec"]),
            (&template["Runtime"], &template["PluginSpec"])
        );
        assert!(
            spec_from(
                given(json!({"TaskTemplate": template, "Mode": {"Replicated": {}}})),
                None
            )
            .is_err()
        );
    }

    #[test]
    fn a_spec_without_an_image_is_refused() {
        for template in [
            json!({}),
            json!({"ContainerSpec": {}}),
            json!({"Runtime": "plugin"}),
        ] {
            assert!(spec_from(given(json!({"Name": "a", "TaskTemplate": template})), None).is_err());
        }
    }
}
