//! Certificates and keys from files, however they were saved.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{FromDer, X509Certificate};

/// No honest file of certificates is larger.
const FILE_MAX: u64 = 1 << 20;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
pub struct FileError {
    pub path: PathBuf,
    pub source: Cause,
}

/// The certificates of a file; one without any is refused.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let found = CertificateDer::pem_slice_iter(text(path)?.as_bytes()).collect::<Result<Vec<_>, _>>();
    match found {
        Ok(list) if !list.is_empty() => Ok(list),
        Ok(_) => Err(refused(path, "the file contains no certificate")),
        Err(error) => Err(refused(path, error)),
    }
}

/// The first private key of a file.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, FileError> {
    PrivateKeyDer::from_pem_slice(text(path)?.as_bytes()).map_err(|e| refused(path, e))
}

/// The common name of a certificate's subject.
pub fn common_name(der: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let name = certificate.subject().iter_common_name().next()?;
    name.as_str().ok().map(str::to_owned)
}

fn text(path: &Path) -> Result<String, FileError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|e| refused(path, e))? as u64 > FILE_MAX {
        return Err(refused(path, "the file is larger than 1 MiB"));
    }
    shoal_api_types::text::decode(bytes).map_err(|e| refused(path, e))
}

pub(crate) fn refused(path: &Path, source: impl Into<Cause>) -> FileError {
    FileError {
        path: path.to_owned(),
        source: source.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_read_however_they_were_saved() {
        let own = rcgen::generate_simple_self_signed(["r.lan".to_owned()]).expect("certificate");
        let (pem, der) = (own.cert.pem(), own.cert.der().clone());
        let dir = tempfile::tempdir().expect("dir");
        let path = dir.path().join("ca.crt");
        for saved in [
            pem.clone(),
            format!("\u{feff}{}", pem.replace('\n', "\r\n").trim_end()),
        ] {
            std::fs::write(&path, saved).expect("written");
            assert_eq!(certificates(&path).expect("read"), std::slice::from_ref(&der));
        }
        std::fs::write(&path, own.signing_key.serialize_pem()).expect("written");
        private_key(&path).expect("a key");
        let why = certificates(&path).expect_err("no certificate").to_string();
        assert!(why.ends_with("ca.crt: the file contains no certificate"), "{why}");
    }
}
