//! A socket on this host whose connections go to an ssh agent of the client.

use std::path::PathBuf;
use std::sync::Arc;

use shoal_node_os::selinux::with_socket_label;
use tokio::net::UnixListener;
use tokio_util::task::AbortOnDropHandle;

use crate::client::Client;
use crate::error::{Error, Result};
use crate::files::{Folder, Folders};

/// Listens until it is dropped.
pub(crate) struct ForwardedAgent {
    pub socket: PathBuf,
    _serving: AbortOnDropHandle<()>,
    _folder: Folder,
}

impl ForwardedAgent {
    pub fn listen(
        folders: &Folders,
        client: &Arc<dyn Client>,
        id: &str,
        label: Option<&str>,
    ) -> Result<ForwardedAgent> {
        let folder = folders.make()?;
        let socket = folder.path().join("agent");
        let listener = with_socket_label(label, || UnixListener::bind(&socket))
            .map_err(|e| Error::io("forward the ssh agent", e))?;
        let (client, id) = (client.clone(), id.to_owned());
        let serving = shoal_node_spawn::spawn(async move {
            while let Ok((mut user, _)) = listener.accept().await {
                let (client, id) = (client.clone(), id.clone());
                shoal_node_spawn::spawn(async move {
                    match client.ssh(&id).await {
                        Ok(mut agent) => drop(tokio::io::copy_bidirectional(&mut user, &mut agent).await),
                        Err(error) => {
                            tracing::warn!(%error, "could not connect to the build client's SSH agent")
                        }
                    }
                });
            }
        });
        Ok(ForwardedAgent {
            socket,
            _serving: AbortOnDropHandle::new(serving),
            _folder: folder,
        })
    }
}
