//! Named pipes as Docker uses them.
//!
//! A pipe has no half-close, so an empty message marks the end of one direction. The pipe therefore has the message type, but
//! both ends read it as bytes: in message mode, a read that is shorter than the message is an error.

use super::ffi::{check_handle, wide};
use super::file::is_broken_pipe;
use super::security::OnlyUser;
use std::fs::File;
use std::io;
use std::os::windows::io::AsHandle;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::windows::named_pipe::{ClientOptions, NamedPipeClient, NamedPipeServer};
use tokio::task::JoinHandle;
use windows_sys::Win32::Foundation::ERROR_PIPE_BUSY;
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_FIRST_PIPE_INSTANCE, FILE_FLAG_OVERLAPPED, PIPE_ACCESS_DUPLEX, SECURITY_ANONYMOUS,
    SECURITY_IMPERSONATION,
};
use windows_sys::Win32::System::Pipes::{
    CreateNamedPipeW, PIPE_READMODE_BYTE, PIPE_REJECT_REMOTE_CLIENTS, PIPE_TYPE_MESSAGE,
    PIPE_UNLIMITED_INSTANCES,
};

const BUFFER_BYTES: u32 = 64 << 10;
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);
const BUSY_INTERVAL: Duration = Duration::from_millis(10);

/// One end of a connection.
pub struct Pipe<T = NamedPipeServer> {
    inner: T,
    has_read_end: bool,
    writing: Writing,
}

enum Writing {
    Open,
    /// Waits until the peer has read everything. Otherwise one read would return the last bytes and swallow the empty message.
    Draining(JoinHandle<io::Result<()>>),
    Drained,
    Closed,
}

/// Connects to `\\.\pipe\NAME` or `//./pipe/NAME`. Any user can create a pipe, so its server may not impersonate us.
pub async fn connect(name: &str) -> io::Result<Pipe<NamedPipeClient>> {
    open(name, SECURITY_ANONYMOUS).await
}

/// OpenSSH's agent is a service, which impersonates its client to read that user's keys.
pub async fn connect_to_agent(name: &str) -> io::Result<Pipe<NamedPipeClient>> {
    open(name, SECURITY_IMPERSONATION).await
}

async fn open(name: &str, level: u32) -> io::Result<Pipe<NamedPipeClient>> {
    let (name, deadline) = (name.replace('/', r"\"), Instant::now() + BUSY_TIMEOUT);
    loop {
        match ClientOptions::new().security_qos_flags(level).open(&name) {
            // There is no backlog: the server creates an instance for one client at a time.
            Err(error)
                if error.raw_os_error() == Some(ERROR_PIPE_BUSY as i32) && Instant::now() < deadline => {}
            opened => return opened.map(Pipe::new),
        }
        tokio::time::sleep(BUSY_INTERVAL).await;
    }
}

/// Accepts only this user's local processes.
pub struct Listener {
    name: Vec<u16>,
    /// An instance always exists, so no other process can take the name.
    next: NamedPipeServer,
}

impl Listener {
    /// Fails with `PermissionDenied` if the name is taken.
    pub fn bind(name: &str) -> io::Result<Listener> {
        let name = wide(name.replace('/', r"\"))?;
        let next = create_instance(&name, FILE_FLAG_FIRST_PIPE_INSTANCE)?;
        Ok(Listener { name, next })
    }

    /// It may be cancelled, and called again after an error.
    pub async fn accept(&mut self) -> io::Result<Pipe> {
        let connected = self.next.connect().await;
        let instance = std::mem::replace(&mut self.next, create_instance(&self.name, 0)?);
        connected.map(|()| Pipe::new(instance))
    }
}

fn create_instance(name: &[u16], flags: u32) -> io::Result<NamedPipeServer> {
    let user = OnlyUser::new()?;
    let flags = flags | PIPE_ACCESS_DUPLEX | FILE_FLAG_OVERLAPPED;
    let mode = PIPE_TYPE_MESSAGE | PIPE_READMODE_BYTE | PIPE_REJECT_REMOTE_CLIENTS;
    // SAFETY: the name is terminated, the attributes outlive the call, and the new handle has no other owner.
    unsafe {
        let handle = CreateNamedPipeW(
            name.as_ptr(),
            flags,
            mode,
            PIPE_UNLIMITED_INSTANCES,
            BUFFER_BYTES,
            BUFFER_BYTES,
            0,
            user.attributes(),
        );
        NamedPipeServer::from_raw_handle(check_handle(handle)?)
    }
}

impl<T> Pipe<T> {
    fn new(inner: T) -> Pipe<T> {
        Pipe {
            inner,
            has_read_end: false,
            writing: Writing::Open,
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Pipe<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let space = buffer.remaining();
        if !self.has_read_end && space > 0 {
            match ready!(Pin::new(&mut self.inner).poll_read(cx, buffer)) {
                Err(error) if !is_broken_pipe(&error) => return Poll::Ready(Err(error)),
                _ => self.has_read_end = buffer.remaining() == space,
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + AsHandle + Unpin> AsyncWrite for Pipe<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.writing {
            Writing::Open if bytes.is_empty() => Poll::Ready(Ok(0)),
            Writing::Open => {
                Pin::new(&mut self.inner).poll_write(cx, &bytes[..bytes.len().min(BUFFER_BYTES as usize)])
            }
            _ => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Pipe { inner, writing, .. } = self.get_mut();
        loop {
            *writing = match writing {
                Writing::Open => {
                    let pipe = File::from(inner.as_handle().try_clone_to_owned()?);
                    Writing::Draining(tokio::task::spawn_blocking(move || pipe.sync_all()))
                }
                Writing::Draining(task) => {
                    // If the pipe is broken, the write fails too.
                    let _ = ready!(Pin::new(task).poll(cx));
                    Writing::Drained
                }
                Writing::Drained => match ready!(Pin::new(&mut *inner).poll_write(cx, &[])) {
                    Err(error) if !is_broken_pipe(&error) => return Poll::Ready(Err(error)),
                    _ => Writing::Closed,
                },
                Writing::Closed => return Poll::Ready(Ok(())),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn concurrent_clients_get_a_response_after_their_half_close() {
        let name = format!("//./pipe/shoal-test-{}", std::process::id());
        let mut listener = Listener::bind(&name).unwrap();
        assert!(Listener::bind(&name).is_err());
        let clients = [0, 1, 4096, 1_000_000].map(|length| {
            let name = name.clone();
            tokio::spawn(async move {
                let (mut pipe, mut response) = (connect(&name).await.unwrap(), Vec::new());
                pipe.write_all(&vec![7; length]).await.unwrap();
                pipe.shutdown().await.unwrap();
                assert_eq!(pipe.read_to_end(&mut response).await.unwrap(), length);
            })
        });
        for _ in &clients {
            let (mut pipe, mut request) = (listener.accept().await.unwrap(), Vec::new());
            pipe.read_to_end(&mut request).await.unwrap();
            pipe.write_all(&request).await.unwrap();
            pipe.shutdown().await.unwrap();
        }
        for client in clients {
            client.await.unwrap();
        }
    }
}
