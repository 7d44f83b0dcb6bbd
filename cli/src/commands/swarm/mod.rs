//! `shoal swarm …`.

pub mod address;
pub mod backup;
mod ca;
mod hosts;
mod join_token;
mod lock;
pub mod role;
mod spec;
mod start_replicas;
mod take_over;
mod up;
mod update;
mod upgrade;

use crate::commands::network::encryption;
use crate::commands::{options, shared_args};
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use address::{addresses, advise};
use anyhow::{Result, bail};
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_client::query;
use shoal_api_types::problems::{BACKUP_ENDED_CODE, NodeReport};

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["swarm", "init"],
            also: &[],
            about: "Start a new cluster with this node as its first manager",
            args: |c| {
                options::args(ca::settings(addresses(c)), update::SETTINGS)
                    .arg(switch("autolock", lock::AUTOLOCK_HELP))
                    .arg(role::forwarding_arg())
                    .arg(encryption::cluster_arg())
                    .arg(switch(
                        "force-new-cluster",
                        "Recover from a lost quorum: keep the state, with this node as the only manager",
                    ))
                    .arg(
                        many(
                            "default-addr-pool",
                            "Range from which overlay networks get their subnets, such as 10.0.0.0/8",
                        )
                        .value_delimiter(','),
                    )
                    .arg(one(
                        "default-addr-pool-mask-length",
                        "int",
                        "Prefix length of the subnets from --default-addr-pool (default 24)",
                    ))
                    .arg(one(
                        "data-path-port",
                        "int",
                        "UDP port of overlay network traffic (1024 to 49151; default 4789)",
                    ))
                    .arg(shared_args::availability().default_value("active"))
            },
            run: |s, m| Box::pin(init(s, m)),
        },
        Leaf {
            path: &["swarm", "join"],
            also: &[],
            about: "Add this node to a cluster",
            args: |c| {
                addresses(c)
                    .arg(
                        one(
                            "token",
                            "string",
                            "Join token, which determines whether the node joins as a worker or a manager",
                        )
                        .required(true),
                    )
                    .arg(shared_args::availability().default_value("active"))
                    .arg(positional("remote", "HOST:PORT"))
            },
            run: |s, m| Box::pin(join(s, m)),
        },
        Leaf {
            path: &["swarm", "leave"],
            also: &[],
            about: "Take this node out of its cluster",
            args: |c| {
                c.arg(
                    switch(
                        "force",
                        "Leave even if this node is a manager, which can cost the cluster its quorum",
                    )
                    .short('f'),
                )
            },
            run: |s, m| {
                Box::pin(async move {
                    let force = flag(m, "force");
                    s.client.post(&query("/swarm/leave", &[("force", force)])).await?;
                    println!("Node left the swarm.");
                    warn_of_ended_backups(s).await;
                    Ok(0)
                })
            },
        },
        up::leaf(),
        up::probe_leaf(),
        upgrade::leaf(),
        join_token::leaf(),
        update::leaf(),
        start_replicas::leaf(),
        take_over::leaf(),
        lock::unlock_leaf(),
        lock::key_leaf(),
        ca::leaf(),
        backup::backup(),
        backup::restore(),
    ]
}

async fn init(s: &Session, m: &ArgMatches) -> Result<u8> {
    let mut body = json!({
        "ListenAddr": text(m, "listen-addr"), "AdvertiseAddr": text(m, "advertise-addr").unwrap_or_default(),
        "DataPathAddr": text(m, "data-path-addr").unwrap_or_default(), "ForceNewCluster": on(m, "force-new-cluster"),
        "DefaultAddrPool": list(m, "default-addr-pool"), "Availability": text(m, "availability"),
        "SubnetSize": number::<u32>(m, "default-addr-pool-mask-length")?.unwrap_or(0),
        "DataPathPort": number::<u16>(m, "data-path-port")?.unwrap_or(0), "AutoLockManagers": on(m, "autolock"),
        "Spec": {"CAConfig": {}, "EncryptionConfig": {"AutoLockManagers": on(m, "autolock")}},
    });
    update::apply_settings(m, &mut body["Spec"])?;
    ca::apply_settings(m, &mut body["Spec"]["CAConfig"], &json!(""))?;
    role::apply_forwarding(m, &mut body["Spec"]);
    encryption::apply(m, &mut body["Spec"]);
    // Docker's users have opened only its ports.
    if !is_docker() {
        body["PreferEncryption"] = true.into();
    }
    if on(m, "force-new-cluster") && !given(m, "listen-addr") && !is_docker() {
        // The daemon then keeps its listener.
        body["ListenAddr"] = "".into();
    }
    if on(m, "force-new-cluster") && body["Spec"].get("Labels").is_some() {
        // The request's labels would replace those of the swarm, which cannot be read without a quorum.
        bail!(
            "--encrypt and --worker-forwarding cannot be used with --force-new-cluster; run `shoal swarm update` afterwards"
        );
    }
    let begun = s.client.submit("/swarm/init", &body);
    let id: String = begun.await.map_err(advise)?;
    println!("Swarm initialized: current node ({id}) is now a manager.\n");
    let swarm: Json = s.client.get("/swarm").await?;
    if swarm["Spec"]["Labels"][shoal_api_types::labels::ENCRYPT] == "true" {
        let port = swarm["DataPathPort"].as_u64().unwrap_or(4789);
        println!(
            "Traffic between the nodes is encrypted: open {port}/udp and {}/udp between them.\n",
            port + 1
        );
    }
    join_token::how_to_join(s, "worker", join_token::of(&swarm, "worker")).await?;
    let program = crate::stand_in::program();
    println!(
        "To add a manager to this swarm, run '{program} swarm join-token manager' and follow the instructions.\n"
    );
    if on(m, "autolock") {
        lock::how_to_unlock(s).await?;
    }
    Ok(0)
}

async fn join(s: &Session, m: &ArgMatches) -> Result<u8> {
    let body = json!({
        "ListenAddr": text(m, "listen-addr"), "AdvertiseAddr": text(m, "advertise-addr").unwrap_or_default(),
        "DataPathAddr": text(m, "data-path-addr").unwrap_or_default(), "RemoteAddrs": [required(m, "remote")?],
        "JoinToken": required(m, "token")?, "Availability": text(m, "availability"),
    });
    s.client.post_json("/swarm/join", &body).await?;
    let manager = role::is_manager(s, &s.client.get("/info").await?).await?;
    println!(
        "This node joined a swarm as a {}.",
        if manager { "manager" } else { "worker" }
    );
    warn_of_ended_backups(s).await;
    Ok(0)
}

/// Docker's daemon has no such report.
async fn warn_of_ended_backups(s: &Session) {
    let report: NodeReport = s.client.get("/shoal/problems/node").await.unwrap_or_default();
    for found in report
        .problems
        .iter()
        .filter(|found| found.code == BACKUP_ENDED_CODE)
    {
        eprintln!("WARNING: {}: {}\n  {}", found.name, found.reason, found.hint);
    }
}
