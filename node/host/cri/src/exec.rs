//! Commands in containers, attach and port forwarding.

use crate::error::{Result, blocking, engine, failed, invalid};
use crate::runtime::Runtime;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use shoal_api_cri::{ExecSyncRequest, ExecSyncResponse, MESSAGE_BYTES_MAX};
use shoal_api_streaming::{Streams, TerminalSize};
use shoal_api_types::exec::ExecCreateRequest;
use shoal_node_drivers_shim::Attach;
use shoal_node_engine::ExecKind;
use std::future::pending;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, UnixStream};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Of both streams together, so that the response fits into one message. The rest is discarded.
const OUTPUT_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 64;
const CHUNK_BYTES: usize = 32 << 10;
/// For the input that a client sent before it left. Some WebSocket clients can end their input only by leaving.
const LAST_INPUT_TIMEOUT: Duration = Duration::from_secs(5);
const SIGHUP: i32 = 1;

impl Runtime {
    pub(crate) async fn exec_sync(
        &self,
        request: ExecSyncRequest,
        cancel: &CancellationToken,
    ) -> Result<ExecSyncResponse> {
        let ((container, _), pods) = (self.running(&request.container_id)?, &self.engine.pods);
        if request.cmd.is_empty() {
            return Err(invalid("the command is empty"));
        }
        let command = ExecCreateRequest {
            cmd: request.cmd.into(),
            attach_stdout: true,
            attach_stderr: true,
            ..Default::default()
        };
        let mut exec = pods
            .exec(&container.handle, command, ExecKind::Check)
            .await
            .map_err(|error| failed("exec in container", container.id())(error.message))?;
        let mut output = exec.stream.take().map(|stream| Output::new(stream, false));
        let finished = async {
            let mut response = ExecSyncResponse::default();
            while let Some(output) = &mut output
                && let Some((is_stderr, bytes)) = output.next().await
            {
                let room = OUTPUT_BYTES_MAX - response.stdout.len() - response.stderr.len();
                let kept = if is_stderr {
                    &mut response.stderr
                } else {
                    &mut response.stdout
                };
                kept.extend_from_slice(&bytes[..bytes.len().min(room)]);
            }
            response.exit_code = exec.exited().await.code;
            response
        };
        let seconds = request.timeout;
        let status = tokio::select! {
            response = finished => return Ok(response),
            () = cancel.cancelled() => Status::cancelled("the client cancelled the call"),
            () = tokio::time::sleep(Duration::from_secs(seconds.unsigned_abs())), if seconds > 0 => {
                Status::deadline_exceeded(format!("the command exceeded its timeout of {seconds}s"))
            }
        };
        pods.kill_exec(&container.handle, &exec).await;
        Err(status)
    }
}

#[tonic::async_trait]
impl shoal_api_streaming::Runtime for Runtime {
    async fn exec(&self, id: &str, command: &[String], streams: Streams) -> Result<i32, String> {
        let (container, _) = self.running(id).map_err(message)?;
        let (tty, disconnected) = (streams.tty, streams.disconnected.clone());
        let request = ExecCreateRequest {
            cmd: command.to_vec().into(),
            tty,
            attach_stdin: streams.stdin.is_some(),
            // Always read: their end is the end of the relay.
            attach_stdout: true,
            attach_stderr: true,
            console_size: streams
                .resize
                .borrow()
                .map(|size| [size.height.into(), size.width.into()]),
            ..Default::default()
        };
        let kind = if tty { ExecKind::HangUp } else { ExecKind::Attached };
        let mut exec = self
            .engine
            .pods
            .exec(&container.handle, request, kind)
            .await
            .map_err(|error| error.message)?;
        if let Some(stream) = exec.stream.take() {
            relay(stream, streams, tty, |size| exec.resize(size.width, size.height)).await;
        }
        if let Some(exit) = disconnected.run_until_cancelled(exec.exited()).await {
            return Ok(exit.code);
        }
        // A shell would otherwise wait for input until the container ends.
        if tty {
            let _ = exec.signal(SIGHUP).await;
        }
        Err("the client disconnected".into())
    }

    async fn attach(&self, id: &str, streams: Streams) -> Result<(), String> {
        let (container, shim) = self.running(id).map_err(message)?;
        let config = &container.handle.view().record.config;
        let wanted = Attach {
            stdin: streams.stdin.is_some() && config.open_stdin,
            stdout: true,
            stderr: true,
            guard_input: false,
        };
        let stream = shim
            .attach(wanted)
            .await
            .map_err(failed("attach to container", id))
            .map_err(message)?;
        relay(stream, streams, config.tty, |size| {
            shim.resize(size.width, size.height)
        })
        .await;
        Ok(())
    }

    async fn connect(&self, id: &str, port: u16) -> Result<TcpStream, String> {
        let (sandbox, pods) = (self.sandboxes.get(id).map_err(message)?, self.engine.pods.clone());
        sandbox.require_ready().map_err(message)?;
        let open = move || {
            pods.in_network(sandbox.shared(), || (TcpSocket::new_v4(), TcpSocket::new_v6()))
                .map_err(engine("enter the network of sandbox", sandbox.id()))
        };
        let (v4, v6) = blocking(open).await.map_err(message)?;
        let dial = |socket: std::io::Result<TcpSocket>, address: IpAddr| async move {
            socket?.connect((address, port).into()).await
        };
        let connected = match dial(v4, Ipv4Addr::LOCALHOST.into()).await {
            Err(error) => dial(v6, Ipv6Addr::LOCALHOST.into()).await.or(Err(error)),
            connected => connected,
        };
        connected
            .map_err(failed(&format!("connect to localhost:{port} in sandbox"), id))
            .map_err(message)
    }
}

fn message(status: Status) -> String {
    status.message().to_owned()
}

/// Copies between a shim's stream and a client until the output ends or the client leaves.
async fn relay<F: Future>(
    mut stream: UnixStream,
    client: Streams,
    tty: bool,
    set_size: impl Fn(TerminalSize) -> F,
) {
    let Streams {
        stdin,
        stdout,
        stderr,
        mut resize,
        disconnected,
        ..
    } = client;
    let (reader, mut writer) = stream.split();
    let input = async {
        let Some(mut stdin) = stdin else { return };
        while let Some(bytes) = stdin.recv().await
            && writer.write_all(&bytes).await.is_ok()
        {}
        let _ = writer.shutdown().await;
    };
    let sizes = async {
        resize.mark_changed();
        while tty && resize.changed().await.is_ok() {
            let size = *resize.borrow_and_update();
            if let Some(size) = size {
                set_size(size).await;
            }
        }
    };
    let output = async {
        let mut output = Output::new(reader, tty);
        while let Some((is_stderr, bytes)) = output.next().await {
            let target = if is_stderr { &stderr } else { &stdout };
            if let Some(target) = target {
                let _ = target.send(bytes).await;
            }
        }
    };
    tokio::select! {
        () = output => {}
        () = input.then(|()| disconnected.cancelled()) => {}
        () = disconnected.cancelled().then(|()| tokio::time::sleep(LAST_INPUT_TIMEOUT)) => {}
        () = sizes.then(|()| pending()) => {}
    }
}

/// A process's output from the shim: plain bytes from a terminal, else frames with Docker's header.
struct Output<R> {
    reader: R,
    frame_left: usize,
    is_stderr: bool,
}

impl<R: AsyncRead + Unpin> Output<R> {
    fn new(reader: R, tty: bool) -> Self {
        Output {
            reader,
            frame_left: if tty { usize::MAX } else { 0 },
            is_stderr: false,
        }
    }

    /// The next bytes, and whether they are of stderr.
    async fn next(&mut self) -> Option<(bool, Bytes)> {
        while self.frame_left == 0 {
            let [stream, _, _, _, length @ ..] = self.reader.read_u64().await.ok()?.to_be_bytes();
            (self.is_stderr, self.frame_left) = (stream >= 2, u32::from_be_bytes(length) as usize);
        }
        let wanted = self.frame_left.min(CHUNK_BYTES);
        let mut bytes = BytesMut::with_capacity(wanted);
        self.frame_left -= (&mut self.reader)
            .take(wanted as u64)
            .read_buf(&mut bytes)
            .await
            .ok()?;
        (!bytes.is_empty()).then(|| (self.is_stderr, bytes.freeze()))
    }
}
