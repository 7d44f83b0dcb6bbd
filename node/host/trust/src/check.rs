//! One check of one image: evidence is gathered, the cheapest source first, until the policies are satisfied.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use shoal_api_types::auth::AuthConfig;
use shoal_api_types::trust::Verdict;
use shoal_node_core_image::{Digest, Error, Reference, Result};
use shoal_node_drivers_registry::{Access, Session};
use tokio::time::timeout;

use crate::evidence::Evidence;
use crate::policies::{CacheKey, Policies};
use crate::registry::Repository;
use crate::trust::{Peer, Trust};

const PEER_TIMEOUT: Duration = Duration::from_millis(1500);
/// For all nodes together, and for all registries together.
const PEERS_TIMEOUT: Duration = Duration::from_secs(3);
const REGISTRIES_TIMEOUT: Duration = Duration::from_secs(15);
const PEERS_AT_ONCE: usize = 32;
/// Names of one image that are looked up in registries.
const LOOKUPS_MAX: usize = 6;

/// An image that is about to be used.
#[derive(Debug, Clone)]
pub struct Subject {
    /// As the user wrote it, for messages.
    pub(crate) shown: String,
    /// `None` if it is used by its ID.
    pub(crate) name: Option<Reference>,
    /// The digest of an image's configuration, or of a plugin's manifest.
    pub(crate) id: Digest,
    pub(crate) auth: Option<AuthConfig>,
    pub(crate) is_plugin: bool,
}

impl Subject {
    /// The image `id`, which `name` refers to. The name may be an ID or the start of one.
    pub fn image(name: &str, id: Digest) -> Subject {
        let is_id = id.hex().starts_with(name.trim_start_matches("sha256:"));
        let reference = Reference::parse(name)
            .ok()
            .filter(|_| !is_id && !name.starts_with("sha256:"));
        Subject {
            shown: name.to_owned(),
            name: reference.map(Reference::or_latest),
            id,
            auth: None,
            is_plugin: false,
        }
    }

    /// A plugin in a registry, by the digests of what its name resolved to and of the manifest that is installed.
    pub fn plugin(name: &Reference, resolved: Digest, manifest: Digest) -> Subject {
        Subject {
            shown: name.familiar(),
            name: Some(name.with_digest(resolved)),
            id: manifest,
            auth: None,
            is_plugin: true,
        }
    }

    /// Credentials for the registry in the name.
    pub fn with_auth(self, auth: Option<AuthConfig>) -> Subject {
        Subject { auth, ..self }
    }

    pub(crate) fn key(&self) -> CacheKey {
        (self.id.clone(), self.name.as_ref().map(Reference::repository))
    }
}

struct Check<'a> {
    trust: &'a Trust,
    policies: &'a Policies,
    subject: &'a Subject,
    evidence: Evidence,
    verdict: Verdict,
    /// The last reason why a registry gave no evidence.
    error: Option<String>,
}

impl Trust {
    /// Ignores cached verdicts.
    pub(crate) async fn check(&self, policies: &Policies, subject: &Subject) -> Verdict {
        let mut check = Check {
            trust: self,
            policies,
            subject,
            evidence: Evidence::default(),
            verdict: Verdict::default(),
            error: None,
        };
        if !check.add(self.load(&subject.id).await) {
            check.gather().await;
        }
        let mut verdict = check.verdict;
        if let Some(error) = check.error.filter(|_| !verdict.trusted) {
            verdict.reason += &format!(" ({error})");
        }
        verdict.image_id = subject.id.to_string();
        policies.remember(subject.key(), &verdict);
        verdict
    }

    /// The ID of the image that a name refers to in its registry or, failing that, on a trusted node.
    pub(crate) async fn locate(
        &self,
        policies: &Policies,
        name: &Reference,
        auth: Option<AuthConfig>,
    ) -> Result<Digest> {
        let in_registry = async {
            let repository = self.connect(name, None, Access::Pull, auth).await?;
            let found = repository.find(name.tag_or_digest(), None).await?;
            found
                .map(|(id, _)| id)
                .ok_or_else(|| Error::no_such_image(name.familiar()))
        };
        let error = match policies.may_admit_from(&name.repository()) {
            true => match timeout(REGISTRIES_TIMEOUT, in_registry).await {
                Ok(Ok(id)) => return Ok(id),
                Ok(Err(error)) => error,
                Err(_) => Error::Unreachable(format!("timeout for registry {}", name.domain())),
            },
            false => Error::no_such_image(name.familiar()),
        };
        let mut id = None;
        let trusted = |peer: Peer| {
            id = peer.is_trusted.then_some(peer.id);
            id.is_some()
        };
        self.query_peers(&[exact(name).to_string()], trusted).await;
        id.ok_or(error)
    }

    /// Passes the responses of other nodes to `is_enough` until it returns true.
    async fn query_peers(&self, names: &[String], mut is_enough: impl FnMut(Peer) -> bool + Send) {
        let Some(peers) = self.peers() else { return };
        let (nodes, mut queries) = (peers.nodes(), Vec::new());
        for name in names {
            for node in &nodes {
                queries.push(Box::pin(async {
                    timeout(PEER_TIMEOUT, peers.evidence(node, name)).await
                }));
            }
        }
        let mut responses = stream::iter(queries).buffer_unordered(PEERS_AT_ONCE);
        let receive = async {
            while let Some(response) = responses.next().await {
                if response.ok().flatten().is_some_and(&mut is_enough) {
                    break;
                }
            }
        };
        // Silent nodes count as having nothing.
        let _ = timeout(PEERS_TIMEOUT, receive).await;
    }

    async fn connect(
        &self,
        name: &Reference,
        mirror: Option<&str>,
        access: Access,
        auth: Option<AuthConfig>,
    ) -> Result<Repository<'_>> {
        let images = self.images();
        let (config, endpoints) = (images.registries(), Arc::default());
        let session = match mirror {
            Some(mirror) => Session::mirror(name, mirror, &config, &endpoints).await?,
            None => Session::open(name, access, auth, &config, &endpoints).await?,
        };
        Ok(Repository { session, images })
    }
}

impl Check<'_> {
    /// Returns whether the image is trusted now.
    fn add(&mut self, evidence: Evidence) -> bool {
        self.evidence.merge(evidence);
        let name = self.subject.name.as_ref().map(Reference::repository);
        self.verdict = self.policies.judge(name.as_deref(), &self.evidence);
        self.verdict.trusted
    }

    async fn gather(&mut self) {
        if !self.subject.is_plugin {
            self.query_peers().await;
        }
        if !self.verdict.trusted
            && timeout(REGISTRIES_TIMEOUT, self.query_registries())
                .await
                .is_err()
        {
            self.error = Some("could not fetch signatures: timeout for the registry".into());
        }
        // Also if a policy in the mode `warn` is not satisfied: another policy may depend on the evidence.
        if !self.verdict.refused {
            self.policies.drop_useless(&mut self.evidence);
            self.trust.save(&self.subject.id, self.evidence.clone()).await;
        }
    }

    async fn query_peers(&mut self) {
        let (trust, subject) = (self.trust, self.subject);
        // A restricted worker may ask only for the ID or digest that its task names.
        let by_digest = subject.name.iter().filter(|name| name.digest().is_some());
        let by_digest = by_digest.map(|name| exact(name).to_string());
        let names: Vec<String> = [subject.id.to_string()].into_iter().chain(by_digest).collect();
        let is_enough = |peer: Peer| {
            let mut evidence = Evidence::decode(&peer.evidence, &subject.id);
            // Signatures prove themselves. The rest is the node's claim.
            if !peer.is_trusted || peer.id != subject.id {
                (evidence.built, evidence.origins) = (false, Vec::new());
            }
            self.policies.drop_useless(&mut evidence);
            self.add(evidence)
        };
        trust.query_peers(&names, is_enough).await;
    }

    async fn query_registries(&mut self) {
        let subject = self.subject;
        let provenance = self.trust.images().provenance(&subject.id);
        let mut names = [provenance.confirmed, provenance.claimed].concat();
        // The name's own repository first, and there digests before the tag, which may have moved.
        let own = subject.name.as_ref().map(Reference::repository);
        names.extend(subject.name.iter().map(exact));
        names.sort_by_key(|name| {
            (
                Some(name.repository()) != own,
                name.digest().is_none(),
                name.clone(),
            )
        });
        names.dedup();
        names.retain(|name| self.policies.may_admit_from(&name.repository()));
        names.truncate(LOOKUPS_MAX);
        let config = self.trust.images().registries();
        let (mut seen, mut unreachable) = (Vec::new(), Vec::new());
        for name in &names {
            let has_mirrors = name.domain() == "docker.io" && !subject.is_plugin;
            let mirrors = if has_mirrors { &config.mirrors[..] } else { &[] };
            for at in 0..=mirrors.len() {
                let mirror = mirrors.get(at).map(String::as_str);
                let server = mirror.unwrap_or(name.domain());
                if unreachable.contains(&server) {
                    continue;
                }
                match self.query_registry(name, mirror, &mut seen).await {
                    Ok(()) if self.verdict.trusted => return,
                    Ok(()) => {}
                    Err(error) => {
                        unreachable.extend(matches!(error, Error::Unreachable(_)).then_some(server));
                        self.error = Some(format!("could not query {}: {error}", name.familiar()));
                    }
                }
            }
        }
    }

    /// `seen` has the documents whose signatures were fetched already, with their server and repository.
    async fn query_registry(
        &mut self,
        name: &Reference,
        mirror: Option<&str>,
        seen: &mut Vec<String>,
    ) -> Result<()> {
        let (trust, subject) = (self.trust, self.subject);
        let is_own = subject
            .name
            .as_ref()
            .is_some_and(|own| own.domain() == name.domain());
        let auth = subject.auth.clone().filter(|_| is_own);
        let access = if subject.is_plugin {
            Access::PullPlugin
        } else {
            Access::Pull
        };
        let repository = trust.connect(name, mirror, access, auth).await?;
        let Some((_, documents)) = repository.find(name.tag_or_digest(), Some(&subject.id)).await? else {
            let text = format!("{} is another image in the registry", name.familiar());
            self.error.get_or_insert(text);
            return Ok(());
        };
        self.add(Evidence {
            origins: vec![name.repository()],
            ..Evidence::default()
        });
        // Either the index or the platform's manifest may be signed.
        for (at, document) in documents.iter().enumerate() {
            let place = format!("{mirror:?} {}", name.with_digest(Digest::of(document.as_bytes())));
            if self.verdict.trusted || seen.contains(&place) {
                continue;
            }
            seen.push(place);
            let (mut evidence, error) = repository.signatures(&documents[at..]).await;
            // Invalid ones are not dropped yet: they explain a refusal.
            evidence.prefer_signatures(|signature, digest| self.policies.accepts(signature, digest));
            self.add(evidence);
            if let Some(error) = error {
                self.error = Some(format!("could not fetch signatures: {error}"));
            }
        }
        Ok(())
    }
}

/// Drops a tag that stands beside a digest.
fn exact(name: &Reference) -> Reference {
    name.digest()
        .map_or_else(|| name.clone(), |digest| name.with_digest(digest.clone()))
}
