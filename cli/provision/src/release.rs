//! A release: one flat folder or base URL, whose `SHA256SUMS` is its index.

use crate::download::download;
use anyhow::{Context, Result, anyhow, ensure};
use sha2::{Digest, Sha256};
use shoal_node_core_provision::Index;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::sync::Mutex;

const INDEX: &str = "SHA256SUMS";
const INDEX_BYTES_MAX: u64 = 1 << 20;
const FILE_BYTES_MAX: u64 = 4 << 30;
/// Where installers record their source, relative to the directory of `shoal`.
const RECORD: &str = "../share/shoal/release-url";

/// Displays as its folder or URL.
pub struct Release {
    source: String,
    /// Only for a URL.
    downloads: Option<TempDir>,
    index: Index,
    fetched: Mutex<HashMap<String, Result<PathBuf, String>>>,
}

impl Release {
    /// Reads the index. `from` is the value of `--from`.
    pub async fn open(from: Option<&str>) -> Result<Release> {
        let source = from.map(String::from).or_else(default_source).context(
            "could not find Shoal's packages: name the folder or URL of a release with --from, or build one with deploy/package",
        )?;
        let authority = ["http://", "https://"]
            .iter()
            .find_map(|scheme| source.strip_prefix(scheme)?.split('/').next());
        ensure!(
            authority.is_none_or(|authority| !authority.contains('@')),
            "a release's URL cannot have a user or password: download its files, and name their folder with --from"
        );
        let mut release = Release {
            downloads: authority
                .map(|_| TempDir::with_prefix("shoal-release."))
                .transpose()?,
            source: source.trim_start_matches("file://").into(),
            index: Index::default(),
            fetched: Mutex::default(),
        };
        let read = async {
            let text = std::fs::read_to_string(release.local(INDEX, INDEX_BYTES_MAX).await?)?;
            Index::parse(&text).map_err(anyhow::Error::msg)
        };
        release.index = read.await.map_err(|error| {
            anyhow!("could not read {INDEX} of {source}: {error:#}; name the folder or URL that has it and the packages with --from")
        })?;
        Ok(release)
    }

    pub fn index(&self) -> &Index {
        &self.index
    }

    /// Returns the path of a file whose checksum is verified. It is downloaded once, and deleted with the release.
    pub async fn fetch(&self, file: &str) -> Result<PathBuf> {
        let mut fetched = self.fetched.lock().await;
        if !fetched.contains_key(file) {
            let result = self.verified(file).await;
            fetched.insert(
                file.into(),
                result.map_err(|error| format!("could not get {file} from {self}: {error:#}")),
            );
        }
        fetched[file].clone().map_err(anyhow::Error::msg)
    }

    async fn verified(&self, file: &str) -> Result<PathBuf> {
        let expected = self
            .index
            .sha256(file)
            .with_context(|| format!("{INDEX} does not list it"))?;
        if self.downloads.is_some() {
            println!("Downloading {file}");
        }
        let path = self.local(file, FILE_BYTES_MAX).await?;
        let mut reader = tokio::fs::File::open(&path).await?;
        let (mut hash, mut buffer) = (Sha256::new(), Vec::with_capacity(1 << 20));
        while reader.read_buf(&mut buffer).await? > 0 {
            hash.update(&buffer);
            buffer.clear();
        }
        let found = hex::encode(hash.finalize());
        ensure!(
            found == expected,
            "its checksum is {found}, but {INDEX} has {expected}\nfix: the file is damaged or was replaced; download or build the release again"
        );
        Ok(path)
    }

    async fn local(&self, file: &str, bytes_max: u64) -> Result<PathBuf> {
        let Some(downloads) = &self.downloads else {
            return Ok(std::path::absolute(Path::new(&self.source).join(file))?);
        };
        let path = downloads.path().join(file);
        // S3 reads a plus sign as a space.
        let url = format!(
            "{}/{}",
            self.source.trim_end_matches('/'),
            file.replace('+', "%2B")
        );
        download(&url, &path, bytes_max).await?;
        Ok(path)
    }
}

impl std::fmt::Display for Release {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.source)
    }
}

fn default_source() -> Option<String> {
    let program = std::env::current_exe().and_then(|program| shoal_cli_platform::path::canonical(&program));
    let recorded = program
        .and_then(|program| std::fs::read_to_string(program.with_file_name(RECORD)))
        .ok();
    let folder = ["target/package", "."]
        .into_iter()
        .find(|folder| Path::new(folder).join(INDEX).exists());
    let variable = std::env::var("SHOAL_RELEASE_URL").ok();
    [variable.as_deref(), recorded.as_deref(), folder]
        .into_iter()
        .flatten()
        .map(|source| source.trim_start_matches('\u{feff}').trim().to_owned())
        .find(|source| !source.is_empty())
}
