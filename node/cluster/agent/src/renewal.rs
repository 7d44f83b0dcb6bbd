//! Getting the next certificate, in time or when a manager says so.

use crate::managers::Managers;
use shoal_api_wire::ca::{IssueResponse, RenewRequest, ca_client::CaClient};
use shoal_api_wire::removed;
use shoal_node_drivers_certs::{Credentials, Files, Issued, Request, UnlockKey, UnlockKeyError};
use shoal_raft_objects::Role;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// One manager has so long to answer. It may have to wait for one external CA that is down.
const CALL_TIMEOUT: Duration = Duration::from_secs(7);
/// Between tries, when no manager would renew.
const RETRY: Duration = Duration::from_secs(5);
/// A renewal that waits for a far day still looks at the clock now and then: clocks jump.
const LOOK_MAX: Duration = Duration::from_secs(60);
/// Between renewals that no manager asked for. On a host whose clock is far ahead, every new certificate is due at once.
const PAUSE_MIN: Duration = Duration::from_secs(300);
/// A certificate that expires within this time is replaced even by one that could not be saved.
const EXPIRY_MARGIN: Duration = Duration::from_secs(300);

#[derive(Debug, thiserror::Error)]
pub enum RenewError {
    #[error(transparent)]
    Certificate(#[from] shoal_node_drivers_certs::Error),
    #[error("manager {addr} did not renew the certificate: {why}")]
    Manager { addr: String, why: String },
    #[error("cannot read the unlock key that a manager sent: {0}")]
    UnlockKey(#[from] UnlockKeyError),
    #[error("cannot save the certificate: {0}")]
    Save(#[from] tokio::task::JoinError),
    #[error("no manager is known")]
    NoManager,
    /// No certificate will ever be given: the node is not part of the cluster any more.
    #[error("{0}")]
    Removed(String),
}

pub(crate) struct Renewal {
    pub credentials: Credentials,
    pub files: Files,
    pub managers: Arc<Managers>,
    pub own: watch::Receiver<Option<String>>,
    pub asked: Arc<Notify>,
    pub removed: watch::Sender<Option<String>>,
    pub stop: CancellationToken,
}

impl Renewal {
    /// Renews at a random point in 50-80 % of the certificate's life, and at once when `asked`.
    pub async fn keep(self) {
        let mut due = self.credentials.identity().renew_at(rand::random());
        let mut earliest = Instant::now();
        loop {
            let left = due.duration_since(SystemTime::now()).unwrap_or_default();
            let pause = earliest.saturating_duration_since(Instant::now());
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.asked.notified() => {}
                () = tokio::time::sleep(left.min(LOOK_MAX).max(pause)) => {
                    if SystemTime::now() < due {
                        continue;
                    }
                }
            }
            match self.renew().await {
                Ok(()) => {
                    due = self.credentials.identity().renew_at(rand::random());
                    earliest = Instant::now() + PAUSE_MIN;
                }
                Err(RenewError::Removed(why)) => {
                    self.removed.send_replace(Some(why));
                    return;
                }
                Err(error) => {
                    tracing::warn!(%error, "could not renew this node's certificate");
                    tokio::select! {
                        () = self.stop.cancelled() => return,
                        () = tokio::time::sleep(RETRY) => self.asked.notify_one(),
                    }
                }
            }
        }
    }

    async fn renew(&self) -> Result<(), RenewError> {
        let request = Request::new()?;
        let own = self.own.borrow().clone();
        'candidates: loop {
            let mut last = RenewError::NoManager;
            for (index, addr) in self
                .managers
                .candidates_for_renewal(own.clone())
                .into_iter()
                .enumerate()
            {
                let is_own_first = index == 0 && own.as_ref() == Some(&addr);
                let response = tokio::select! {
                    biased;
                    response = ask(&self.credentials, &addr, &request.csr_pem) => response,
                    // After a demotion, this node's manager would wait for a leader for longer than the grace period.
                    () = self.managers.await_refusal(), if is_own_first => continue 'candidates,
                };
                let status = match response {
                    Ok(answer) => {
                        return install(&self.credentials, &self.files, answer, request.key_pem).await;
                    }
                    Err(status) => status,
                };
                let why = status.message().to_owned();
                if removed::is(&status) {
                    return Err(RenewError::Removed(why));
                }
                last = RenewError::Manager { addr, why };
            }
            return Err(last);
        }
    }
}

/// Saves the new certificate and puts it in force.
async fn install(
    credentials: &Credentials,
    files: &Files,
    answer: IssueResponse,
    key_pem: String,
) -> Result<(), RenewError> {
    let issued = Issued {
        certificate_pem: answer.certificate_pem,
        key_pem,
        root_pem: answer.root_pem,
    };
    // An unusable certificate must not replace the one on disk.
    let next = Credentials::new(&issued)?;
    let promoted = credentials.identity().role == Role::Worker && next.identity().role == Role::Manager;
    if promoted && !answer.unlock_key.is_empty() {
        files.lock_next(UnlockKey::parse(&answer.unlock_key)?);
    }
    let (files, saving) = (files.clone(), issued.clone());
    let saved = shoal_node_spawn::spawn_blocking(move || files.save(&saving)).await?;
    // A full disk must not cost a running node its identity. But a rotation ends when all nodes report the new issuer, and a new
    // manager may seal its log with a key from that file: both must survive a restart. And once the new certificate is used, the
    // one on the disk no longer renews, so that is put off for as long as possible.
    let old = credentials.identity();
    let needed = old.role != next.identity().role || old.not_after < SystemTime::now() + EXPIRY_MARGIN;
    if saved.is_ok() || (needed && !promoted && next.issuer() == credentials.issuer()) {
        credentials.replace(&issued)?;
    }
    Ok(saved?)
}

async fn ask(credentials: &Credentials, addr: &str, csr_pem: &str) -> Result<IssueResponse, Status> {
    let unreachable = |error: tonic::transport::Error| Status::unavailable(error.to_string());
    let channel = crate::session::channel(credentials, addr).map_err(unreachable)?;
    let mut client = CaClient::new(channel);
    let request = RenewRequest {
        csr_pem: csr_pem.to_owned(),
        ..Default::default()
    };
    let answer = tokio::time::timeout(CALL_TIMEOUT, client.renew(request))
        .await
        .map_err(|_| Status::deadline_exceeded("timed out"))??
        .into_inner();
    Ok(answer)
}
