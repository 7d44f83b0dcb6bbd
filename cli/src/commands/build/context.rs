//! What a build is made from: a folder without what `.dockerignore` names, standard input, or a URL.

use crate::commands::upload::{Archive, Upload, walk};
use anyhow::{Context as _, Result, anyhow, bail};
use shoal_api_client::Body;
use shoal_api_types::backup::KEPT_DIRECTORY;
use shoal_cli_platform::path::with_slashes;
use shoal_node_core_build::Patterns;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::io::AsyncReadExt;

/// More than the daemon takes of a Dockerfile or a `.dockerignore`, so that a longer one is refused and never cut.
const TEXT_BYTES_MAX: u64 = 4 << 20;
/// The Dockerfile's name in the archive. It may lie outside the folder or be ignored, so it always travels as a copy.
const COPY: &str = ".shoal.Dockerfile";

/// The canonical paths of files that are never sent, whatever `.dockerignore` says.
pub type Withheld = Arc<BTreeSet<PathBuf>>;

pub enum Context {
    /// The daemon fetches it.
    Remote { url: String, dockerfile: String },
    /// An archive on standard input, whose `start` has been read.
    Piped { start: Vec<u8>, dockerfile: String },
    Local {
        folder: Option<Arc<Folder>>,
        dockerfile: Vec<u8>,
    },
}

pub struct Folder {
    pub path: PathBuf,
    pub ignored: Patterns,
    /// The Dockerfile's own `.dockerignore`, if that says what is ignored.
    pub own_list: Option<PathBuf>,
    pub withheld: Withheld,
}

impl Context {
    pub fn open(source: &str, file: Option<&str>) -> Result<Context> {
        let dockerfile = file.unwrap_or_default().to_owned();
        let remote = source.contains("://") || source.starts_with("git@");
        if file == Some("-") && (remote || source == "-") {
            bail!("a Dockerfile on standard input needs a directory as its context");
        }
        if remote {
            return Ok(Context::Remote {
                url: source.to_owned(),
                dockerfile,
            });
        }
        if source != "-" {
            return Context::of_folder(source, file, None, Withheld::default());
        }
        let start = read(io::stdin()).context("could not read standard input")?;
        match (is_archive(&start), file) {
            (true, _) => Ok(Context::Piped { start, dockerfile }),
            (false, None) => Ok(Context::Local {
                folder: None,
                dockerfile: start,
            }),
            (false, Some(_)) => {
                bail!("conflicting options: a Dockerfile is given both on standard input and with --file")
            }
        }
    }

    /// `inline` is the text of the Dockerfile, in place of a file.
    pub fn of_folder(
        source: &str,
        file: Option<&str>,
        inline: Option<&str>,
        withheld: Withheld,
    ) -> Result<Context> {
        let path = shoal_cli_platform::path::canonical(source)
            .with_context(|| format!("could not open the context {source}"))?;
        if !path.is_dir() {
            bail!("the context {source} is not a directory: use --file to specify a Dockerfile");
        }
        let mut lists = vec![path.join(".dockerignore")];
        let dockerfile = if let Some(text) = inline {
            text.into()
        } else if file == Some("-") {
            read(io::stdin()).context("could not read standard input")?
        } else {
            let names = match file {
                Some(file) => vec![file.into()],
                None => vec![path.join("Dockerfile"), path.join("dockerfile")],
            };
            let (name, text) =
                first_of(&names)?.ok_or_else(|| anyhow!("could not find {}", names[0].display()))?;
            lists.insert(0, format!("{}.dockerignore", name.display()).into());
            text
        };
        let mut own_list = None;
        let ignored = match first_of(&lists)? {
            Some((name, text)) => {
                own_list = (name != path.join(".dockerignore")).then(|| name.to_owned());
                Patterns::parse(&text).map_err(|e| anyhow!("read {}: {e}", name.display()))?
            }
            None => Patterns::default(),
        };
        Ok(Context::Local {
            folder: Some(Arc::new(Folder {
                path,
                ignored,
                own_list,
                withheld,
            })),
            dockerfile,
        })
    }

    pub fn folder(&self) -> Option<&Arc<Folder>> {
        match self {
            Context::Local { folder, .. } => folder.as_ref(),
            _ => None,
        }
    }

    /// For a build whose folder the daemon has already.
    pub fn only_dockerfile(&self) -> Option<Context> {
        let Context::Local { dockerfile, .. } = self else {
            return None;
        };
        let (folder, dockerfile) = (None, dockerfile.clone());
        Some(Context::Local { folder, dockerfile })
    }

    /// Empty unless the daemon fetches the context.
    pub fn url(&self) -> &str {
        match self {
            Context::Remote { url, .. } => url,
            _ => "",
        }
    }

    pub fn dockerfile_name(&self) -> &str {
        match self {
            Context::Remote { dockerfile, .. } | Context::Piped { dockerfile, .. } => dockerfile,
            Context::Local { .. } => COPY,
        }
    }

    /// Empty if only the daemon sees it.
    pub fn dockerfile_text(&self) -> String {
        match self {
            Context::Local { dockerfile, .. } => String::from_utf8_lossy(dockerfile).into_owned(),
            _ => String::new(),
        }
    }

    pub fn into_body(self, gzip: bool) -> (Body, Option<Upload>) {
        match self {
            Context::Remote { .. } => (Body::Empty, None),
            Context::Piped { start, .. } => {
                let whole = AsyncReadExt::chain(io::Cursor::new(start), tokio::io::stdin());
                (Body::Tar(Box::new(whole)), None)
            }
            Context::Local { folder, dockerfile } => {
                let (body, upload) = Upload::start_with(gzip, move |archive| {
                    archive.add_text(COPY, &dockerfile)?;
                    // The copy's own list hides both from `COPY . .`.
                    archive.add_text(&format!("{COPY}.dockerignore"), format!("{COPY}*").as_bytes())?;
                    folder.map_or(Ok(()), |folder| folder.pack(archive))
                });
                (body, Some(upload))
            }
        }
    }
}

impl Folder {
    pub fn pack(&self, archive: &mut Archive) -> Result<()> {
        self.visit(&[], |path, name, found| archive.add(path, name, found))
    }

    /// Whether the file with this canonical path is in the folder, and not ignored.
    pub fn has(&self, file: &Path) -> bool {
        let name = file.strip_prefix(&self.path);
        name.is_ok_and(|name| !self.ignored.exclude(&with_slashes(name).to_string_lossy()))
    }

    /// Visits the entries that are not ignored: all, or those above and below one of `prefixes`.
    pub fn visit(
        &self,
        prefixes: &[PathBuf],
        mut add: impl FnMut(&Path, &Path, &fs::Metadata) -> Result<()>,
    ) -> Result<()> {
        // Ignored directories above the current path. They are sent only if something in them is.
        let mut held_back: Vec<(PathBuf, fs::Metadata)> = Vec::new();
        walk(&self.path, |path, name, found| {
            let text = name.to_string_lossy();
            if text.is_empty() {
                return Ok(true);
            }
            // The former has the data that a restore has replaced.
            if name.ends_with(KEPT_DIRECTORY) || self.withheld.contains(path) {
                return Ok(false);
            }
            if !prefixes.is_empty()
                && !prefixes
                    .iter()
                    .any(|prefix| name.starts_with(prefix) || prefix.starts_with(name))
            {
                return Ok(false);
            }
            held_back.retain(|(above, _)| name.starts_with(above));
            if self.ignored.exclude(&text) {
                held_back.push((name.to_owned(), found.clone()));
                return Ok(!self.ignored.exclude_all_below(&text));
            }
            for (above, found) in held_back.drain(..) {
                add(&self.path.join(&above), &above, &found)?;
            }
            add(path, name, found)?;
            Ok(true)
        })
    }
}

/// The first of these files that exists, and its content.
fn first_of(paths: &[PathBuf]) -> Result<Option<(&Path, Vec<u8>)>> {
    for path in paths {
        match File::open(path).and_then(read) {
            Ok(text) => return Ok(Some((path, text))),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(e).with_context(|| format!("read {}", path.display())),
        }
    }
    Ok(None)
}

fn read(from: impl Read) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    from.take(TEXT_BYTES_MAX).read_to_end(&mut text)?;
    Ok(text)
}

/// By the first bytes of gzip, bzip2, xz and zstd, or the mark in a tar's header.
fn is_archive(start: &[u8]) -> bool {
    let marks: [&[u8]; 4] = [b"\x1f\x8b", b"BZh", b"\xfd7zXZ", b"\x28\xb5\x2f\xfd"];
    marks.iter().any(|mark| start.starts_with(mark)) || start.get(257..262) == Some(b"ustar")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_files_secrets_and_kept_versions_are_not_sent() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().to_owned();
        fs::create_dir_all(path.join("data/.shoal-kept/db")).unwrap();
        for name in ["app", "key", "data/token"] {
            fs::write(path.join(name), "").unwrap();
        }
        let folder = Folder {
            path: path.clone(),
            ignored: Patterns::parse(b"key").unwrap(),
            own_list: None,
            withheld: Arc::new([path.join("data/token")].into()),
        };
        let mut sent = Vec::new();
        let visited = folder.visit(&[], |_, name, _| {
            sent.push(name.display().to_string());
            Ok(())
        });
        visited.unwrap();
        assert_eq!(sent, ["app", "data"]);
        assert!(folder.has(&path.join("app")));
        assert!(!folder.has(&path.join("key")) && !folder.has(&path.with_file_name("app")));
    }
}
