//! Reads a key and its certificates from PEM, however the file was put together. No error quotes the input.

use super::ec_key;
use super::forms::{self, blocks};
use super::record::timestamp;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use shoal_api_types::backup::Secret;
use shoal_raft_objects::Time;
use shoal_raft_objects::certificate::KeyedChain;
use std::time::Duration;
use x509_parser::prelude::{ASN1Time, FromDer, GeneralName, X509Certificate};

const BYTES_MAX: usize = 64 << 10;
pub(super) const CLOCK_SKEW_MAX: Duration = Duration::from_secs(300);

/// A key with the certificate that belongs to it.
#[derive(Debug)]
pub struct Bundle {
    /// In the form and order that a TLS server needs.
    pub pem: KeyedChain,
    pub issuer: String,
    pub not_before: Time,
    pub not_after: Time,
    pub(super) names: Vec<String>,
    pub(super) is_self_signed: bool,
    /// Only a client that has the issuer's certificate can verify it.
    pub(crate) lacks_issuer: bool,
}

/// Checks that a proxy could serve `hosts` with a user's file.
pub fn check_pem(pem: &[u8], hosts: &[String], now: Time) -> Result<(), String> {
    let bundle = Bundle::parse(pem)?;
    bundle.check_time(now)?;
    hosts.iter().try_for_each(|host| bundle.check_name(host))
}

impl Bundle {
    pub fn parse(pem: &[u8]) -> Result<Self, String> {
        if pem.len() > BYTES_MAX {
            return Err("it is larger than 64 KiB: include only the key and its chain".into());
        }
        let text = forms::text(pem)?;
        let blocks = blocks(&text, "CERTIFICATE")?;
        let encoded = blocks.iter().map(|block| {
            CertificateDer::from_pem_slice(block.as_bytes()).map_err(|_| forms::unreadable(None, block))
        });
        let encoded: Vec<_> = encoded.collect::<Result<_, _>>()?;
        let all = encoded.iter().zip(&blocks).map(|(der, block)| {
            let parsed = X509Certificate::from_der(der).map(|(_, certificate)| certificate);
            parsed.map_err(|_| forms::unreadable(Some(der), block))
        });
        let all: Vec<_> = all.collect::<Result<_, _>>()?;
        if all.is_empty() {
            return Err(match () {
                () if text.contains("BEGIN PKCS") => forms::PKCS7,
                () if text.contains("CERTIFICATE REQUEST") => {
                    "it has a request, but no certificate: add the file that the CA has sent"
                }
                () => "it has no certificate: put the key and the chain into one PEM file",
            }
            .into());
        }
        let (key, public_key) = private_key(&text, &all)?;
        let own = (0..all.len()).filter(|&index| all[index].public_key().raw == public_key);
        let own = own.max_by_key(|&index| all[index].validity().not_after.timestamp());
        let own = own.ok_or(
            "its key belongs to none of its certificates: add the site's own, and the key of its request",
        )?;
        ParsedCertificate::try_from(&encoded[own]).map_err(|error| {
            format!("its certificate must be X.509 v3, with subject alternative names: {error}")
        })?;
        let time = |time: ASN1Time| Time(time.timestamp().saturating_mul(1_000_000_000));
        let chain = chain(&all, own);
        let is_self_signed = all[own].subject().as_raw() == all[own].issuer().as_raw();
        Ok(Self {
            is_self_signed,
            lacks_issuer: chain.len() == 1 && !is_self_signed,
            pem: KeyedChain {
                key: Secret(key),
                chain: chain.into_iter().map(|index| &*blocks[index]).collect(),
            },
            issuer: issuer(&all[own]),
            not_before: time(all[own].validity().not_before),
            not_after: time(all[own].validity().not_after),
            names: names(&all[own]),
        })
    }

    pub fn check_name(&self, host: &str) -> Result<(), String> {
        let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        if self
            .names
            .iter()
            .any(|name| name == host || Some(name) == wildcard.as_ref())
        {
            return Ok(());
        }
        Err(match self.names.is_empty() {
            true => {
                format!("its certificate has no subject alternative name: browsers need DNS:{host} there")
            }
            false => format!(
                "its certificate is for {}, not for {host}",
                printable(&self.names.join(", "))
            ),
        })
    }

    /// `secret` is the name of the secret that holds it.
    pub(crate) fn missing_issuer(&self, secret: &str) -> Option<String> {
        self.lacks_issuer.then(|| {
            format!(
                "secret {secret} lacks the certificate of its issuer, {:?}, so clients may refuse it: add the CA's chain to the file, \
                 also if that is only a root",
                self.issuer
            )
        })
    }

    pub(super) fn check_time(&self, now: Time) -> Result<(), String> {
        if self.not_after <= now {
            Err(format!(
                "its certificate expired at {}",
                timestamp(self.not_after)
            ))
        } else if self.not_before > now.after(CLOCK_SKEW_MAX) {
            Err(format!(
                "its certificate is not valid before {}",
                timestamp(self.not_before)
            ))
        } else {
            Ok(())
        }
    }
}

/// Bounds foreign text, and makes it safe for a terminal.
pub(super) fn printable(text: &str) -> String {
    text.chars()
        .take(400)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}

/// The key's block, and its public key as a certificate has it.
fn private_key(text: &str, certificates: &[X509Certificate]) -> Result<(String, Vec<u8>), &'static str> {
    let block = match &*blocks(text, "PRIVATE KEY")? {
        [] => return Err("it has no private key: put the key and the chain into one PEM file"),
        [block] => block.clone(),
        _ => return Err("it has more than one private key: keep only the certificate's"),
    };
    if block.contains("BEGIN ENCRYPTED") || block.contains(",ENCRYPTED") {
        return Err("its key is encrypted: remove the passphrase with `openssl pkey -in FILE`");
    }
    let read = |block: &str| PrivateKeyDer::from_pem_slice(block.as_bytes()).ok();
    let der = read(&block);
    let completed = certificates
        .iter()
        .filter_map(|certificate| ec_key::complete(der.as_ref()?, certificate.public_key()));
    let usable = [block].into_iter().chain(completed).find_map(|block| {
        let public = any_supported_type(&read(&block)?).ok()?.public_key()?.to_vec();
        Some((block, public))
    });
    usable.ok_or("its key must be ECDSA P-256 or P-384, Ed25519, or RSA of 2048 to 4096 bits, and belong to one of its certificates")
}

/// The indexes of `own` and of its issuers, each after a certificate that it has signed.
fn chain(all: &[X509Certificate], own: usize) -> Vec<usize> {
    let (mut chain, mut done) = (vec![own], 0);
    while let Some(&signed) = chain.get(done) {
        for (index, certificate) in all.iter().enumerate() {
            if certificate.subject().as_raw() == all[signed].issuer().as_raw()
                && chain.iter().all(|&known| all[known] != *certificate)
            {
                chain.push(index);
            }
        }
        done += 1;
    }
    chain
}

fn issuer(certificate: &X509Certificate) -> String {
    let name = certificate.issuer();
    let parts = name.iter_organization().chain(name.iter_common_name());
    printable(
        &parts
            .filter_map(|part| part.as_str().ok())
            .collect::<Vec<_>>()
            .join(" "),
    )
}

fn names(certificate: &X509Certificate) -> Vec<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let all = extension
        .iter()
        .flat_map(|extension| &extension.value.general_names);
    all.filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        _ => None,
    })
    .collect()
}
