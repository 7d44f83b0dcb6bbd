//! `shoal swarm take-over`.

use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::{confirm, is_interactive};
use anyhow::{Result, ensure};
use clap::ArgMatches;
use http::Method;
use shoal_api_client::{Body, Error};
use std::time::Duration;

const POLL: Duration = Duration::from_secs(2);

const RISK: &str = "The node's replicas will continue on this machine's data. If this disk is a copy, what the former machine has\n\
    written since then will be missing. Turn that machine off first: if it is only cut off, its replicas still run,\n\
    except those with a lease.";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["swarm", "take-over"],
        also: &[],
        about: "Make this machine the node whose disk it has, after a repair or a migration",
        args: |c| c.arg(switch("force", "Do not ask for confirmation").short('f')),
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    eprintln!("{RISK}");
    ensure!(
        on(m, "force") || (is_interactive() && confirm("Take over the node?")?),
        "nothing was changed: confirm it or pass --force"
    );
    let mut shown = String::new();
    loop {
        let taken = s
            .client
            .plain(Method::POST, "/shoal/swarm/take-over", Body::Empty);
        match taken.await {
            Err(Error::Daemon { status: 409, message }) if message == shown => {}
            Err(Error::Daemon { status: 409, message }) => {
                eprintln!("Waiting: {message}.\nThe take-over continues if you interrupt this command.");
                shown = message;
            }
            taken => break taken?,
        }
        tokio::time::sleep(POLL).await;
    }
    println!("This machine is now the node.");
    Ok(0)
}
