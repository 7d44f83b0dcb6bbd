//! Sends contexts: the listing of a directory, then the files that the daemon requests from it.

use super::call::{CHUNK_BYTES, Call};
use crate::commands::build::context::{Folder, Withheld};
use anyhow::{Context, Result, bail};
use shoal_api_buildkit::files::{Packet, Stat, packet::Type};
use shoal_api_buildkit::mode::{self, Kind};
use shoal_cli_platform::file::attributes;
use shoal_cli_platform::path::{from_bytes, with_slashes};
use shoal_node_core_build::Patterns;
use std::io::Read;
use std::path::{Path, PathBuf};

#[derive(Clone)]
pub enum Directory {
    Disk(PathBuf, Withheld),
    /// Sorted by name.
    Memory(Vec<(&'static str, Vec<u8>)>),
}

impl Directory {
    pub(super) fn list(&self, wanted: &[String], ignored: Patterns) -> Result<Vec<Stat>> {
        let folder = match self {
            Directory::Disk(path, withheld) => Folder {
                path: path.clone(),
                ignored,
                own_list: None,
                withheld: withheld.clone(),
            },
            Directory::Memory(files) => {
                let stat = |(name, text): &(&'static str, Vec<u8>)| Stat {
                    path: (*name).into(),
                    mode: 0o644,
                    size: text.len() as i64,
                    ..Stat::default()
                };
                return Ok(files.iter().map(stat).collect());
            }
        };
        // The daemon accepts more than it wants. So a path counts up to its first wildcard, and a link selects everything.
        let prefix = |path: &String| {
            path.split('/')
                .filter(|part| !matches!(*part, "" | "."))
                .take_while(|part| !part.contains(['*', '?', '[', '\\']))
                .collect()
        };
        let entries = list_below(&folder, &wanted.iter().map(prefix).collect::<Vec<PathBuf>>())?;
        match wanted.is_empty() || entries.iter().all(|entry| entry.link.is_empty()) {
            true => Ok(entries),
            false => list_below(&folder, &[]),
        }
    }

    pub(super) fn send(&self, entries: &[Stat], call: &mut Call<Packet, Packet>) -> Result<()> {
        for stat in entries.iter().cloned().map(Some).chain([None]) {
            call.send(Packet {
                stat,
                ..Packet::default()
            })?;
        }
        while let Some(request) = call.receive()? {
            let entry = entries
                .get(request.id as usize)
                .filter(|entry| mode::kind(entry.mode) == Some(Kind::File));
            let name = match (request.r#type(), entry) {
                (Type::Req, Some(entry)) => from_bytes(&entry.path),
                (Type::Fin, _) => return call.send(request),
                _ => bail!("the daemon sent an unexpected packet"),
            };
            self.send_file(request.id, &name, call)
                .with_context(|| format!("could not send {}", name.display()))?;
        }
        Ok(())
    }

    fn send_file(&self, id: u32, name: &Path, call: &Call<Packet, Packet>) -> Result<()> {
        let mut file: Box<dyn Read> = match self {
            Directory::Disk(top, _) => Box::new(std::fs::File::open(top.join(name))?),
            Directory::Memory(files) => Box::new(&files[id as usize].1[..]),
        };
        loop {
            let mut data = Vec::new();
            let count = file.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut data)?;
            // An empty packet ends the file.
            call.send(Packet {
                r#type: Type::Data.into(),
                id,
                data: data.into(),
                stat: None,
            })?;
            if count == 0 {
                return Ok(());
            }
        }
    }
}

fn list_below(folder: &Folder, prefixes: &[PathBuf]) -> Result<Vec<Stat>> {
    let mut entries = Vec::new();
    let bytes = |path: &Path| path.as_os_str().as_encoded_bytes().to_vec().into();
    folder.visit(prefixes, |path, name, found| {
        let link = if found.is_symlink() {
            with_slashes(path.read_link()?)
        } else {
            PathBuf::new()
        };
        let attributes = attributes(found);
        let (seconds, nanoseconds) = attributes.modified;
        entries.extend((!attributes.is_socket).then(|| Stat {
            path: bytes(name),
            mode: mode::of(attributes.mode),
            size: if found.is_dir() { 0 } else { found.len() as i64 },
            modified: seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds),
            link: bytes(&link),
            device_major: attributes.device.0.into(),
            device_minor: attributes.device.1.into(),
            ..Stat::default()
        }));
        Ok(())
    })?;
    Ok(entries)
}
