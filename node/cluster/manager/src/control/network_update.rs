//! `POST /shoal/networks/{id}/update`: the subnet and the encryption of a running overlay network.

use super::Control;
use super::networks::find_network;
use crate::feature_level::{self, Scope};
use shoal_api_backend::{Error, Result};
use shoal_api_types::network::{NetworkUpdateRequest, NetworkUpdateResponse};
use shoal_node_core_cluster::allocator::{renumber, settings};
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, Network, Now, ServiceId, Write};

/// A request that was interrupted between its writes can be repeated.
pub(super) async fn update(
    control: &Control,
    id: &str,
    request: &NetworkUpdateRequest,
) -> Result<NetworkUpdateResponse> {
    let ledger = &control.manager.ledger;
    let refused = |why: String| Error::invalid(format!("could not update network {id}: {why}"));
    let decide = |state: &State| {
        let old = find_network(state, id)?;
        let (new, services) = plan(state, &old, request, ledger.now()).map_err(refused)?;
        let progress = renumber::progress(state, &new);
        let write = (new != *old).then(|| Write::Update {
            object: new.into(),
            touched: old.meta.touched,
        });
        Ok::<_, Error>((Vec::from_iter(write), (services, progress)))
    };
    // A request that is refused, or changes nothing, must not lock earlier releases out.
    let state = ledger.current().await?;
    let (writes, _) = decide(&state)?;
    if let Some(encrypt) = request.encrypt
        && encrypt != find_network(&state, id)?.spec.encrypted()
    {
        control.check_data_port(encrypt).await?;
    }
    if !writes.is_empty() {
        feature_level::require(ledger, Scope::Nodes, FeatureLevel::V8, "`network update`").await?;
    }
    let (services, progress) = ledger.change(decide).await?;
    // One at a time: the services of the ingress network may not fit into one proposal.
    for service in services {
        let restart = |state: &State| {
            let network = find_network(state, id)?;
            let restarted = state
                .service(&service)
                .map(|service| renumber::restart(state, &network, service, ledger.now()));
            let restarted = restarted.transpose().map_err(refused)?.flatten();
            let write = restarted.map(|service| Write::Update {
                touched: service.meta.touched,
                object: service.into(),
            });
            Ok((Vec::from_iter(write), ()))
        };
        ledger.change(restart).await?;
    }
    Ok(progress)
}

/// Returns the changed network, and the services to restart.
fn plan(
    state: &State,
    old: &Network,
    request: &NetworkUpdateRequest,
    now: Now,
) -> std::result::Result<(Network, Vec<ServiceId>), String> {
    if !old.spec.is_overlay() {
        return Err("only an overlay network can change".into());
    }
    let (mut new, mut services) = (old.clone(), Vec::new());
    if let Some(on) = request.encrypt {
        settings::set_encryption(state, &mut new.spec, on)?;
    }
    if !request.subnet.is_empty() {
        renumber::begin(state, &mut new, &request.subnet)?;
        for name in renumber::progress(state, &new).services {
            for service in state.services().named(&name) {
                services.extend(renumber::restart(state, &new, service, now)?.map(|service| service.id));
            }
        }
    }
    Ok((new, services))
}
