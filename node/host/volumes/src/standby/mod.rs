//! This node's standby copies of other nodes' volumes. A set holds the volumes of one replica or group, at one point in time.
//!
//! ```text
//! volumes/.standby-SET/.state.json    the last point; replacing it commits a round
//!                      .round-N/I     the round's passes that are not applied yet; I.pins has their renamed files
//!                      .activating/   copies on their way to becoming volumes
//!                      NAME/          a volume's files: whole if the point names it, else partial and written in place
//! ```
//!
//! Every operation on a set first finishes what was committed. Everything blocks. `node/cluster/standby` decides.

mod promotion;
mod restores;
mod round;
mod seed;
mod set;

pub use restores::RestoreReports;
pub use round::Round;
pub(crate) use set::Turns;

use crate::error::{Result, io};
use crate::table::VolumeTable;
use set::{PREFIX, Set, State, Turn};
use std::collections::BTreeMap;
use std::io::Write;

#[derive(Clone)]
pub struct Standbys(VolumeTable);

/// A volume to be copied, under its name on this node.
#[derive(Debug, Clone, Default)]
pub struct CopySpec {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    /// The original's size without holes; 0 if unknown.
    pub bytes: u64,
}

/// The last committed round of a set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StandbyPoint {
    /// As given to [`Round::commit`].
    pub metadata: String,
    /// By volume: the version of the mirror that the next pass must come from.
    pub versions: BTreeMap<String, u64>,
    /// The copies have become volumes, or are about to.
    pub is_activated: bool,
}

impl VolumeTable {
    pub fn standbys(&self) -> Standbys {
        Standbys(self.clone())
    }
}

impl Standbys {
    pub fn list(&self) -> Result<Vec<String>> {
        let names = set::names_in(self.0.driver().root()).map_err(io("list", "the standby copies"))?;
        Ok(names
            .iter()
            .filter_map(|name| Some(name.strip_prefix(PREFIX)?.to_owned()))
            .collect())
    }

    /// `None` unless all copies are whole. Does not wait for other operations.
    pub fn point(&self, set: &str) -> Result<Option<StandbyPoint>> {
        let state = State::read(&set::directory(&self.0, set)?)?;
        Ok(state.point.map(|point| StandbyPoint {
            versions: point
                .volumes
                .into_iter()
                .map(|(name, copy)| (name, copy.version))
                .collect(),
            metadata: point.metadata,
            is_activated: point.is_activated,
        }))
    }

    /// Applies the committed round, which frees its journal.
    pub fn recover(&self, set: &str) -> Result<()> {
        Set::open(&self.0, set).map(drop)
    }

    /// Describes a copy for `Mirror::from_manifest`, and creates it if it is missing.
    pub fn manifest(&self, set: &str, volume: &CopySpec, out: impl Write) -> Result<()> {
        self.begin(set, vec![volume.clone()])?.manifest(&volume.name, out)
    }

    /// `volumes` is the whole set: the commit deletes the copies of others.
    pub fn begin(&self, set: &str, volumes: Vec<CopySpec>) -> Result<Round> {
        Round::begin(Set::open_for_copying(&self.0, set)?, volumes)
    }

    /// Deletes a set's copies, even damaged ones. Volumes that were activated stay.
    pub fn discard(&self, set: &str) -> Result<()> {
        Turn::take(&self.0, set)?.delete_set()
    }
}
