//! `backup recover`.

use super::api::BACKUPS;
use super::credentials;
use crate::commands::swarm::address::{addresses, advise};
use crate::commands::swarm::backup::print_restored;
use crate::commands::{key_file, shared_args};
use crate::format::{ago, created_at};
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::confirm_if_interactive;
use anyhow::Result;
use clap::ArgMatches;
use shoal_api_types::backup::{RecoverRequest, Recovered, Secret};
use shoal_api_types::swarm::InitRequest;

const HELP: &str = "\
Run it on an empty host. It restores the services, networks, secrets and configs, and the
images and project files that no registry has. Services with backups wait for their volumes; others start at once,
unless the availability is pause. Nothing is written to the target until `shoal backup resume`.
Repeat the command if it is interrupted.

Examples:
  export AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=...
  shoal backup recover --key-file recovery.key s3://backups/production
  shoal backup restore --all     # after the other hosts have joined
  shoal backup resume            # not in a rehearsal";

const STARTS_SERVICES: &str = "\
Services and scheduled jobs will start with their real secrets, and webhooks will get this cluster's problems.
In a rehearsal, pass --availability pause, and stop what could send mail or charge a card.
Recover?";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["backup", "recover"],
        also: &[],
        about: "Rebuild a lost cluster or host from a target and its recovery key",
        args: |c| {
            let c = c
                .arg(positional("url", "URL"))
                .arg(one("key-file", "string", "File with the recovery key").required(true))
                .arg(one(
                    "snapshot",
                    "ID",
                    "Snapshot of the cluster's state (default: the newest)",
                ));
            addresses(credentials::args(c))
                .arg(shared_args::availability())
                .after_help(HELP)
        },
        run: |s, m| Box::pin(recover(s, m)),
    }
}

async fn recover(s: &Session, m: &ArgMatches) -> Result<u8> {
    let option = |name| text(m, name).unwrap_or_default().to_owned();
    let (url, credentials) = credentials::for_url(m, &option("url"))?;
    let request = RecoverRequest {
        url,
        key: Secret(key_file::read("key", required(m, "key-file")?)?),
        credentials: credentials.unwrap_or_default(),
        snapshot: option("snapshot"),
        init: InitRequest {
            listen_addr: option("listen-addr"),
            advertise_addr: option("advertise-addr"),
            data_path_addr: option("data-path-addr"),
            availability: option("availability"),
            ..InitRequest::default()
        },
    };
    if request.init.availability.is_empty() {
        confirm_if_interactive(STARTS_SERVICES)?;
    }
    eprintln!("Downloading the state and the images. This may take several minutes.");
    let path = format!("{BACKUPS}/recover");
    let found: Recovered = s.client.submit(&path, &request).await.map_err(advise)?;
    let saved = found.time.seconds;
    println!(
        "Recovered the state of {} ({}).",
        created_at(saved),
        ago(saved).to_lowercase()
    );
    println!("Images loaded: {}", found.images);
    if !found.sources.is_empty() {
        println!("Data to restore: {}", found.sources.join(", "));
    }
    for warning in &found.warnings {
        eprintln!("WARNING: {warning}");
    }
    let restore = "Restore the volumes: shoal backup restore --all";
    let [first, second] = if found.node_id.is_empty() {
        [
            restore,
            "Start your containers, such as with: docker compose up -d",
        ]
    } else {
        print_restored(s, &found.node_id).await?;
        ["Join the other hosts.", restore]
    };
    println!(
        "Next steps:\n  1. {first}\n  2. {second}\n  3. Check your data. Unless this is a rehearsal, run: shoal backup resume {}",
        found.target
    );
    Ok(0)
}
