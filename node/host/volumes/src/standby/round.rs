//! Receives the passes that lead from one point to the next. Whole copies do not change before the commit.

use super::CopySpec;
use super::set::{self, Point, Set, WholeCopy};
use crate::data::{archive_error, open};
use crate::error::{Error, Result, io};
use crate::space::check_quota;
use crate::table::error;
use shoal_node_drivers_archive::{self as archive, Versions};
use shoal_node_drivers_volumes::Volumes as Driver;
use shoal_node_os::file::{self, Draft};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

/// For each volume in one round.
const PASSES_MAX: usize = 64;

/// Other operations on the set wait for it. Dropping it keeps the last point, and what partial copies have received.
pub struct Round {
    set: Set,
    copies: BTreeMap<String, Incoming>,
    journal: PathBuf,
    /// The volume of each pass in the journal.
    passes: Vec<String>,
    has_failed: bool,
    may_be_committed: bool,
}

struct Incoming {
    spec: CopySpec,
    path: PathBuf,
    is_whole: bool,
    /// After the passes so far. `None` if only a manifest can tell what the copy has.
    version: Option<u64>,
    passes: usize,
    growth_bytes: u64,
}

impl Round {
    pub(super) fn begin(mut set: Set, volumes: Vec<CopySpec>) -> Result<Round> {
        let (mut copies, mut missing_bytes) = (BTreeMap::new(), 0u64);
        for spec in volumes {
            Driver::check_name(&spec.name).map_err(error)?;
            let path = set.directory.join(&spec.name);
            let whole = set
                .state
                .point
                .as_ref()
                .and_then(|point| point.volumes.get(&spec.name));
            let mut version = whole.map(|copy| copy.version);
            if whole.is_none() {
                if !set::exists(&path)? {
                    let driver = set.table().driver();
                    driver
                        .create_outside(&spec.name, spec.options.clone(), &path)
                        .map_err(error)?;
                    set.turn.partial.remove(&spec.name);
                }
                let present = archive::data_bytes(open(&path)?.as_fd());
                missing_bytes = missing_bytes.saturating_add(spec.bytes.saturating_sub(present));
                version = set
                    .turn
                    .partial
                    .get(&spec.name)
                    .copied()
                    .or((present == 0).then_some(0));
            }
            let copy = Incoming {
                is_whole: whole.is_some(),
                passes: 0,
                growth_bytes: 0,
                spec,
                path,
                version,
            };
            copies.insert(copy.spec.name.clone(), copy);
        }
        set.table().check_spare(missing_bytes)?;
        let journal = set.journal(set.state.round + 1);
        set::create(&journal)?;
        Ok(Round {
            set,
            copies,
            journal,
            passes: Vec::new(),
            has_failed: false,
            may_be_committed: false,
        })
    }

    /// Describes a copy for `Mirror::from_manifest`, before its first pass. An empty copy is first filled from the volume's
    /// former data on this node.
    pub fn manifest(&mut self, name: &str, out: impl Write) -> Result<()> {
        let copy = self.copies.get_mut(name).filter(|copy| copy.passes == 0);
        let copy = copy.ok_or_else(|| unexpected("manifest", name))?;
        let (top, table) = (open(&copy.path)?, self.set.table());
        if copy.version == Some(0)
            && let Some(former) = table.former_data(name)
            // After a mass deletion, most of it would only fill the disk.
            && (copy.spec.bytes == 0 || open(&former).is_ok_and(|old| archive::data_bytes(old.as_fd()) / 4 <= copy.spec.bytes))
        {
            table.seed(&former, &top, &CancellationToken::new());
        }
        let version = copy
            .version
            .filter(|_| copy.is_whole)
            .unwrap_or_else(rand::random);
        copy.version = Some(version);
        archive::manifest(top.as_fd(), copy.spec.bytes, version, out).map_err(archive_error)
    }

    /// Reads one pass to its end. After an error the round cannot be committed.
    pub fn receive(&mut self, name: &str, pass: impl Read + Send) -> Result<()> {
        let received = self.store(name, pass);
        self.has_failed |= received.is_err();
        received.map_err(|e| e.context(format!("update the standby copy of volume {name}")))
    }

    /// Makes the round the set's point, atomically and durably. The next operation on the set applies it.
    pub fn commit(mut self, metadata: String) -> Result<()> {
        if self.has_failed || self.copies.is_empty() {
            return Err(Error::invalid(
                "cannot commit a round that has failed or has no volumes",
            ));
        }
        let growth = self.copies.values().map(|copy| copy.growth_bytes);
        self.set
            .table()
            .check_spare(growth.fold(0, u64::saturating_add))?;
        let mut volumes = BTreeMap::new();
        for (name, copy) in &self.copies {
            let version = copy.version.filter(|_| copy.passes > 0);
            let whole = WholeCopy {
                version: version
                    .ok_or_else(|| Error::invalid(format!("cannot commit a round without volume {name}")))?,
                labels: copy.spec.labels.clone(),
                options: copy.spec.options.clone(),
            };
            check_quota(&copy.path, copy.growth_bytes)?;
            volumes.insert(name.clone(), whole);
        }
        match self.copies.values().all(|copy| copy.is_whole) {
            true => set::sync(&self.journal)?,
            // A seed or an interrupted pass has written files that this round did not touch.
            false => file::sync_file_system(&self.journal).map_err(io("sync", self.journal.display()))?,
        }
        let point = Point {
            metadata,
            volumes,
            passes: std::mem::take(&mut self.passes),
            is_activated: false,
        };
        self.may_be_committed = true;
        self.set.save(self.set.state.round + 1, Some(point))
    }

    fn store(&mut self, name: &str, pass: impl Read + Send) -> Result<()> {
        let copy = self.copies.get_mut(name).filter(|copy| copy.passes < PASSES_MAX);
        let copy = copy.ok_or_else(|| unexpected("pass", name))?;
        let outdated = || Error::unavailable("the changes refer to another state of the copy");
        let expected = copy.version.take().ok_or_else(outdated)?;
        copy.passes += 1;
        let pass = self.set.table().within_spare(pass);
        let Versions { base, new } = if copy.is_whole {
            let path = self.journal.join(self.passes.len().to_string());
            let mut draft = Draft::new(&path, 0o600).map_err(io("create", path.display()))?;
            let verified = archive::verify(Tee(pass, &mut draft)).map_err(archive_error)?;
            draft
                .sync()
                .and_then(|()| draft.commit_unsynced())
                .map_err(io("write", path.display()))?;
            self.passes.push(name.to_owned());
            copy.growth_bytes = copy.growth_bytes.saturating_add(verified.growth_bytes);
            verified.versions
        } else {
            archive::advance(open(&copy.path)?.as_fd(), pass).map_err(archive_error)?
        };
        copy.version = (base == expected).then_some(new);
        copy.version.map(drop).ok_or_else(outdated)
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        let partial = &mut self.set.turn.partial;
        if self.may_be_committed {
            return partial.clear();
        }
        for (name, copy) in &self.copies {
            match copy.version.filter(|_| !copy.is_whole) {
                Some(version) => partial.insert(name.clone(), version),
                None => partial.remove(name),
            };
        }
        // The next operation tries again, and reports the error.
        let _ = set::remove(&self.journal);
    }
}

fn unexpected(what: &str, name: &str) -> Error {
    Error::invalid(format!("the round expects no {what} of volume {name}"))
}

/// Writes what is read.
struct Tee<R, W>(R, W);

impl<R: Read, W: Write> Read for Tee<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.write_all(&buffer[..count]).map(|()| count)
    }
}
