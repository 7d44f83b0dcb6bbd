//! The socket, which a reload of the configuration can open, move or close. Pods keep running without it.

use crate::authority::Tolerant;
use crate::runtime::Runtime;
use crate::service::Service;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use rustix::fs::Mode;
use shoal_api_cri::MESSAGE_BYTES_MAX;
use shoal_api_cri::image_service_server::ImageServiceServer;
use shoal_api_cri::runtime_service_server::RuntimeServiceServer;
use shoal_node_drivers_cni::Cni;
use shoal_node_engine::Engine;
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixSocket, UnixStream};
use tokio::task::{JoinHandle, JoinSet};
use tonic::service::Routes;

/// kubelet makes all its calls on one connection, and each probe and stop of each container may be waiting.
const CALLS_MAX: u32 = 4096;
const CONNECTIONS_MAX: usize = 1024;
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

pub struct Settings {
    pub socket: PathBuf,
    pub cni_conf_dir: PathBuf,
    pub cni_bin_dirs: Vec<PathBuf>,
}

/// Closes the socket when it is dropped.
pub struct Endpoint {
    engine: Engine,
    data_root: PathBuf,
    exec_root: PathBuf,
    /// Kept once opened: calls may outlast their socket.
    runtime: Option<Arc<Runtime>>,
    listening: Option<Listening>,
}

struct Listening {
    path: PathBuf,
    task: JoinHandle<()>,
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.task.abort();
        let _ = std::fs::remove_file(&self.path);
    }
}

impl Endpoint {
    pub fn new(engine: Engine, data_root: PathBuf, exec_root: PathBuf) -> Self {
        Endpoint {
            engine,
            data_root,
            exec_root,
            runtime: None,
            listening: None,
        }
    }

    /// `None` closes the socket. After an error the previous socket stays open.
    pub async fn configure(&mut self, settings: Option<Settings>) -> io::Result<()> {
        let Some(Settings {
            socket,
            cni_conf_dir,
            cni_bin_dirs,
        }) = settings
        else {
            self.listening = None;
            return Ok(());
        };
        let cni = Cni::new(cni_conf_dir, cni_bin_dirs);
        let runtime = match self.runtime.clone() {
            Some(runtime) => {
                *runtime.cni.lock() = cni;
                runtime
            }
            None => {
                let runtime = Arc::new(Runtime::new(
                    self.engine.clone(),
                    &self.data_root,
                    &self.exec_root,
                    cni,
                )?);
                runtime.recover().await?;
                self.runtime.insert(runtime).clone()
            }
        };
        if self
            .listening
            .as_ref()
            .is_some_and(|listening| listening.path == socket)
        {
            return Ok(());
        }
        let streams = shoal_api_streaming::Server::bind(runtime.clone()).await?;
        let task = shoal_node_spawn::spawn(serve(
            bind(&socket).await?,
            Arc::new(Service { runtime, streams }),
        ));
        tracing::info!(socket = %socket.display(), "CRI listening");
        self.listening = Some(Listening { path: socket, task });
        Ok(())
    }
}

/// Replaces a dead socket, and nothing else.
async fn bind(path: &Path) -> io::Result<UnixListener> {
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)?;
    }
    if path
        .symlink_metadata()
        .is_ok_and(|found| found.file_type().is_socket())
        && UnixStream::connect(path)
            .await
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        std::fs::remove_file(path)?;
    }
    let socket = UnixSocket::new_stream()?;
    // The file gets this mode, so it is never open to other users.
    rustix::fs::fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
    socket.bind(path)?;
    socket.listen(CONNECTIONS_MAX as u32)
}

async fn serve(listener: UnixListener, service: Arc<Service>) {
    let runtime =
        RuntimeServiceServer::from_arc(service.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let images = ImageServiceServer::from_arc(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let routes = Routes::new(runtime).add_service(images).prepare();
    let mut http = http2::Builder::new(TokioExecutor::new());
    http.max_concurrent_streams(CALLS_MAX);
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => accepted,
            Some(_) = connections.join_next() => continue,
        };
        match accepted {
            Ok((stream, _)) => {
                let (reader, writer) = stream.into_split();
                let stream = TokioIo::new(tokio::io::join(Tolerant::new(reader), writer));
                connections.spawn(http.serve_connection(stream, TowerToHyperService::new(routes.clone())));
            }
            Err(error) => {
                tracing::warn!(%error, "could not accept a CRI connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}
