//! Tries TLS on a task's port, as the proxies will.

use rustls::{ClientConfig, Error, RootCertStore};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

static CONNECTOR: LazyLock<TlsConnector> = LazyLock::new(|| {
    #[expect(deprecated, reason = "ring, as in `shoal_api_tls::provider`")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider supports them")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    Arc::new(config).into()
});

/// Whether the server accepts a connection, and then presents no certificate. A fault of this host's network is not the task's.
pub(crate) async fn lacks_tls(address: SocketAddr) -> bool {
    let Ok(Ok(stream)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await else {
        return false;
    };
    match timeout(HANDSHAKE_TIMEOUT, CONNECTOR.connect(address.ip().into(), stream)).await {
        // The proxies accept any certificate.
        Ok(result) => result.is_err_and(|error| {
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
            !matches!(cause, Some(Error::InvalidCertificate(_)))
        }),
        Err(_) => true,
    }
}
