//! A connection to a plugin.

use std::io;
use std::path::Path;
use std::sync::Arc;

use shoal_api_outbound::{self as outbound, Connection};
use shoal_api_tls::{Trust, client};

use crate::address::{Address, Tls};

pub(crate) async fn open(address: &Address) -> outbound::Result<Connection> {
    let (host, tls) = match address {
        Address::Unix(path) => return Connection::unix(path).await,
        Address::Tcp(host) => (host, None),
        Address::Tls(host, files) => {
            let files = files.clone();
            let tls = shoal_node_spawn::spawn_blocking(move || read_tls(&files)).await;
            (host, Some(tls.map_err(io::Error::other)??))
        }
    };
    let uri = format!("http://{host}").parse().map_err(io::Error::other)?;
    Connection::open(&uri, tls, None).await
}

/// Reads the files that a description names. Blocks.
fn read_tls(tls: &Tls) -> io::Result<outbound::Tls> {
    let is_given = |path: &Path| !path.as_os_str().is_empty();
    let trust = match tls.insecure_skip_verify {
        true => Trust::Anybody,
        false if is_given(&tls.ca_file) => Trust::Only(&tls.ca_file),
        false => Trust::System,
    };
    let own = is_given(&tls.cert_file).then_some((tls.cert_file.as_path(), tls.key_file.as_path()));
    let config = Arc::new(client(trust, own).map_err(io::Error::other)?);
    Ok(outbound::Tls { config, name: None })
}
