//! `network update`: changes the subnet or the encryption of an overlay network that is in use.

use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Result, bail};
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_types::network::{Network, NetworkUpdateResponse};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RESTART_TIMEOUT: Duration = Duration::from_secs(30 * 60);

pub fn leaf() -> Leaf {
    Leaf {
        path: &["network", "update"],
        also: &[],
        about: "Change the subnet or the encryption of an overlay network that is in use",
        args: |c| {
            name(c, "NETWORK")
                .arg(one("subnet", "string", "New IPv4 subnet, or auto for a free one. The network's services restart as in a rolling update"))
                .arg(switch("encrypt", "Encrypt its traffic between nodes, without a restart; needs 4790/udp (=false turns it off)"))
                .arg(switch("detach", "Do not wait for the services to restart").short('d'))
        },
        run: |s, m| Box::pin(update(s, m)),
    }
}

async fn update(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (name, subnet) = (
        required(m, "name")?,
        text(m, "subnet").filter(|subnet| !subnet.is_empty()),
    );
    if subnet.is_none() && !given(m, "encrypt") {
        bail!("nothing to change: give --subnet or --encrypt");
    }
    let network: Network = s.client.get(&format!("/networks/{name}")).await?;
    if network.driver != "overlay" {
        bail!("could not update network {name}: only an overlay network can change");
    }
    if given(m, "encrypt") {
        let encrypt = on(m, "encrypt");
        send(s, &network, json!({"Encrypt": encrypt})).await?;
        println!(
            "Network {name} is {}encrypted.",
            if encrypt { "" } else { "not " }
        );
    }
    if let Some(subnet) = subnet {
        let change = send(s, &network, json!({"Subnet": subnet})).await?;
        if !change.services.is_empty() {
            println!(
                "Moving from {} to {}: {}",
                change.old_subnet,
                change.subnet,
                change.services.join(", ")
            );
        }
        if !change.containers.is_empty() {
            println!(
                "Standalone containers keep the old subnet until you run: shoal restart {}",
                change.containers.join(" ")
            );
        }
        if !on(m, "detach") {
            wait(s, &network.id, &change).await?;
        }
        println!("Network {name} has the subnet {}.", change.subnet);
    }
    Ok(0)
}

async fn send(s: &Session, network: &Network, body: Json) -> Result<NetworkUpdateResponse> {
    Ok(s.client
        .submit(&format!("/shoal/networks/{}/update", network.name), &body)
        .await?)
}

/// Waits until the old subnet is gone and the restarted services run.
async fn wait(s: &Session, id: &str, change: &NetworkUpdateResponse) -> Result<()> {
    let deadline = Instant::now() + RESTART_TIMEOUT;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let network: Network = s.client.get(&format!("/networks/{id}")).await?;
        let is_in_use = network
            .ipam
            .config
            .iter()
            .any(|pool| pool.subnet == change.old_subnet);
        let mut is_restarting = false;
        for service in s.client.get::<Vec<Json>>("/services").await? {
            let (name, status) = (service["Spec"]["Name"].text(), &service["UpdateStatus"]);
            match status["State"].text() {
                _ if !change.services.iter().any(|moved| moved == name) => {}
                "paused" | "rollback_paused" => bail!(
                    "could not restart service {name}: {}; see `shoal service explain {name}`",
                    status["Message"].text()
                ),
                state => is_restarting |= matches!(state, "updating" | "rollback_started"),
            }
        }
        if !is_in_use && !is_restarting {
            return Ok(());
        }
        if Instant::now() >= deadline || (!is_restarting && !change.containers.is_empty()) {
            bail!(
                "the move from {} is not finished: `shoal status` shows what is left",
                change.old_subnet
            );
        }
    }
}
