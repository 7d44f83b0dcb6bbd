//! The tar format of `docker context export`.

use anyhow::{Context as _, Result, ensure};
use shoal_api_client::Context;
use std::collections::BTreeMap;
use std::io::Read;

const BYTES_MAX: u64 = 10 << 20;

fn tls_path(name: &str) -> String {
    format!("tls/docker/{name}")
}

pub fn pack(context: &Context) -> Result<Vec<u8>> {
    let meta = context.meta().to_string().into_bytes();
    let tls = context
        .tls
        .iter()
        .map(|(name, content)| (tls_path(name), content));
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in std::iter::once((Context::META_FILE.to_owned(), &meta)).chain(tls) {
        let mut header = tar::Header::new_ustar();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        archive.append_data(&mut header, path, content.as_slice())?;
    }
    Ok(archive.into_inner()?)
}

/// Uses only the known files, so no name in the archive becomes a path.
pub fn unpack(input: impl Read) -> Result<Context> {
    // Read to the end, so that the writer of a pipe does not fail.
    let mut bytes = Vec::new();
    input.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() as u64 <= BYTES_MAX,
        "it is larger than {BYTES_MAX} bytes"
    );
    let mut files = read_files(&bytes).context("it is not a complete tar archive")?;
    let meta = files.remove(Context::META_FILE).context("it has no meta.json")?;
    let mut context = Context::from_meta(meta).context("invalid meta.json")?;
    for name in Context::TLS_FILES {
        context
            .tls
            .extend(files.remove(&tls_path(name)).map(|content| (name, content)));
    }
    Ok(context)
}

fn read_files(bytes: &[u8]) -> Option<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    // The docker CLI omits the last padding and the end marker.
    let padded = bytes.chain([0; 1536].as_slice());
    for entry in tar::Archive::new(padded).entries().ok()? {
        let mut entry = entry.ok()?;
        if entry.raw_file_position().saturating_add(entry.size()) > bytes.len() as u64 {
            return None;
        }
        if entry.header().entry_type().is_file() {
            let mut content = Vec::new();
            entry.read_to_end(&mut content).ok()?;
            files.insert(String::from_utf8_lossy(&entry.path_bytes()).into_owned(), content);
        }
    }
    Some(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_archives_are_refused_or_read() {
        let mut context = Context::new("prod", "text", "tcp://node:2376");
        context.tls.insert("key.pem", b"key".to_vec());
        let bytes = pack(&context).unwrap();
        assert_eq!(unpack(bytes.as_slice()).unwrap().tls, context.tls);
        let end = 3 * 512 + "key".len();
        assert!(unpack(&bytes[..end]).is_ok() && unpack(&bytes[..end - 1]).is_err());
        shoal_tests_mutate::mutations(&[bytes, context.meta().to_string().into()], 2000, |bytes| {
            let _ = unpack(bytes).map(|context| pack(&context));
            let _ = Context::from_meta(bytes.to_vec()).map(|context| context.meta());
        });
    }
}
