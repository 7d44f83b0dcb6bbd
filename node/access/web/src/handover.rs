//! `POST /shoal/ui/sessions`: lets the sessions of a `shoal ui` continue on another manager, or after the daemon's restart.
//!
//! ```text
//! shoal ui                                        server
//! the last list that it received, or `[]`    →
//!                                            ←    the list of the user's sessions, at once and after each change
//!                                            ←    an empty line each second, as a heartbeat
//! ```
//!
//! A list is one line of JSON, which the client stores without reading it. It has only the hashes of tokens. A caller gains
//! nothing by forging one, since the sessions get its own identity, as those of its links do.

use crate::connection::Visitor;
use crate::login;
use crate::sessions::{PER_USER_MAX, Ticket};
use http::StatusCode;
use shoal_api_backend::{Caller, Duplex};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::time::{sleep, timeout};

const LIST_BYTES_MAX: u64 = 16 << 10;
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn serve(io: Box<dyn Duplex>, visitor: Visitor, caller: Caller) {
    let exchange = exchange(io, &visitor, &caller);
    if let Some(Err(reason)) = visitor.server.config.shutdown.run_until_cancelled(exchange).await {
        tracing::debug!(%reason, "the sync of dashboard sessions ended");
    }
}

async fn exchange(mut io: Box<dyn Duplex>, visitor: &Visitor, caller: &Caller) -> io::Result<()> {
    let sessions = &visitor.server.sessions;
    let mut line = String::new();
    let mut input = BufReader::new((&mut io).take(LIST_BYTES_MAX));
    timeout(LIST_TIMEOUT, input.read_line(&mut line)).await??;
    let tickets: Vec<Ticket> = serde_json::from_str(&line)?;
    for ticket in tickets.iter().take(PER_USER_MAX) {
        if let Some(session) = sessions.resume(ticket, caller, &visitor.entrance) {
            let identity = session.caller(&visitor.address).identity;
            login::audit(visitor, &identity, "resume", StatusCode::OK);
        }
    }
    let mut sent = None;
    loop {
        let tickets = Some(sessions.tickets(&visitor.entrance));
        let list = match tickets == sent {
            true => String::new(),
            false => serde_json::to_string(&tickets)?,
        };
        io.write_all(format!("{list}\n").as_bytes()).await?;
        io.flush().await?;
        sent = tickets;
        sleep(HEARTBEAT_INTERVAL).await;
    }
}
