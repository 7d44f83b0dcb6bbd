//! The client of a build as the builder asks it.

use super::upload;
use super::{ContentStore, PATIENCE, Session, Sessions, describe, ssh};
use crate::files::contexts::{Contexts, Lease};
use crate::files::receive::{outgoing, receive};
use crate::files::tree::read_file;
use crate::progress::Record;
use crate::server::Shared;
use crate::status::from_client;
use async_trait::async_trait;
use parking_lot::Mutex;
use shoal_api_buildkit::control::VertexStatus;
use shoal_api_buildkit::filesync::{CredentialsRequest, FetchTokenRequest};
use shoal_api_buildkit::secrets::GetSecretRequest;
use shoal_api_buildkit::ssh::CheckAgentRequest;
use shoal_api_types::auth::AuthConfig;
use shoal_node_builder::{BlobStore, Client, Connection, Error, Kind, Result, Secret, Tree, Wanted};
use shoal_node_drivers_images::Descriptor;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};
use tokio::sync::OnceCell;
use tonic::{Code, Request};
use zeroize::Zeroizing;

/// A context with this in front of its name comes from the client's standard input.
pub(crate) const UPLOAD: &str = "upload:";
/// Of what is shown beside warnings.
const DOCKERFILE_BYTES_MAX: u64 = 1 << 20;
/// How often a line of progress changes.
const TOLD_EVERY: Duration = Duration::from_millis(100);

pub(crate) struct SessionClient {
    pub sessions: Arc<Sessions>,
    pub contexts: Arc<Contexts>,
    pub record: Arc<Record>,
    pub session: String,
    /// Directories that another session of the same client serves, by name.
    pub elsewhere: BTreeMap<String, String>,
    /// The job's.
    pub cache_manifest: Arc<OnceLock<Descriptor>>,
    /// The standard input, which can be read once.
    pub uploaded: OnceCell<Arc<Lease>>,
}

impl SessionClient {
    pub fn new(shared: &Shared, session: &str, record: Arc<Record>) -> SessionClient {
        SessionClient {
            sessions: shared.sessions.clone(),
            contexts: shared.contexts.clone(),
            record,
            session: session.to_owned(),
            elsewhere: BTreeMap::new(),
            cache_manifest: Arc::default(),
            uploaded: OnceCell::new(),
        }
    }

    async fn session(&self, id: &str) -> Result<Arc<Session>> {
        let session = self.sessions.wait(id, PATIENCE).await;
        let missing = || format!("no active session for {id}: context canceled");
        session.ok_or_else(|| Error::new(Kind::Canceled, missing()))
    }

    /// The job's session, if it has one that serves this method.
    async fn serving(&self, method: &str) -> Result<Option<Arc<Session>>> {
        if self.session.is_empty() {
            return Ok(None);
        }
        let session = self.session(&self.session).await?;
        Ok(Some(session).filter(|session| session.serves(method)))
    }

    /// Warnings point into the first of these files that there is.
    async fn show_dockerfile(&self, root: PathBuf, names: Vec<String>) {
        let record = self.record.clone();
        let show = move || {
            let read =
                |name: &String| Some((name.clone(), read_file(&root, name, DOCKERFILE_BYTES_MAX).ok()??));
            if let Some((name, text)) = names.iter().find_map(read) {
                record.set_dockerfile(&name, text.into());
            }
        };
        if let Err(error) = shoal_node_spawn::spawn_blocking(show).await {
            tracing::debug!(%error, "could not get the source file for build warnings");
        }
    }

    async fn transfer(&self, session: &Arc<Session>, name: &str, wanted: &Wanted) -> Result<Tree> {
        if let Some(id) = name.strip_prefix(UPLOAD) {
            let pull = || async { upload::pull(session, id, &self.contexts).await.map(Arc::new) };
            let lease = self.uploaded.get_or_try_init(pull).await?.clone();
            return Ok(Tree::new(lease.root(), lease));
        }
        let (out, packets) = outgoing();
        let mut request = Request::new(packets);
        describe(&mut request, "dir-name", &[name.to_owned()]);
        describe(&mut request, "followpaths", &wanted.follow);
        describe(&mut request, "exclude-patterns", &wanted.exclude);
        let packets = session.files().diff_copy(request).await;
        let packets = packets.map_err(|status| from_client(&status))?.into_inner();
        let ignore_file = wanted.follow.iter().all(|path| path.ends_with(".dockerignore"));
        let small = name == "dockerfile" || (!wanted.follow.is_empty() && ignore_file);
        // The files of a build's own making are few, and would displace those that the next build needs.
        let key = match small || session.shared_key.is_empty() {
            true => String::new(),
            false => format!("{name}\n{}", session.shared_key),
        };
        let shown = Shown::new(&self.record, name, small);
        let lease = receive(packets, out, &self.contexts, key, wanted.refetch, |bytes| {
            shown.tell(bytes, false)
        })
        .await?;
        shown.end();
        if name == "dockerfile" {
            self.show_dockerfile(lease.root(), wanted.follow.clone()).await;
        }
        Ok(Tree::new(lease.root(), lease))
    }
}

#[async_trait]
impl Client for SessionClient {
    async fn directory(&self, name: &str, wanted: &Wanted) -> Result<Tree> {
        let id = self.elsewhere.get(name).unwrap_or(&self.session);
        let session = self.session(id).await?;
        tokio::select! {
            tree = self.transfer(&session, name, wanted) => tree,
            () = session.gone() => Err(Error::canceled()),
        }
    }

    async fn secret(&self, id: &str) -> Result<Option<Secret>> {
        let request = GetSecretRequest {
            id: id.to_owned(),
            ..GetSecretRequest::default()
        };
        let Some(session) = self
            .serving("/moby.buildkit.secrets.v1.Secrets/GetSecret")
            .await?
        else {
            return Ok(None);
        };
        let mut secrets = session.secrets();
        tokio::select! {
            answer = secrets.get_secret(request) => match answer {
                Ok(answer) => Ok(Some(Zeroizing::new(answer.into_inner().data.into()))),
                Err(status) if status.code() == Code::NotFound => Ok(None),
                Err(status) => Err(from_client(&status)),
            },
            () = session.gone() => Err(Error::canceled()),
        }
    }

    async fn cache_directory(&self, path: &str) -> Result<Arc<dyn BlobStore>> {
        let session = self.session(&self.session).await?;
        Ok(Arc::new(ContentStore::new(session, format!("local:{path}"))))
    }

    fn cache_written(&self, manifest: Descriptor) {
        // All directories of a build get the same cache.
        let _ = self.cache_manifest.set(manifest);
    }

    async fn has_ssh(&self, id: &str) -> Result<bool> {
        let Some(session) = self.serving("/moby.sshforward.v1.SSH/CheckAgent").await? else {
            return Ok(false);
        };
        let request = CheckAgentRequest { id: id.to_owned() };
        Ok(session.ssh().check_agent(request).await.is_ok())
    }

    async fn ssh(&self, id: &str) -> Result<Connection> {
        let session = self.session(&self.session).await?;
        Ok(Box::new(ssh::connect(session, id)))
    }

    async fn layout(&self, store: &str) -> Result<Arc<dyn BlobStore>> {
        let session = self.session(&self.session).await?;
        Ok(Arc::new(ContentStore::new(session, format!("oci:{store}"))))
    }

    async fn login(&self, host: &str) -> Result<Option<AuthConfig>> {
        let Some(session) = self.serving("/moby.filesync.v1.Auth/Credentials").await? else {
            return Ok(None);
        };
        let asked = match host {
            "docker.io" | "index.docker.io" => "registry-1.docker.io",
            host => host,
        };
        let request = CredentialsRequest {
            host: asked.to_owned(),
        };
        let mut logins = session.logins();
        let answer = tokio::select! {
            answer = logins.credentials(request) => answer.map_err(|status| from_client(&status))?.into_inner(),
            () = session.gone() => return Err(Error::canceled()),
        };
        let mut login = AuthConfig {
            serveraddress: host.to_owned(),
            ..AuthConfig::default()
        };
        if answer.secret.is_empty() {
            // A `registrytoken` comes only this way. Without a realm, a client that has none fails at once and contacts no server.
            let request = FetchTokenRequest {
                host: asked.to_owned(),
                ..FetchTokenRequest::default()
            };
            login.registrytoken = tokio::select! {
                answer = logins.fetch_token(request) => answer.map(|answer| answer.into_inner().token).unwrap_or_default(),
                () = session.gone() => return Err(Error::canceled()),
            };
            return Ok(Some(login).filter(|login| !login.registrytoken.is_empty()));
        }
        match answer.username.is_empty() {
            true => login.identitytoken = answer.secret,
            false => (login.username, login.password) = (answer.username, answer.secret),
        }
        Ok(Some(login))
    }
}

/// The line `transferring context:` below the step that waits for it.
struct Shown<'a> {
    record: &'a Record,
    vertex: Option<String>,
    id: String,
    started: SystemTime,
    last: Mutex<(Instant, u64)>,
}

impl Shown<'_> {
    fn new<'a>(record: &'a Record, name: &str, small: bool) -> Shown<'a> {
        let step = match (name, small) {
            ("dockerfile", _) => "load build definition".to_owned(),
            ("context", true) => "load .dockerignore".to_owned(),
            ("context", false) => "load build context".to_owned(),
            (name, _) => format!("[context {name}]"),
        };
        let shown = match (name, small) {
            ("context", false) | ("dockerfile", _) => name,
            (_, true) => "context",
            _ => name,
        };
        Shown {
            vertex: record.running(&step),
            record,
            id: format!("transferring {shown}:"),
            started: SystemTime::now(),
            last: Mutex::new((Instant::now(), 0)),
        }
    }

    fn tell(&self, bytes: u64, end: bool) {
        let Some(vertex) = &self.vertex else { return };
        let mut last = self.last.lock();
        last.1 = bytes;
        if !end && last.0.elapsed() < TOLD_EVERY {
            return;
        }
        last.0 = Instant::now();
        self.record.status(VertexStatus {
            id: self.id.clone(),
            vertex: vertex.clone(),
            name: "transferring".into(),
            current: i64::try_from(bytes).unwrap_or(i64::MAX),
            total: 0,
            timestamp: Some(SystemTime::now().into()),
            started: Some(self.started.into()),
            completed: end.then(|| SystemTime::now().into()),
        });
    }

    fn end(&self) {
        let bytes = self.last.lock().1;
        self.tell(bytes, true);
    }
}
