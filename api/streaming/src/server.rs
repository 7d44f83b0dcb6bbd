//! The listener, and the path of a connection from its token to its session.

use crate::connection::Connection;
use crate::handshake::{self, Protocol, Transport};
use crate::requests::{Command, Request, Requests};
use crate::{Error, Runtime, Stdio, command, port_forward, spdy, websocket};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// Connections that have not shown a token yet. Any local user can open them, so the oldest makes room for a new one.
const HANDSHAKES_MAX: usize = 1024;
const ACCEPT_RETRY: Duration = Duration::from_secs(1);
/// A port takes two of WebSocket's 255 channels.
const PORTS_MAX: usize = 127;

/// Listens on a loopback port until it is dropped.
pub struct Server {
    address: SocketAddr,
    requests: Arc<Mutex<Requests>>,
    _listener: AbortOnDropHandle<()>,
}

impl Server {
    pub async fn bind(runtime: Arc<dyn Runtime>) -> io::Result<Server> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let requests = Arc::<Mutex<Requests>>::default();
        Ok(Server {
            address: listener.local_addr()?,
            _listener: AbortOnDropHandle::new(tokio::spawn(listen(listener, requests.clone(), runtime))),
            requests,
        })
    }

    /// Returns a URL that runs the command. Like the other URLs it works once, within a minute.
    pub fn exec(&self, container_id: String, command: Vec<String>, stdio: Stdio) -> Result<String, Error> {
        if command.is_empty() {
            return Err(Error::Invalid("the command is empty"));
        }
        self.register_command(Command {
            container_id,
            arguments: Some(command),
            stdio,
        })
    }

    pub fn attach(&self, container_id: String, stdio: Stdio) -> Result<String, Error> {
        self.register_command(Command {
            container_id,
            arguments: None,
            stdio,
        })
    }

    pub fn port_forward(&self, sandbox_id: String, ports: &[i32]) -> Result<String, Error> {
        if ports.len() > PORTS_MAX {
            return Err(Error::Invalid("a request can forward at most 127 ports"));
        }
        let ports: Option<_> = ports
            .iter()
            .map(|port| u16::try_from(*port).ok().filter(|port| *port != 0))
            .collect();
        let ports = ports.ok_or(Error::Invalid("a port must be between 1 and 65535"))?;
        self.register(Request::PortForward { sandbox_id, ports })
    }

    fn register_command(&self, command: Command) -> Result<String, Error> {
        let Stdio {
            stdin,
            stdout,
            stderr,
            tty,
        } = command.stdio;
        if tty && stderr {
            return Err(Error::Invalid("a terminal has no separate stderr"));
        }
        if !(stdin || stdout || stderr) {
            return Err(Error::Invalid("request at least one of stdin, stdout and stderr"));
        }
        self.register(Request::Command(command))
    }

    fn register(&self, request: Request) -> Result<String, Error> {
        let path = self.requests.lock().insert(request, Instant::now())?;
        Ok(format!("http://{}{path}", self.address))
    }
}

async fn listen(listener: TcpListener, requests: Arc<Mutex<Requests>>, runtime: Arc<dyn Runtime>) {
    let mut handshakes = VecDeque::<AbortOnDropHandle<()>>::new();
    loop {
        match listener.accept().await {
            Ok((socket, _)) => {
                handshakes.retain(|handshake| !handshake.is_finished());
                handshakes.truncate(HANDSHAKES_MAX - 1);
                let handshake = tokio::spawn(admit(socket, requests.clone(), runtime.clone()));
                handshakes.push_front(AbortOnDropHandle::new(handshake));
            }
            Err(error) => {
                tracing::warn!(%error, "could not accept a stream connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

async fn admit(socket: TcpStream, requests: Arc<Mutex<Requests>>, runtime: Arc<dyn Runtime>) {
    let _ = socket.set_nodelay(true);
    let mut socket = BufReader::new(socket);
    let upgrade = handshake::upgrade(&mut socket, |path| requests.lock().take(path, Instant::now()));
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, upgrade)
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
    {
        Ok((request, protocol)) => drop(tokio::spawn(serve(socket, request, protocol, runtime))),
        Err(error) => tracing::debug!(%error, "could not upgrade a stream connection"),
    }
}

async fn serve(
    socket: BufReader<TcpStream>,
    request: Request,
    protocol: Protocol,
    runtime: Arc<dyn Runtime>,
) {
    let (connection, outgoing) = Connection::new();
    let (opened, incoming) = tokio::sync::mpsc::channel(1);
    let transport = async {
        let _disconnect = connection.disconnected.clone().drop_guard();
        match protocol.transport {
            Transport::Spdy => spdy::run(socket, &connection, outgoing, opened).await,
            Transport::WebSocket { base64 } => {
                websocket::run(socket, base64, &request, &connection, outgoing, opened).await
            }
        }
    };
    let session = async {
        match &request {
            Request::Command(request) => {
                command::serve(&*runtime, request, protocol, &connection, incoming).await
            }
            Request::PortForward { sandbox_id, .. } => {
                port_forward::serve(&*runtime, sandbox_id, protocol, incoming).await
            }
        }
        connection.close().await;
    };
    if let (Err(error), ()) = tokio::join!(transport, session) {
        tracing::debug!(%error, "could not serve a stream connection");
    }
}
