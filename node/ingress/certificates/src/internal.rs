//! The CA for private names and placeholders. It is separate from the cluster's CA, so its certificates identify no node or user.

use crate::error::{Error, Result};
use crate::key;
use crate::store::Store;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use shoal_api_types::backup::Secret;
use shoal_api_types::ingress::KeyType;
use shoal_node_core_ingress::certificates::{self, Bundle};
use shoal_raft_objects::Time;
use shoal_raft_objects::certificate::KeyedChain;
use time::{Duration, OffsetDateTime};

/// Proxies keep serving for at least a third of it without a leader.
const LIFETIME: Duration = Duration::days(90);
/// For clients whose clocks are behind.
const BACKDATING: Duration = Duration::hours(1);
const COMMON_NAME_CHARS_MAX: usize = 64;

/// Creates the root if there is none, and stores a new certificate for each host.
pub(crate) async fn issue(store: &Store, hosts: &[String]) -> Result<()> {
    let Some(root) = store
        .state()
        .ingress()
        .and_then(|ingress| ingress.internal_ca.clone())
    else {
        // The hosts follow in the next plan, which this write causes.
        let root = new_root(store.state().cluster().map_or("", |cluster| cluster.id.as_str()))?;
        return store
            .change_ingress(|ingress| _ = ingress.internal_ca.get_or_insert_with(|| root.clone()))
            .await;
    };
    if hosts.is_empty() {
        return Ok(());
    }
    let kind = store.state().ingress().map(|ingress| ingress.settings.key_type);
    let (now, mut signed) = (store.now(), Vec::new());
    for host in hosts {
        signed.push((host, sign(&root, host, kind.unwrap_or_default(), now)?));
        // The leader's other loops share this task.
        tokio::task::yield_now().await;
    }
    let stored = store.write(|state| {
        let install =
            |(host, bundle): &(&String, _)| certificates::install_internal(state, host, bundle, now);
        certificates::one_proposal(signed.iter().filter_map(install))
    });
    stored.await
}

/// Its dates are fixed: users install it on their devices once, and a wrong clock must not spoil it.
fn new_root(cluster: &str) -> Result<KeyedChain> {
    let (key, mut params) = (
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        CertificateParams::default(),
    );
    params
        .distinguished_name
        .push(DnType::CommonName, format!("Shoal internal CA {cluster:.12}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.not_before = rcgen::date_time_ymd(2020, 1, 1);
    params.not_after = rcgen::date_time_ymd(2100, 1, 1);
    Ok(KeyedChain {
        chain: params.self_signed(&key)?.pem(),
        key: Secret(key.serialize_pem()),
    })
}

fn sign(root: &KeyedChain, host: &str, kind: KeyType, now: Time) -> Result<Bundle> {
    let issuer = Issuer::from_ca_cert_pem(&root.chain, KeyPair::from_pem(&root.key.0)?)?;
    let (key, mut params) = (key::generate(kind)?, CertificateParams::new([host.to_owned()])?);
    params
        .distinguished_name
        .push(DnType::CommonName, format!("{host:.COMMON_NAME_CHARS_MAX$}"));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    params.not_before = OffsetDateTime::UNIX_EPOCH + Duration::nanoseconds(now.0) - BACKDATING;
    params.not_after = params.not_before + LIFETIME;
    let pem = key.serialize_pem() + &params.signed_by(&key, &issuer)?.pem();
    Bundle::parse(pem.as_bytes()).map_err(Error::invalid_response)
}
