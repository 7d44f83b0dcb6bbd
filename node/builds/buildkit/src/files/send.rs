//! Writes the files of a result into a directory of the client: the same conversation as for a context, with us as the side
//! that has the files.

use super::mode;
use crate::status::from_client;
use bytes::Bytes;
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, ResolveFlags, openat, readlinkat, statat};
use shoal_api_buildkit::files::{Packet, Stat, packet::Type};
use shoal_node_builder::{Directory, Error, Result};
use shoal_node_os::beneath::DEPTH_MAX;
use shoal_node_os::root::open_with;
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::{Response, Status, Streaming};

const PIECE: usize = 32 << 10;
const DIRECTORY: OFlags = OFlags::DIRECTORY.union(OFlags::CLOEXEC).union(OFlags::NOFOLLOW);

/// The path of each listed entry; none for what has no bytes.
type FileSources = Vec<Option<Vec<u8>>>;

/// `call` answers the client's packets; ours go to `out`. The client answers nothing before it has heard of a file, so the
/// listing goes out beside the call.
pub(crate) async fn send(
    directory: Directory,
    call: impl Future<Output = Result<Response<Streaming<Packet>>, Status>>,
    out: mpsc::Sender<Packet>,
) -> Result<()> {
    let directory = Arc::new(directory);
    let (listed, lister) = (directory.clone(), out.clone());
    let listing = shoal_node_spawn::spawn_blocking(move || list(&listed, &lister));
    let mut packets = call.await.map_err(|status| from_client(&status))?.into_inner();
    let sources = listing.await.map_err(|error| Error::system(error.to_string()))?;
    let sources: Arc<FileSources> = Arc::new(sources.map_err(failed)?);
    loop {
        let packet = packets.message().await.map_err(|status| from_client(&status))?;
        let Some(packet) = packet else {
            return Err(Error::system("the client ended the transfer too early"));
        };
        match packet.r#type() {
            Type::Req => {
                let (directory, sources, out) = (directory.clone(), sources.clone(), out.clone());
                let sending =
                    shoal_node_spawn::spawn_blocking(move || file(&directory, &sources, packet.id, &out));
                sending
                    .await
                    .map_err(|error| Error::system(error.to_string()))?
                    .map_err(failed)?;
            }
            Type::Fin => {
                let end = Packet {
                    r#type: Type::Fin.into(),
                    ..Packet::default()
                };
                let _ = out.send(end).await;
                return Ok(());
            }
            Type::Err => return Err(Error::system(String::from_utf8_lossy(&packet.data))),
            Type::Stat | Type::Data => return Err(Error::invalid("the client sent an unexpected packet")),
        }
    }
}

fn failed(error: io::Error) -> Error {
    Error::system(format!("could not send files to the client: {error}"))
}

/// Lists everything, in the order that the other side insists on.
fn list(directory: &Directory, out: &mpsc::Sender<Packet>) -> io::Result<FileSources> {
    let mut sources = FileSources::new();
    let root = openat(&directory.root, ".", DIRECTORY, Mode::empty())?;
    walk(root, &mut |path, stat| {
        let bytes =
            stat.mode & (1 << 31 | 1 << 27 | 1 << 26 | 1 << 25 | 1 << 24) == 0 && stat.link.is_empty();
        sources.push(bytes.then(|| path.to_vec()));
        let path = path.to_vec().into();
        say(out, Type::Stat, 0, Some(Stat { path, ..stat }), Bytes::new())
    })?;
    say(out, Type::Stat, 0, None, Bytes::new())?;
    Ok(sources)
}

/// What the kernel says of a file, but for its name and where it leads.
pub(crate) fn described(stat: &rustix::fs::Stat) -> Stat {
    let file = FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile;
    let seconds = stat.st_mtime.saturating_mul(1_000_000_000);
    Stat {
        mode: mode::of(stat.st_mode),
        uid: stat.st_uid,
        gid: stat.st_gid,
        size: if file { stat.st_size } else { 0 },
        modified: seconds.saturating_add(stat.st_mtime_nsec as i64),
        device_major: i64::from(rustix::fs::major(stat.st_rdev)),
        device_minor: i64::from(rustix::fs::minor(stat.st_rdev)),
        ..Stat::default()
    }
}

/// Visits everything below `root` in the order of names, a directory before its contents.
fn walk(root: OwnedFd, tell: &mut dyn FnMut(&[u8], Stat) -> io::Result<()>) -> io::Result<()> {
    let mut levels = vec![(sorted_names(&root)?, root, Vec::new())];
    // The first path of each file with several names: the others are listed as hard links to it.
    let mut first_paths = HashMap::new();
    while let Some((names, directory, above)) = levels.last_mut() {
        let Some(name) = names.next() else {
            levels.pop();
            continue;
        };
        let stat = statat(&*directory, &name[..], AtFlags::SYMLINK_NOFOLLOW)?;
        let kind = FileType::from_raw_mode(stat.st_mode);
        let path = match above.is_empty() {
            true => name.clone(),
            false => [&above[..], b"/", &name].concat(),
        };
        let link = match kind {
            FileType::Symlink => readlinkat(&*directory, &name[..], Vec::new())?.into_bytes(),
            FileType::RegularFile if stat.st_nlink > 1 => {
                let first = first_paths
                    .entry((stat.st_dev, stat.st_ino))
                    .or_insert_with(|| path.clone());
                if *first == path { Vec::new() } else { first.clone() }
            }
            _ => Vec::new(),
        };
        let entry = Stat {
            link: link.into(),
            ..described(&stat)
        };
        tell(&path, entry)?;
        if kind == FileType::Directory {
            let below = openat(&*directory, &name[..], DIRECTORY, Mode::empty())?;
            if levels.len() > DEPTH_MAX {
                return Err(io::Error::other(format!(
                    "directories are nested more than {DEPTH_MAX} deep"
                )));
            }
            levels.push((sorted_names(&below)?, below, path));
        }
    }
    Ok(())
}

fn sorted_names(directory: &OwnedFd) -> io::Result<std::vec::IntoIter<Vec<u8>>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        let name = entry?.file_name().to_bytes().to_vec();
        if name != b"." && name != b".." {
            names.push(name);
        }
    }
    names.sort();
    Ok(names.into_iter())
}

/// Sends one file whole.
fn file(directory: &Directory, sources: &FileSources, id: u32, out: &mpsc::Sender<Packet>) -> io::Result<()> {
    let Some(Some(path)) = sources.get(id as usize) else {
        return Err(io::Error::other(
            "the client requested a file that was not listed",
        ));
    };
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let inside = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let mut file: File = open_with(&directory.root, &path[..], flags, inside)?.into();
    loop {
        let mut piece = vec![0; PIECE];
        let count = file.read(&mut piece)?;
        piece.truncate(count);
        say(out, Type::Data, id, None, piece.into())?;
        if count == 0 {
            return Ok(());
        }
    }
}

fn say(out: &mpsc::Sender<Packet>, kind: Type, id: u32, stat: Option<Stat>, data: Bytes) -> io::Result<()> {
    let packet = Packet {
        r#type: kind.into(),
        stat,
        id,
        data,
    };
    out.blocking_send(packet)
        .map_err(|_| io::ErrorKind::BrokenPipe.into())
}
