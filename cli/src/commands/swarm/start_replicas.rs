//! `shoal swarm start-replicas`.

use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::{confirm, is_interactive};
use anyhow::{Result, ensure};
use clap::ArgMatches;
use http::Method;
use shoal_api_client::{Body, query};

const RISK: &str = "Without a manager, this node cannot know whether its data is still current. If a standby was promoted, a backup\n\
    was restored, the replica was replaced or this host is a clone, two instances will run: what is written here\n\
    will not reach the live data, and files on shared storage can be corrupted.\n\
    If the whole host was reverted to an earlier image, nothing on it shows that, and the replica starts on old data.";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["swarm", "start-replicas"],
        also: &[],
        about: "Start this node's replicas with data while no manager is reachable",
        args: |c| names(c, "SERVICE").arg(switch("force", "Do not ask for confirmation").short('f')),
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    eprintln!("{RISK}");
    ensure!(
        on(m, "force") || (is_interactive() && confirm("Start the replicas?")?),
        "nothing was started: if none of that has happened, confirm it or pass --force"
    );
    let mut code = 0;
    for service in list(m, "names") {
        let path = query("/shoal/swarm/start-replicas", &[("service", service.as_str())]);
        match s.client.plain(Method::POST, &path, Body::Empty).await {
            Ok(()) => println!("{service}"),
            Err(error) => {
                eprintln!("{error}");
                code = 1;
            }
        }
    }
    Ok(code)
}
