//! The hosts' side of the port check, which runs as `shoal swarm probe` because a bare host has no other tool for it.
//!
//! A probe is one line: the check's id, the sender's number and the target. Listeners print the probes and never reply, since
//! overlay traffic does not need a firewall to pass replies either.

use anyhow::{Context, Result};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

const LISTEN_TIMEOUT: Duration = Duration::from_secs(600);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const INTERVAL: Duration = Duration::from_millis(100);
const DATAGRAMS: usize = 5;
const PROBE_BYTES_MAX: usize = 100;

/// The client may be of another release than the host.
#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// Prints `ready`, and then the probes for as long as `lifeline` exists.
    Listen {
        id: String,
        tcp: u16,
        udp: Vec<u16>,
        lifeline: PathBuf,
    },
    /// Prints the probes whose connections were accepted.
    Send {
        id: String,
        sender: usize,
        tcp: Vec<SocketAddrV4>,
        udp: Vec<SocketAddrV4>,
    },
}

/// Executes an order in JSON.
pub async fn run(order: &str) -> Result<()> {
    match serde_json::from_str(order)? {
        Order::Listen {
            id,
            tcp,
            udp,
            lifeline,
        } => {
            listen(id.leak(), tcp, &udp).await?;
            println!("ready");
            let start = Instant::now();
            while lifeline.exists() && start.elapsed() < LISTEN_TIMEOUT {
                sleep(INTERVAL).await;
            }
            // For the probes that are still queued.
            sleep(INTERVAL).await;
            Ok(())
        }
        Order::Send { id, sender, tcp, udp } => send(&format!("{id} {sender}"), &tcp, &udp).await,
    }
}

pub(super) fn parse(line: &str) -> Option<(usize, SocketAddrV4)> {
    let mut words = line.split(' ').skip(1);
    Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?))
}

async fn listen(id: &'static str, tcp: u16, udp: &[u16]) -> Result<()> {
    let print = move |probe: &[u8]| {
        if probe.starts_with(id.as_bytes()) {
            println!("{}", String::from_utf8_lossy(probe));
        }
    };
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, tcp))
        .await
        .with_context(|| format!("could not listen on port {tcp}/tcp"))?;
    shoal_node_spawn::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            shoal_node_spawn::spawn(async move {
                let mut probe = Vec::new();
                let _ = timeout(
                    CONNECT_TIMEOUT,
                    stream.take(PROBE_BYTES_MAX as u64).read_to_end(&mut probe),
                )
                .await;
                print(&probe);
            });
        }
    });
    for &port in udp {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))
            .await
            .with_context(|| format!("could not listen on port {port}/udp"))?;
        shoal_node_spawn::spawn(async move {
            let mut probe = [0; PROBE_BYTES_MAX];
            while let Ok((length, _)) = socket.recv_from(&mut probe).await {
                print(&probe[..length]);
            }
        });
    }
    Ok(())
}

async fn send(prefix: &str, tcp: &[SocketAddrV4], udp: &[SocketAddrV4]) -> Result<()> {
    let connections = tcp.iter().map(|target| async move {
        if let Ok(Ok(mut stream)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(target)).await {
            let _ = stream.write_all(format!("{prefix} {target}").as_bytes()).await;
            println!("{prefix} {target}");
        }
    });
    // This also resolves the neighbours, so that no datagram waits for that.
    join_all(connections).await;
    for _ in 0..DATAGRAMS {
        for target in udp {
            // Datagrams for unreachable neighbours would fill the buffer of a shared socket.
            let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
            let _ = socket
                .send_to(format!("{prefix} {target}").as_bytes(), target)
                .await;
        }
        sleep(INTERVAL).await;
    }
    Ok(())
}
