//! Accepts browsers' connections at `--dashboard-addr`.

use crate::address::Entrance;
use crate::connection::{self, Visitor};
use crate::quota::Quota;
use crate::server::Server;
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// After a failed accept, which usually means that no descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Returns the TLS configuration whose certificate the next handshake shows, or None while there is no certificate.
pub type Certificate = Box<dyn Fn() -> Option<Arc<ServerConfig>> + Send + Sync>;

pub(crate) async fn serve(server: Arc<Server>, listener: TcpListener, certificate: Option<Certificate>) {
    let warning = Once::new();
    let quota = Quota::default();
    let shutdown = &server.config.shutdown;
    while let Some(accepted) = shutdown.run_until_cancelled(listener.accept()).await {
        let (socket, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "could not accept a dashboard connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some(permit) = quota.acquire(&address.ip().to_string()) else {
            tracing::debug!(%address, "refused a dashboard connection: the connection limit is reached");
            continue;
        };
        let tls = match certificate.as_ref().map(acceptor) {
            Some(None) => {
                warning.call_once(|| {
                    tracing::warn!("could not serve the dashboard: no certificate; set --tlscert and --tlskey, or add a user");
                });
                continue;
            }
            tls => tls.flatten(),
        };
        let visitor = Visitor {
            server: server.clone(),
            entrance: Entrance::Public,
            address: address.to_string(),
        };
        shoal_node_spawn::spawn(async move {
            serve_socket(socket, tls, visitor).await;
            drop(permit);
        });
    }
}

/// Takes only the certificate: a request for the client's would make the browser show a dialog.
fn acceptor(certificate: &Certificate) -> Option<TlsAcceptor> {
    let source = certificate()?;
    let config = ServerConfig::builder_with_provider(source.crypto_provider().clone())
        .with_safe_default_protocol_versions()
        .ok()?
        .with_no_client_auth()
        .with_cert_resolver(source.cert_resolver.clone());
    Some(Arc::new(config).into())
}

async fn serve_socket(socket: TcpStream, tls: Option<TlsAcceptor>, visitor: Visitor) {
    let _ = socket.set_nodelay(true);
    let Some(tls) = tls else {
        return connection::serve(Box::new(socket), visitor).await;
    };
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(socket)).await {
        Ok(Ok(socket)) => connection::serve(Box::new(socket), visitor).await,
        Ok(Err(error)) => tracing::debug!(%error, "could not complete a dashboard TLS handshake"),
        Err(_) => tracing::debug!("could not complete a dashboard TLS handshake: timed out"),
    }
}
