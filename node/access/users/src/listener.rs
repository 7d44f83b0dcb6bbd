//! Follows the users in force: listens while there are any, and keeps the server certificate current.

use crate::admission::Admission;
use crate::certificate::{Certificate, wanted_names};
use crate::wall_time;
use parking_lot::RwLock;
use rustls::ServerConfig;
use shoal_api_backend::{Audit, Caller, Error, Result};
use shoal_api_http::{Authenticator, Listener, Router, Serving, serve};
use shoal_node_membership::Swarm;
use shoal_raft_objects::Users;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Docker's port for TLS, and the next one that a swarm does not use.
const PORT: u16 = 2376;
const FALLBACK_PORT: u16 = 2378;
/// How soon a new address of the host or a jump of its clock is noticed.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// After a failure: the first pause, doubled up to the last.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// Reads the daemon's option; None is `off`. `api_ports` are those of the daemon's other listeners.
pub fn listen_address(option: &str, api_ports: &[u16]) -> Result<Option<SocketAddr>, String> {
    let on_all = |port| SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
    let address = match (option, option.strip_prefix(':')) {
        ("off", _) => return Ok(None),
        ("", _) if api_ports.contains(&PORT) => Some(on_all(FALLBACK_PORT)),
        ("", _) => Some(on_all(PORT)),
        (_, Some(port)) => port.parse().ok().map(on_all),
        (_, None) => option.parse().ok(),
    };
    match address {
        Some(address) if address.port() != 0 => Ok(Some(address)),
        _ => Err(format!(
            "invalid users-addr {option:?}: use IP:PORT, :PORT or off"
        )),
    }
}

#[derive(Clone, Default)]
pub struct Status {
    pub started: bool,
    pub address: Option<SocketAddr>,
    /// The revision of the users that are admitted.
    pub revision: u64,
    pub error: String,
    /// None while the node does not listen.
    pub tls: Option<Arc<ServerConfig>>,
}

pub struct UserListener {
    swarm: Swarm,
    admission: Arc<Admission>,
    certificate_file: PathBuf,
    router: Router,
    serving: Serving,
    certificate: Option<Certificate>,
    running: Option<Running>,
}

struct Running {
    gate: Arc<Gate>,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

/// The listener's view: the current certificate, and the users.
struct Gate {
    tls: RwLock<Arc<ServerConfig>>,
    admission: Arc<Admission>,
}

impl Authenticator for Gate {
    fn tls(&self) -> Arc<ServerConfig> {
        self.tls.read().clone()
    }

    fn authenticate(&self, certificate: Option<&[u8]>, address: SocketAddr) -> Result<Caller> {
        self.admission.admit(certificate, address)
    }
}

impl UserListener {
    pub fn new(
        swarm: Swarm,
        audit: Option<Arc<dyn Audit>>,
        certificate_file: PathBuf,
        router: Router,
        serving: Serving,
    ) -> Self {
        Self {
            swarm,
            admission: Arc::new(Admission::new(audit)),
            certificate_file,
            router,
            serving,
            certificate: None,
            running: None,
        }
    }

    pub async fn run(mut self, address: Option<SocketAddr>, status: &watch::Sender<Status>) {
        let (mut changes, shutdown) = (self.swarm.users(), self.serving.shutdown.clone());
        let mut retry = RETRY_MIN;
        while !shutdown.is_cancelled() {
            let active = changes.borrow_and_update().clone();
            let now = wall_time(SystemTime::now());
            self.admission.update(&active.users.list, now);
            let step = async {
                let address_in_use = address.filter(|_| !active.users.list.is_empty());
                let error = self
                    .converge(address_in_use, &active.users)
                    .await
                    .err()
                    .map(|e| e.message);
                let before = status.send_replace(Status {
                    started: true,
                    address,
                    revision: active.revision,
                    error: error.clone().unwrap_or_default(),
                    tls: self.running.as_ref().map(|running| running.gate.tls()),
                });
                let pause = match error {
                    Some(error) => {
                        if error != before.error {
                            tracing::warn!(error, "could not update the listener for users; retrying");
                        }
                        retry = (retry * 2).min(RETRY_MAX);
                        retry
                    }
                    None if address_in_use.is_none() => std::future::pending().await,
                    None => {
                        retry = RETRY_MIN;
                        CHECK_INTERVAL
                    }
                };
                tokio::time::sleep(pause).await;
            };
            let expiries = active.users.list.iter().filter_map(|user| user.expires_at);
            let next_expiry = expiries.filter(|expiry| *expiry > now).min();
            // A revocation never waits for a certificate: it interrupts the step, which is then repeated.
            tokio::select! {
                () = step => {}
                _ = changes.changed() => {}
                () = tokio::time::sleep(next_expiry.unwrap_or(now).since(now)), if next_expiry.is_some() => {}
                () = shutdown.cancelled() => {}
            }
        }
        self.stop().await;
    }

    /// Listens at `address`, or nowhere. May be cancelled at any point.
    async fn converge(&mut self, address: Option<SocketAddr>, users: &Users) -> Result<()> {
        let Some(address) = address else {
            self.stop().await;
            return Ok(());
        };
        let certificate = self
            .certificate
            .take()
            .or_else(|| Certificate::load(&self.certificate_file));
        self.certificate = certificate.filter(|certificate| certificate.ca == users.ca.digest);
        if self.certificate.is_none()
            || self
                .running
                .as_ref()
                .is_some_and(|running| running.stop.is_cancelled())
        {
            self.stop().await;
        }
        // First with the certificate at hand: a renewal needs a manager.
        self.listen(address)?;
        let wanted = wanted_names(&self.swarm, users);
        let now = wall_time(SystemTime::now());
        if self
            .certificate
            .as_ref()
            .is_some_and(|certificate| !certificate.needs_renewal(&wanted, now))
        {
            return Ok(());
        }
        let issued = Certificate::issue(&self.swarm, &users.ca.digest, wanted).await;
        let issued = issued.map_err(|e| e.context("could not get a server certificate"))?;
        if let Some(running) = &self.running {
            *running.gate.tls.write() = issued.tls()?;
        }
        let (copy, path) = (issued.clone(), self.certificate_file.clone());
        let saved = shoal_node_spawn::spawn_blocking(move || copy.save(&path)).await;
        // On a full disk users must still get in, to free space.
        if let Ok(Err(error)) = saved {
            tracing::warn!(%error, path = %self.certificate_file.display(), "could not save the server certificate");
        }
        self.certificate = Some(issued);
        self.listen(address)
    }

    /// Does nothing without a certificate, or if it listens already.
    fn listen(&mut self, address: SocketAddr) -> Result<()> {
        let (Some(certificate), None) = (&self.certificate, &self.running) else {
            return Ok(());
        };
        let gate = Arc::new(Gate {
            tls: RwLock::new(certificate.tls()?),
            admission: self.admission.clone(),
        });
        let listener = Listener::users(address, gate.clone())
            .map_err(|e| Error::system(format!("{e}: free the port, or set the daemon's --users-addr")))?;
        let stop = self.serving.shutdown.child_token();
        let serving = Serving {
            shutdown: stop.clone(),
            ..self.serving.clone()
        };
        let task = shoal_node_spawn::spawn(serve(listener, self.router.clone(), serving));
        self.running = Some(Running { gate, stop, task });
        tracing::info!(%address, "listening for connections from API users");
        Ok(())
    }

    /// Returns when the port is free.
    async fn stop(&mut self) {
        if let Some(running) = &mut self.running {
            running.stop.cancel();
            let _ = (&mut running.task).await;
        }
        self.running = None;
    }
}

#[cfg(test)]
mod tests {
    use super::listen_address;

    #[test]
    fn the_option_names_an_address_or_turns_the_listener_off() {
        let read =
            |option, ports: &[u16]| listen_address(option, ports).map(|found| found.map(|a| a.to_string()));
        for (option, ports, address) in [
            ("", &[2375], "[::]:2376"),
            ("", &[2376], "[::]:2378"),
            (":99", &[2376], "[::]:99"),
            ("10.0.0.1:2376", &[2376], "10.0.0.1:2376"),
        ] {
            assert_eq!(read(option, ports), Ok(Some(address.to_owned())));
        }
        assert_eq!(read("off", &[]), Ok(None));
        for option in ["2376", ":0", "name:1", "10.0.0.1"] {
            assert!(read(option, &[]).is_err(), "{option}");
        }
    }
}
