//! The state that all connections share, and the operations that the API offers.

use crate::address::{Entrance, PublicAddress, Site};
use crate::connection::{self, Visitor};
use crate::handover;
use crate::listener::{self, Certificate};
use crate::quota::Quota;
use crate::sessions::{Lifetimes, Sessions};
use futures_util::future::BoxFuture;
use shoal_api_backend::{Audit, Caller, Dashboard, Duplex, Error, Result, Tunnel};
use shoal_api_types::access::Via;
use shoal_api_types::dashboard::{Link, LinkRequest};
use std::sync::{Arc, OnceLock};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// Serves the Docker API on a stream as a caller, until the stream ends or the caller is revoked.
pub type Api = Box<dyn Fn(Box<dyn Duplex>, Caller) -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Default)]
pub struct Config {
    pub public: Option<PublicAddress>,
    pub audit: Option<Arc<dyn Audit>>,
    /// Closes the listener and every connection.
    pub shutdown: CancellationToken,
}

/// The dashboard of one node; cheap to clone.
#[derive(Clone)]
pub struct Web(Arc<Server>);

pub(crate) struct Server {
    pub config: Config,
    pub api: OnceLock<Api>,
    pub sessions: Sessions,
    /// By user. The listener has a quota of its own, so that strangers cannot keep `shoal ui` out.
    tunnels: Quota,
}

impl Web {
    pub fn new(config: Config) -> Self {
        Self::with_lifetimes(config, Lifetimes::default())
    }

    pub(crate) fn with_lifetimes(config: Config, lifetimes: Lifetimes) -> Self {
        Self(Arc::new(Server {
            config,
            api: OnceLock::new(),
            sessions: Sessions::new(lifetimes),
            tunnels: Quota::default(),
        }))
    }

    /// Sets the API. It is not part of [`Config`], because the router is built with this dashboard among its backends.
    pub fn serve_with(&self, api: Api) {
        self.0.api.get_or_init(|| api);
    }

    pub fn public_address(&self) -> Option<&PublicAddress> {
        self.0.config.public.as_ref()
    }

    /// Serves browsers at the public address until the shutdown; over TLS if there is a `certificate`.
    pub fn listen(&self, listener: TcpListener, certificate: Option<Certificate>) {
        shoal_node_spawn::spawn(listener::serve(self.0.clone(), listener, certificate));
    }

    /// Admits a connection of `shoal ui`, which lasts at most until its user is removed.
    fn admit(
        &self,
        caller: &Caller,
        serve: fn(Box<dyn Duplex>, Visitor, Caller) -> BoxFuture<'static, ()>,
    ) -> Result<Tunnel> {
        refuse_session(caller)?;
        let permit = self.0.tunnels.acquire(&caller.identity.user).ok_or_else(|| {
            Error::unavailable("could not open a tunnel: too many dashboard connections; close some pages")
        })?;
        let visitor = Visitor {
            server: self.0.clone(),
            entrance: Entrance::tunnel_of(caller),
            address: caller.identity.address.clone(),
        };
        let caller = caller.clone();
        Ok(Box::new(move |io| {
            Box::pin(async move {
                let revoked = caller.revoked.clone();
                revoked.run_until_cancelled(serve(io, visitor, caller)).await;
                drop(permit);
            })
        }))
    }
}

impl Dashboard for Web {
    fn create_link(&self, caller: &Caller, request: &LinkRequest) -> Result<Link> {
        refuse_session(caller)?;
        let (entrance, base) = match (request.origin.as_str(), self.public_address()) {
            ("", Some(public)) => (Entrance::Public, Some(public.url())),
            ("", None) => (Entrance::tunnel_of(caller), None),
            (origin, _) => {
                let site = Site::parse(origin).filter(|site| !site.is_https && site.is_loopback());
                let site = site.ok_or_else(|| {
                    Error::invalid(format!(
                        "invalid origin {origin:?}: use a loopback address such as http://127.0.0.1:8000"
                    ))
                })?;
                (Entrance::tunnel_of(caller), Some(format!("{site}/")))
            }
        };
        let code = self.0.sessions.create_code(caller.clone(), entrance);
        // A browser never sends the fragment, so the code stays out of proxies' logs.
        let url = base.map(|base| format!("{base}#code={code}")).unwrap_or_default();
        Ok(Link { code, url })
    }

    fn open_tunnel(&self, caller: &Caller) -> Result<Tunnel> {
        self.admit(caller, |io, visitor, _| Box::pin(connection::serve(io, visitor)))
    }

    fn sync_sessions(&self, caller: &Caller) -> Result<Tunnel> {
        self.admit(caller, |io, visitor, caller| {
            Box::pin(handover::serve(io, visitor, caller))
        })
    }
}

/// A session that could create a link would never have to end.
fn refuse_session(caller: &Caller) -> Result<()> {
    match caller.identity.via {
        Via::Dashboard => Err(Error::forbidden(
            "a dashboard session cannot create links or tunnels: run `shoal ui`",
        )),
        _ => Ok(()),
    }
}
