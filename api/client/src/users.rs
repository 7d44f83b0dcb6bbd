//! Calls to `/shoal/users`, and connections as a user who was just added.

use crate::error::{Error, Result};
use crate::request::{Body, Client};
use crate::target::Target;
use http::Method;
use rcgen::{CertificateParams, KeyPair};
use rustls::ClientConfig;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use shoal_api_tls as tls;
use shoal_api_types::access::Identity;
use shoal_api_types::go::percent_encode;
use shoal_api_types::users::{
    AddUser, ENDPOINT_PATH, UpdateUser, User, UserAdded, UserChanged, UserEndpoint,
};

/// A user's three PEM files.
pub struct UserCredentials {
    pub ca: String,
    pub certificate: String,
    pub key: String,
}

impl Client {
    pub async fn whoami(&self) -> Result<Identity> {
        self.get("/shoal/whoami").await
    }

    pub async fn users(&self) -> Result<Vec<User>> {
        self.get("/shoal/users").await
    }

    /// Creates a key, which is never sent, and fills in the certificate request for it.
    pub async fn add_user(&self, mut request: AddUser) -> Result<(UserAdded, UserCredentials)> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        request.csr = CertificateParams::default().serialize_request(&key)?.pem()?;
        let added: UserAdded = self.submit("/shoal/users", &request).await?;
        let credentials = UserCredentials {
            ca: added.ca.clone(),
            certificate: added.certificate.clone(),
            key: key.serialize_pem(),
        };
        Ok((added, credentials))
    }

    pub async fn update_user(&self, name: &str, request: &UpdateUser) -> Result<UserChanged> {
        let path = format!("/shoal/users/{}/update", percent_encode(name));
        self.submit(&path, request).await
    }

    pub async fn remove_user(&self, name: &str) -> Result<UserChanged> {
        let path = format!("/shoal/users/{}", percent_encode(name));
        self.json(Method::DELETE, &path, Body::Empty).await
    }

    /// Where the node listens for users. It waits briefly until it has applied `revision`.
    pub async fn user_endpoint(&self, revision: u64) -> Result<UserEndpoint> {
        self.get(&format!("{ENDPOINT_PATH}?revision={revision}")).await
    }
}

impl UserCredentials {
    /// A client for a TCP `target` that connects as this user.
    pub fn client(&self, target: Target) -> Result<Client> {
        let invalid =
            |error: pem::Error| Error::Target(format!("invalid certificate from the daemon: {error}"));
        let ca = CertificateDer::from_pem_slice(self.ca.as_bytes()).map_err(invalid)?;
        let certificate = CertificateDer::from_pem_slice(self.certificate.as_bytes()).map_err(invalid)?;
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).map_err(invalid)?;
        let config = tls_config(ca, certificate, key).map_err(tls::Error::from)?;
        Ok(Client::new(target)?.with_tls(config))
    }
}

fn tls_config(
    ca: CertificateDer<'static>,
    certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
) -> std::result::Result<ClientConfig, rustls::Error> {
    let provider = tls::provider();
    let verifier = tls::authorities(&[ca], false, &provider)?;
    ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_auth_cert(vec![certificate], key)
}
