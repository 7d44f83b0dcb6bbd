//! TCP on the simulated network: ordered, with retransmissions that back off, and buffered while the receiver is stalled.

use crate::cluster::network::Network;
use crate::cluster::runtime;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

const RETRANSMIT_DATA: Duration = Duration::from_millis(200);
const RETRANSMIT_SYN: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// One end of a connection. Dropping it closes the connection.
pub struct Stream<Out, In> {
    pub out: UnboundedSender<Out>,
    pub incoming: UnboundedReceiver<In>,
}

/// Returns when the receiving process has one segment.
pub async fn transmit(network: &Network, from: u64, to: u64) {
    let mut pause = RETRANSMIT_DATA;
    while network.carry(from, to).await.is_err() {
        runtime::sleep(pause).await;
        pause *= 2;
    }
}

/// Returns the client's end and the server's. The handshake needs the server's process, as that of TLS does.
pub async fn connect<A: 'static, B: 'static>(
    network: &Network,
    from: u64,
    to: u64,
) -> Option<(Stream<A, B>, Stream<B, A>)> {
    let handshake = async {
        let mut pause = RETRANSMIT_SYN;
        while network.carry(from, to).await.is_err() || network.carry(to, from).await.is_err() {
            runtime::sleep(pause).await;
            pause *= 2;
        }
    };
    runtime::timeout(CONNECT_TIMEOUT, handshake).await?;
    let (there, back) = (pipe(network.clone(), from, to), pipe(network.clone(), to, from));
    Some((
        Stream {
            out: there.0,
            incoming: back.1,
        },
        Stream {
            out: back.0,
            incoming: there.1,
        },
    ))
}

fn pipe<T: 'static>(network: Network, from: u64, to: u64) -> (UnboundedSender<T>, UnboundedReceiver<T>) {
    let ((sender, mut sent), (arrived, receiver)) = (unbounded_channel(), unbounded_channel());
    // The kernel's work, which outlasts both processes.
    runtime::spawn_for(0, async move {
        let mut unacknowledged = false;
        loop {
            let first = sent.recv().await;
            tokio::select! {
                biased;
                () = arrived.closed() => return,
                () = async {
                    // The window is one segment.
                    if unacknowledged {
                        transmit(&network, to, from).await;
                    }
                    transmit(&network, from, to).await;
                } => unacknowledged = !network.hears(to, from),
            }
            let Some(first) = first else { return };
            for message in std::iter::successors(Some(first), |_| sent.try_recv().ok()) {
                let _ = arrived.send(message);
            }
        }
    });
    (sender, receiver)
}
