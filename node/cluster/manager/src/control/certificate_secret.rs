//! Stores the first version of a service's `shoal.http.certificate-secret`. The leader's ingress stores the later ones.

use super::Control;
use crate::ids::Ids;
use shoal_api_backend::{Error, Result};
use shoal_node_core_cluster::secret_versions::certificate;
use shoal_node_core_ingress::certificates::shared;
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, ServiceId, ServiceSpec};

impl Control {
    /// Precedes the service's write. Until the name has a certificate, a self-signed one lets the tasks start.
    pub(super) async fn provide_certificate(&self, id: &ServiceId, spec: &ServiceSpec) -> Result<()> {
        let Some(host) = certificate::host(spec) else {
            return Ok(());
        };
        let decide = |state: &State| {
            // With older managers, the label is about to be refused.
            if certificate::current(state, id).is_some() || !state.managers_support(FeatureLevel::V8) {
                return Ok((Vec::new(), ()));
            }
            let data = match shared::content(state, spec).map_err(Error::invalid)? {
                Some(data) => data,
                None => self_signed(&host).map_err(Error::internal)?.into(),
            };
            Ok((certificate::store(state, id, spec, data, &mut Ids), ()))
        };
        self.manager.ledger.change(decide).await
    }
}

/// The certificate and its key, as PEM.
fn self_signed(host: &str) -> std::result::Result<String, rcgen::Error> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = rcgen::CertificateParams::new([host.to_owned()])?.self_signed(&key)?;
    Ok(certificate.pem() + &key.serialize_pem())
}
