//! A node's identity in use: TLS configurations that follow it when it is renewed.

use crate::root::certificates;
use crate::verify::{Verifier, within_validity};
use crate::{Error, Files, Identity, Issued, Root, RootInfo, ou};
use arc_swap::ArcSwap;
use parking_lot::RwLock;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{ResolvesClientCert, Resumption, WebPkiServerVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SignatureScheme};
use shoal_api_tls::provider;
use std::fmt;
use std::sync::{Arc, Weak};
use tokio::sync::watch;

/// A manager's record of the other managers' certificates. Without it, managers that were all switched off until their
/// certificates expired could not elect the leader that renews them.
pub trait KnownManagers: Send + Sync {
    /// Whether this expired certificate is the one that a manager of the cluster holds.
    fn is_on_record(&self, identity: &Identity) -> bool;
}

/// Empty on a worker, and until a manager has read its log.
#[derive(Clone, Default)]
pub(crate) struct KnownManagersSlot(Arc<RwLock<Option<Weak<dyn KnownManagers>>>>);

impl KnownManagersSlot {
    pub fn get(&self) -> Option<Arc<dyn KnownManagers>> {
        self.0.read().as_ref()?.upgrade()
    }

    /// Whether the certificate has not expired, or counts all the same.
    pub fn accepts(&self, identity: &Identity) -> bool {
        !identity.is_expired(std::time::SystemTime::now())
            || self.get().is_some_and(|known| known.is_on_record(identity))
    }
}

/// What is in force now. Replaced as a whole.
pub(crate) struct Current {
    identity: Identity,
    root_pem: String,
    issuer: RootInfo,
    /// Absent for a joiner that knows the root but has no certificate yet.
    key: Option<Arc<CertifiedKey>>,
    pub(crate) servers: Arc<dyn ServerCertVerifier>,
    pub(crate) clients: Arc<dyn ClientCertVerifier>,
}

/// A cheap handle; all clones see a renewal at once. Open connections keep the identity they began with.
#[derive(Clone)]
pub struct Credentials {
    current: Arc<ArcSwap<Current>>,
    renewed: watch::Sender<u64>,
    pub(crate) known: KnownManagersSlot,
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) server: Arc<ServerConfig>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Credentials").field(&self.identity()).finish()
    }
}

impl Credentials {
    pub fn new(issued: &Issued) -> Result<Self, Error> {
        Self::with(current(issued)?)
    }

    /// Those kept in `files`, if there are any.
    pub fn load(files: &Files) -> Result<Option<Self>, Error> {
        files.load()?.map(|issued| Self::new(&issued)).transpose()
    }

    /// For a joiner: verifies managers against `root_pem`, has nothing to show for itself.
    pub fn joiner(root_pem: &str) -> Result<Self, Error> {
        let (servers, clients) = verifiers(root_pem)?;
        let nobody = Identity {
            node: Default::default(),
            cluster: Default::default(),
            role: Default::default(),
            serial: String::new(),
            not_before: std::time::UNIX_EPOCH,
            not_after: std::time::UNIX_EPOCH,
        };
        Self::with(Current {
            identity: nobody,
            root_pem: root_pem.to_owned(),
            issuer: RootInfo::default(),
            key: None,
            servers,
            clients,
        })
    }

    fn with(current: Current) -> Result<Self, Error> {
        let current = Arc::new(ArcSwap::from_pointee(current));
        let provider = provider();
        let schemes = provider.signature_verification_algorithms.supported_schemes();
        let known = KnownManagersSlot::default();
        let verifier = Arc::new(Verifier::new(current.clone(), known.clone(), schemes));
        let resolver = Arc::new(Resolver(current.clone()));

        let mut client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(rustls::DEFAULT_VERSIONS)?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_client_cert_resolver(resolver.clone());
        // A resumed session would carry the old certificate's identity past a promotion or demotion.
        client.resumption = Resumption::disabled();
        client.alpn_protocols = vec![b"h2".to_vec()];

        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(rustls::DEFAULT_VERSIONS)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(resolver);
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        server.alpn_protocols = vec![b"h2".to_vec()];

        Ok(Self {
            current,
            renewed: watch::Sender::new(0),
            known,
            client: Arc::new(client),
            server: Arc::new(server),
        })
    }

    /// Puts a renewed certificate (or another root) in force for all connections made from now on.
    pub fn replace(&self, issued: &Issued) -> Result<(), Error> {
        self.current.store(Arc::new(current(issued)?));
        self.renewed.send_modify(|n| *n += 1);
        Ok(())
    }

    pub fn identity(&self) -> Identity {
        self.current.load().identity.clone()
    }

    /// The root that signed this node's certificate.
    pub fn issuer(&self) -> RootInfo {
        self.current.load().issuer.clone()
    }

    /// While `known` lives, handshakes consult it about expired certificates.
    pub fn set_known_managers(&self, known: Weak<dyn KnownManagers>) {
        *self.known.0.write() = Some(known);
    }

    /// Whether a client's chain leads to a root that is trusted now.
    pub(crate) fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let [leaf, intermediates @ ..] = chain else {
            return false;
        };
        let clients = &self.current.load().clients;
        within_validity(leaf, UnixTime::now())
            .is_ok_and(|(_, at)| clients.verify_client_cert(leaf, intermediates, at).is_ok())
    }

    /// The trusted roots: two during a rotation, the current one first.
    pub fn root_pem(&self) -> String {
        self.current.load().root_pem.clone()
    }

    /// Changes whenever [`Credentials::replace`] was called; connections should then be made anew.
    pub fn renewed(&self) -> watch::Receiver<u64> {
        self.renewed.subscribe()
    }
}

impl Issued {
    /// The root that signed the certificate: the cross-signed one behind it if there is one, or else the current root.
    pub fn issuer(&self) -> Result<RootInfo, Error> {
        Root::info(
            Root::split(&self.certificate_pem)?
                .get(1)
                .unwrap_or(&self.root_pem),
        )
    }
}

impl Identity {
    /// The holder of `chain_pem`, if a node that trusts `root_pem` accepts it as a client and as a server.
    pub fn verified(chain_pem: &str, root_pem: &str) -> Result<Identity, Error> {
        let chain = certificates(chain_pem)?;
        let [leaf, intermediates @ ..] = &chain[..] else {
            return Err(Error::parse("node certificate", "empty"));
        };
        let (servers, clients) = verifiers(root_pem)?;
        let (identity, at) = within_validity(leaf, UnixTime::now()).map_err(Error::Refused)?;
        clients
            .verify_client_cert(leaf, intermediates, at)
            .map_err(Error::Refused)?;
        for name in [ou(identity.role), identity.node.as_str()] {
            let name = ServerName::try_from(name).map_err(|e| Error::parse("node certificate", e))?;
            servers
                .verify_server_cert(leaf, intermediates, &name, &[], at)
                .map_err(Error::Refused)?;
        }
        Ok(identity)
    }
}

fn current(issued: &Issued) -> Result<Current, Error> {
    let chain = certificates(&issued.certificate_pem)?;
    let leaf = chain
        .first()
        .ok_or_else(|| Error::parse("node certificate", "empty"))?;
    let identity = Identity::from_der(leaf)?;
    let key =
        PrivateKeyDer::from_pem_slice(issued.key_pem.as_bytes()).map_err(|e| Error::parse("node key", e))?;
    let key = CertifiedKey::from_der(chain, key, &provider())?;
    let (servers, clients) = verifiers(&issued.root_pem)?;
    Ok(Current {
        identity,
        root_pem: issued.root_pem.clone(),
        issuer: issued.issuer()?,
        key: Some(Arc::new(key)),
        servers,
        clients,
    })
}

fn verifiers(root_pem: &str) -> Result<(Arc<dyn ServerCertVerifier>, Arc<dyn ClientCertVerifier>), Error> {
    let mut roots = RootCertStore::empty();
    for root in CertificateDer::pem_slice_iter(root_pem.as_bytes()) {
        roots.add(root.map_err(|e| Error::parse("root certificate", e))?)?;
    }
    let roots = Arc::new(roots);
    let bad = |e: rustls::server::VerifierBuilderError| Error::parse("root certificate", e);
    let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider())
        .build()
        .map_err(bad)?;
    let clients = WebPkiClientVerifier::builder_with_provider(roots, provider())
        .build()
        .map_err(bad)?;
    Ok((servers, clients))
}

struct Resolver(Arc<ArcSwap<Current>>);

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.load().key.clone()
    }
}

impl ResolvesClientCert for Resolver {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0.load().key.clone()
    }

    fn has_certs(&self) -> bool {
        self.0.load().key.is_some()
    }
}
