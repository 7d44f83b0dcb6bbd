//! Files with the keys of backups.

use anyhow::{Context, Result, anyhow};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use shoal_cli_platform::file;
use std::path::Path;

/// Fits a bundle of CA certificates.
const BYTES_MAX: u64 = 1 << 20;

pub fn generate() -> String {
    STANDARD.encode(rand::random::<[u8; 32]>())
}

/// The key is on disk when this returns.
pub fn create(name: &str, key: &str) -> Result<()> {
    file::replace(Path::new(name), format!("{key}\n").as_bytes())
        .with_context(|| format!("could not create {name}"))
}

/// Drops what editors and password managers add: a byte order mark, and white space at both ends.
pub fn read(what: &str, name: &str) -> Result<String> {
    let read = || -> Result<String> {
        let bytes = file::read(Path::new(name), BYTES_MAX)?.context("no such file")?;
        let text = shoal_api_types::text::decode(bytes).map_err(|why| anyhow!("{why}"))?;
        Ok(text.trim().to_owned())
    };
    read().with_context(|| format!("could not read the {what} {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_survives_an_editor() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        let (name, key) = (path.to_str().unwrap(), generate());
        create(name, &key).unwrap();
        assert_eq!(read("key", name).unwrap(), key);
        std::fs::write(name, format!("\u{feff}{key} \t\r\n\r\n")).unwrap();
        assert_eq!(read("key", name).unwrap(), key);
    }
}
