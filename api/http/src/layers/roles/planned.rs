//! The objects that a rehearsed deploy creates. Its services may refer to them, because their own requests are judged too.

use serde::de::DeserializeOwned;
use shoal_api_types::network::{Network, NetworkCreateRequest};
use shoal_api_types::swarm::{Config, ConfigSpec, PlannedRequest, Secret, SecretSpec};
use shoal_node_core_access::references::Surroundings;

/// Each has its name as its id, as in the plan of the deploy.
pub(super) fn objects(requests: &[PlannedRequest]) -> Surroundings {
    let network = |request: NetworkCreateRequest| Network {
        id: request.name.clone(),
        name: request.name,
        labels: request.labels,
        ..Network::default()
    };
    let secret = |spec: SecretSpec| Secret {
        id: spec.annotations.name.clone(),
        spec,
        ..Secret::default()
    };
    let config = |spec: ConfigSpec| Config {
        id: spec.annotations.name.clone(),
        spec,
        ..Config::default()
    };
    Surroundings {
        networks: bodies(requests, "/networks/create").map(network).collect(),
        secrets: bodies(requests, "/secrets/create").map(secret).collect(),
        configs: bodies(requests, "/configs/create").map(config).collect(),
        ..Surroundings::default()
    }
}

fn bodies<T: DeserializeOwned>(requests: &[PlannedRequest], path: &str) -> impl Iterator<Item = T> {
    let requests = requests.iter().filter(move |request| request.path == path);
    requests.filter_map(|request| T::deserialize(request.body.as_ref()?).ok())
}
