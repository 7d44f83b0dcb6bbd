//! Tells a node which of its images it must keep.

use crate::ledger::Ledger;
use serde::Deserialize;
use shoal_api_backend::Result;
use shoal_api_types::swarm::{RevisionOutcome, StackChange};
use shoal_api_wire::dispatcher::{NeededImagesRequest, NeededImagesResponse};
use shoal_node_core_cluster::images::{needed_by_node, needed_by_services, needed_by_specs};
use shoal_node_stacks::Deploy;
use shoal_raft_consensus::State;
use shoal_raft_objects::TaskSpec;
use std::collections::HashSet;

pub(crate) async fn respond(ledger: &Ledger, request: &NeededImagesRequest) -> Result<NeededImagesResponse> {
    let response = needed(&ledger.state(), request);
    let kept: HashSet<&String> = response.images.iter().collect();
    let needs_all = request.images.iter().all(|image| kept.contains(image));
    // "Not needed" is only true of the current state.
    match needs_all {
        true => Ok(response),
        false => Ok(needed(&ledger.current().await?, request)),
    }
}

fn needed(state: &State, request: &NeededImagesRequest) -> NeededImagesResponse {
    if !request.node_id.is_empty() {
        let images = needed_by_node(state, &request.node_id.as_str().into(), &request.images);
        return NeededImagesResponse {
            images,
            complete: false,
        };
    }
    let (mut images, pending) = (needed_by_services(state, &request.images), pending_specs(state));
    match &pending {
        Ok(specs) => images.extend(needed_by_specs(specs, &request.images)),
        Err(_) => tracing::warn!("could not read a deploy in progress, so no image expires until it ends"),
    }
    NeededImagesResponse {
        images,
        complete: pending.is_ok(),
    }
}

/// Those of the deploys in progress, whose writes may wait, as for the next leader.
fn pending_specs(state: &State) -> serde_json::Result<Vec<TaskSpec>> {
    let mut specs = Vec::new();
    let revisions = state.revisions().iter();
    for revision in revisions.filter(|it| it.outcome == RevisionOutcome::Applying) {
        let change: StackChange = serde_json::from_str(&revision.request.0)?;
        let Some(deploy) = &change.deploy else { continue };
        for service in Deploy::deserialize(deploy)?.stack.services {
            let mut spec = service.spec.task_template;
            if let Some((container, image)) = spec.container_spec.as_mut().zip(service.exact_image) {
                container.image = image;
            }
            specs.push(spec);
        }
    }
    Ok(specs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use shoal_node_core_compose::{Service, Stack};
    use shoal_node_core_host::project_files::Reference;
    use shoal_raft_objects::{Concealed, Proposal, Revision, Write};

    #[test]
    fn a_deploy_needs_its_images_and_files_before_it_has_written_a_service() {
        let id = |digit: &str| format!("sha256:{}", digit.repeat(64));
        let files = Reference::new("app", &id("c")).unwrap();
        let mount = json!({"Type": "image", "Source": files.to_string(), "Target": "/site"});
        let spec = json!({"TaskTemplate": {"ContainerSpec": {"Image": "web", "Mounts": [mount]}}});
        let service = Service {
            key: "web".into(),
            spec: serde_json::from_value(spec).unwrap(),
            build: None,
            always_pull: false,
            exact_image: Some(id("a")),
            has_update_order: false,
            has_rollback_order: false,
            keeps_failure: false,
        };
        let stack = Stack {
            services: vec![service],
            ..Stack::default()
        };
        let deploy = json!({"stack": stack, "prune": false, "keep_failed": false, "logins": {}});
        let request = NeededImagesRequest {
            images: vec![id("a"), id("b"), files.image_id()],
            node_id: String::new(),
        };
        let response = |deploy| {
            let revision = Revision {
                id: "r".into(),
                outcome: RevisionOutcome::Applying,
                request: Concealed(json!({"Deploy": deploy}).to_string()),
                ..Revision::default()
            };
            let proposal = Proposal {
                writes: vec![Write::Create(revision.into())],
                ..Proposal::default()
            };
            let mut state = State::default();
            state.apply(1, &proposal);
            let response = needed(&state, &request);
            (response.images, response.complete)
        };
        assert_eq!(response(deploy), (vec![id("a"), files.image_id()], true));
        assert_eq!(response(json!("of a later release")), (Vec::new(), false));
    }
}
