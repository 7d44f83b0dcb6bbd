//! The steps of a point up to the thaw. Everything blocks.

use crate::error::{Error, Result};
use crate::outbox::Outbox;
use crate::pacing::{Key, Overruns, rehearses_again};
use crate::point::{Method, Point, Request};
use crate::scratch::Scratch;
use crate::source::Source;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use shoal_api_backend::Class;
use shoal_api_types::labels::freeze_limit;
use shoal_node_engine::{Containers, FreezeBroken};
use shoal_node_volumes::VolumeTable;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Handle;

/// After a writer has started or ended during the freeze.
const RETRIES: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(500);

pub struct Host {
    pub containers: Containers,
    pub table: VolumeTable,
    pub overruns: Mutex<Overruns>,
}

impl Host {
    fn has_writers(&self, volumes: &[String]) -> Result<bool> {
        match Handle::current().block_on(self.containers.check_freeze(volumes)) {
            Err(error) if is_transient(error.class) => Ok(true),
            writers => Ok(writers? > 0),
        }
    }
}

/// A writer is starting or stopping.
fn is_transient(class: Class) -> bool {
    matches!(class, Class::Unavailable | Class::Conflict)
}

/// The opened data of a point that is yet to be taken.
pub struct Capture {
    pub(crate) sources: Vec<Source>,
    pub(crate) scratch: Arc<Scratch>,
    host: Arc<Host>,
    key: Key,
}

impl Capture {
    /// Makes the checks that need no data.
    pub(crate) fn open(host: Arc<Host>, mut request: Request) -> Result<Self> {
        request.volumes.sort();
        request.volumes.dedup();
        let scratch = Arc::new(Scratch::new(&host.table)?);
        let mut sources = Vec::new();
        for name in &request.volumes {
            let mut source = Source::open(&host.table, name)?;
            if let Some(previous) = request.previous.get(name)
                && !source.identity.continues(previous)
            {
                return Err(Error::Recreated(name.clone()));
            }
            source.choose_method(&scratch, sources.len())?;
            sources.push(source);
        }
        host.has_writers(&request.volumes)?;
        Ok(Self {
            sources,
            scratch,
            host,
            key: (request.volumes, request.max_freeze),
        })
    }

    pub(crate) fn run(&mut self, outbox: &mut Outbox) -> Result<Point> {
        let mut retries = 0..RETRIES;
        loop {
            let rehearsal = self.rehearse(outbox);
            let stand_ins = self.count_stand_ins();
            let result = rehearsal.and_then(|rehearsal| self.freeze(outbox, rehearsal));
            for source in &self.sources {
                source.check_not_replaced(&self.host.table)?;
            }
            match result {
                Err(Error::Disturbed(_)) if retries.next().is_some() => std::thread::sleep(RETRY_DELAY),
                // A quiet file changed just before the freeze, and was copied whole. Now it is only compared.
                Err(Error::TooSlow { .. })
                    if self.count_stand_ins() < stand_ins && retries.next().is_some() => {}
                result => return result,
            }
        }
    }

    fn count_stand_ins(&self) -> usize {
        let mirrors = self.sources.iter().filter_map(|source| source.mirror.as_ref());
        mirrors.map(|mirror| mirror.stand_ins().count()).sum()
    }

    /// Returns the duration of the last rehearsal.
    fn rehearse(&mut self, outbox: &mut Outbox) -> Result<Duration> {
        let mut times = Vec::new();
        while rehearses_again(&times, self.key.1) {
            let start = Instant::now();
            for source in &mut self.sources {
                source.rehearse(outbox)?;
                outbox.check_wanted()?;
            }
            times.push(start.elapsed());
        }
        Ok(times.pop().unwrap_or_default())
    }

    fn freeze(&mut self, outbox: &mut Outbox, rehearsal: Duration) -> Result<Point> {
        let (volumes, start) = (&self.key.0, Instant::now());
        let bound = self.host.overruns.lock().bound(&self.key);
        let expected = self.host.overruns.lock().expected(&self.key, rehearsal, start);
        if let Some(needed) = expected
            && self.host.has_writers(volumes)?
        {
            return Err(self.too_slow(needed));
        }
        let (at, boot_time) = (SystemTime::now(), clock_gettime(ClockId::Boottime));
        let frozen = Handle::current().block_on(self.host.containers.freeze(volumes, bound));
        // Not `start`: the engine first waits for containers that are starting.
        let since = frozen
            .as_ref()
            .ok()
            .and_then(|frozen| frozen.deadline().checked_sub(bound))
            .unwrap_or(start);
        let thawed = match frozen {
            // The shims thaw at the bound. The capture continues then, to measure the time that it needs.
            Ok(frozen) => {
                self.sources
                    .iter_mut()
                    .try_for_each(|source| source.capture(outbox))?;
                frozen.thaw()
            }
            Err(error) if is_transient(error.class) => return Err(Error::Disturbed(error.message)),
            // A process in uninterruptible I/O cannot be frozen, and the others were frozen meanwhile.
            Err(error) if start.elapsed() >= bound => {
                self.record_overrun(rehearsal, start);
                let attempt =
                    format!("the freeze took too long, the limit is {bound:?} (shoal.volumes.max-freeze)");
                return Err(error.context(attempt).into());
            }
            Err(error) => return Err(error.into()),
        };
        let frozen = thawed.map_err(|broken| match broken {
            FreezeBroken::Disturbed(why) => Error::Disturbed(why),
            FreezeBroken::Expired => self.too_slow(self.record_overrun(rehearsal, since)),
        })?;
        self.host.overruns.lock().forget(&self.key);
        let method = self.method();
        tracing::debug!(?volumes, %method, frozen_ms = frozen.as_millis(), ?rehearsal, "captured a point");
        let identities = self
            .sources
            .iter()
            .map(|source| (source.name.clone(), source.identity.clone()));
        let files = self.sources.iter().filter(|source| source.file_name.is_some());
        Ok(Point {
            files: files.map(|source| source.name.clone()).collect(),
            at,
            boot_time: Duration::try_from(boot_time).unwrap_or_default(),
            frozen,
            method,
            identities: identities.collect(),
        })
    }

    /// Returns the time that was needed.
    fn record_overrun(&self, rehearsal: Duration, since: Instant) -> Duration {
        let (mut overruns, now) = (self.host.overruns.lock(), Instant::now());
        overruns.record(self.key.clone(), rehearsal, now - since, now);
        now - since
    }

    fn method(&self) -> Method {
        match self.sources.iter().all(|source| source.clones.is_some()) {
            true => Method::Reflink,
            false => Method::Compare,
        }
    }

    fn too_slow(&self, needed: Duration) -> Error {
        Error::TooSlow {
            volumes: self.key.0.join(", "),
            needed,
            bound: freeze_limit(self.key.1),
            method: self.method(),
        }
    }
}
