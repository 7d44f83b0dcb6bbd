//! Relays TCP connections. Bulk data moves by `splice`, without a copy.

use super::connect::{self, Port, RETRY_DELAY};
use parking_lot::Mutex;
use rustix::net::{self, Shutdown, SocketFlags, SocketType, sockopt};
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use shoal_node_drivers_network::rootless::Forward;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::Semaphore;

const BACKLOG: i32 = 4096;
/// A busy server drops SYNs, and accepts one of the retransmissions.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const BUFFER_BYTES: usize = 16 << 10;
const PIPE_BYTES: usize = 1 << 20;

/// All pipes of a user share 64 MiB by default, so connections borrow one only while they have data.
static PIPES: Semaphore = Semaphore::const_new(16);
static EMPTY_PIPES: Mutex<Vec<(OwnedFd, OwnedFd)>> = Mutex::new(Vec::new());

/// Accepted sockets inherit the options.
pub fn prepare(socket: &OwnedFd) -> io::Result<()> {
    sockopt::set_socket_reuseaddr(socket, true)?;
    sockopt::set_tcp_nodelay(socket, true)?;
    // A container's own probes end here, and would never notice a client that has vanished.
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, Duration::from_secs(300))?;
    Ok(net::listen(socket, BACKLOG)?)
}

pub async fn serve(port: Arc<Port>) {
    let slots = Arc::new(Semaphore::new(connect::clients_max()));
    let accept = |socket: &OwnedFd| {
        Ok(net::accept_with(
            socket,
            SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        )?)
    };
    while let Ok(slot) = slots.clone().acquire_owned().await {
        let accepted = port.socket.async_io(Interest::READABLE, accept).await;
        let Ok(mut client) = accepted.and_then(|socket| TcpStream::from_std(socket.into())) else {
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        };
        let forward = port.forward();
        shoal_node_spawn::spawn(async move {
            if relay(&mut client, forward).await.is_err() {
                reset(&client);
            }
            drop(slot);
        });
    }
}

async fn relay(client: &mut TcpStream, forward: Forward) -> io::Result<()> {
    let address = client.peer_addr()?.ip();
    let target = forward.target_for(address).ok_or(ErrorKind::NotConnected)?;
    let socket = connect::start(SocketType::STREAM, address, target)?;
    let mut server = TcpStream::from_std(socket.into())?;
    server.set_nodelay(true)?;
    tokio::time::timeout(CONNECT_TIMEOUT, server.writable()).await??;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    let copied = tokio::try_join!(copy(from_server, to_client), copy(from_client, to_server));
    copied.map(drop).inspect_err(|_| reset(&server))
}

/// An orderly close would make a truncated stream look complete.
fn reset(stream: &TcpStream) {
    let _ = sockopt::set_socket_linger(stream, Some(Duration::ZERO));
}

async fn copy(mut source: ReadHalf<'_>, mut target: WriteHalf<'_>) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    // Short messages take fewer system calls through a buffer.
    while source.read_buf(&mut buffer).await? > 0 {
        let mut sent = target.write_all(&buffer).await;
        if sent.is_ok() && buffer.len() >= BUFFER_BYTES {
            sent = splice_available(source.as_ref(), target.as_ref()).await;
        }
        match sent {
            // The target has closed, and the other direction still has its last response to deliver.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
            sent => sent?,
        }
        buffer.clear();
    }
    let _ = net::shutdown(target.as_ref(), Shutdown::Write);
    Ok(())
}

/// Moves data until the source has none. Does nothing if no pipe is available.
async fn splice_available(source: &TcpStream, target: &TcpStream) -> io::Result<()> {
    let Ok(_permit) = PIPES.try_acquire() else {
        return Ok(());
    };
    let empty = EMPTY_PIPES.lock().pop();
    let Some((output, input)) = empty.or_else(create_pipe) else {
        return Ok(());
    };
    loop {
        let mut left = match splice_once(source, &input) {
            Ok(0) => break,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            moved => moved?,
        };
        while left > 0 {
            left -= target
                .async_io(Interest::WRITABLE, || splice_once(&output, target))
                .await?;
        }
        tokio::task::coop::consume_budget().await;
    }
    EMPTY_PIPES.lock().push((output, input));
    Ok(())
}

fn splice_once(source: impl AsFd, target: impl AsFd) -> io::Result<usize> {
    Ok(splice(
        source,
        None,
        target,
        None,
        PIPE_BYTES,
        SpliceFlags::NONBLOCK,
    )?)
}

fn create_pipe() -> Option<(OwnedFd, OwnedFd)> {
    let pipe = pipe_with(PipeFlags::CLOEXEC).ok()?;
    let _ = fcntl_setpipe_size(&pipe.0, PIPE_BYTES);
    Some(pipe)
}
