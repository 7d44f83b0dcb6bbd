//! `shoal data restore` of the database, and the guarantees that replaced records are kept and that protection lasts.

use super::Failure;
use super::ledger::{Rewind, parse_records};
use super::observe::{items, poll};
use super::operator::{Operator, Outcome};
use super::project::{Role, Tool};
use super::steps::{DataStep, Victim};
use std::fs;
use std::path::PathBuf;

const DB: usize = Role::Db as usize;

impl Operator<'_> {
    /// Each step begins with a running database and a new snapshot, so nothing excuses a restore that fails.
    pub fn change_data(&mut self, step: DataStep) -> Outcome {
        self.bring_up()?;
        self.activate()?;
        self.settle(true)?;
        let db = self.project.service(Role::Db);
        if self.has_diverged || !self.is_db_running()? {
            return Ok(false);
        }
        let is_saved = self.run_backup(&db)?;
        self.require(is_saved, "a healthy database is not backed up")?;
        let (_, point) = self.snapshot.clone().unwrap();
        match step {
            DataStep::RestoreAndReturn => self.restore_and_return(point)?,
            DataStep::KilledRestore(victim, lines) => self.kill_restore(point, victim, lines)?,
            DataStep::DamagedRepository => self.restore_damaged()?,
            DataStep::Disk(fault) => return self.break_disk(fault, point),
        }
        Ok(true)
    }

    pub fn require(&self, holds: bool, kind: &'static str) -> Result<(), Failure> {
        let detail = self.output.clone();
        holds.then_some(()).ok_or(Failure { kind, detail })
    }

    pub fn try_restore(&mut self, options: &str) -> Outcome {
        let db = self.project.service(Role::Db);
        self.run(Tool::Shoal, &format!("data restore {db} -y {options}"))
    }

    /// The command must succeed, and the database must continue from `point`.
    pub fn restore_version(&mut self, options: &str, point: Rewind) -> Result<(), Failure> {
        self.logs[DB].restoring = Some(point);
        let is_done = self.try_restore(options)?;
        self.require(is_done, "a good version is not restored")?;
        self.await_restored()
    }

    fn await_restored(&mut self) -> Result<(), Failure> {
        self.settle(true)?;
        let (_, most) = self.logs[DB].restoring.take().unwrap();
        let acked = &self.logs[DB].acked;
        let found = acked
            .iter()
            .take_while(|task| Some(*task) != acked.last())
            .count();
        let is_restored = acked.last() != most.last() && found <= most.len() + 1;
        self.require(
            is_restored && self.is_db_running()?,
            "a restore succeeds without effect",
        )
    }

    fn restore_and_return(&mut self, point: Rewind) -> Result<(), Failure> {
        self.restore_version("", point)?;
        let db = self.project.service(Role::Db);
        let restored = self.output.clone();
        self.run(Tool::Shoal, &format!("data ls -q {db}"))?;
        let is_way_back = |id: &&str| id.starts_with("kept-") && restored.contains(*id);
        let options = self
            .output
            .lines()
            // The restore prints the id without a node.
            .filter_map(|id| id.split('@').next())
            .find(is_way_back)
            .map(|id| format!("--version {id}"));
        self.require(options.is_some(), "the replaced data is not listed")?;
        let records = self.logs[DB].superseded.last().unwrap().records.clone();
        self.restore_version(&options.unwrap(), (records.len(), records))
    }

    /// The daemon may still be at work when the command ends. Once it is not, the same command must succeed.
    fn kill_restore(&mut self, point: Rewind, victim: Victim, lines: usize) -> Result<(), Failure> {
        self.logs[DB].restoring = Some(point);
        self.kill_after = Some((victim, lines));
        if !self.try_restore("")? {
            poll("an interrupted restore cannot be continued", |_| {
                match self.try_restore("") {
                    Ok(false) => Err(self.output.clone()),
                    outcome => Ok(outcome),
                }
            })??;
        }
        self.await_restored()
    }

    fn restore_damaged(&mut self) -> Result<(), Failure> {
        let repositories = entries(self.directory.join("store/services"));
        let packs = repositories
            .flat_map(|path| entries(path.join("data")))
            .flat_map(entries);
        let packs: Vec<_> = packs.map(|path| (fs::read(&path).unwrap(), path)).collect();
        for (bytes, path) in &packs {
            fs::write(path, vec![0; bytes.len()]).unwrap();
        }
        let writer = self.logs[DB].acked.last().cloned();
        let is_done = self.try_restore("--discard-live")?;
        self.require(!is_done, "a damaged snapshot is restored")?;
        for (bytes, path) in &packs {
            fs::write(path, bytes).unwrap();
        }
        // Backups fail until a check has seen that the damage is gone.
        let check = format!("backup check {}", self.project.service(Role::Db));
        let is_intact = self.run(Tool::Shoal, &check)?;
        self.require(is_intact, "an intact repository fails its check")?;
        self.settle(true)?;
        let is_undisturbed = self.logs[DB].acked.last() == writer.as_ref() && self.is_db_running()?;
        self.require(is_undisturbed, "a damaged snapshot stops the database")
    }

    /// The volumes of all nodes that have these records of the database.
    pub fn copies_of(&self, records: &[String]) -> Vec<PathBuf> {
        let volumes = self
            .cluster
            .hosts
            .iter()
            .flat_map(|host| entries(host.data_root().join("volumes")));
        let has_all = |volume: &PathBuf| {
            fs::read_to_string(volume.join("_data/db"))
                .is_ok_and(|file| parse_records(&file).starts_with(records))
        };
        volumes.filter(has_all).collect()
    }

    /// The database's volume on `node` is about to be destroyed, with any replaced records that are only there.
    pub fn forget_volume(&mut self, node: usize) {
        let volume = [self.db_volume(node)];
        let mut all = std::mem::take(&mut self.logs[DB].superseded);
        all.retain(|old| self.copies_of(&old.records) != volume);
        self.logs[DB].superseded = all;
    }

    pub fn db_volume(&self, node: usize) -> PathBuf {
        self.cluster.hosts[node]
            .data_root()
            .join(format!("volumes/{}_own", self.project.stack))
    }

    pub fn check_kept(&self) -> Result<(), Failure> {
        // A node may be renaming the volume.
        poll("replaced records are not kept", |_| {
            let mut all = self.logs[DB].superseded.iter();
            let lost = all.find(|old| !old.records.is_empty() && self.copies_of(&old.records).is_empty());
            lost.map_or(Ok(()), |old| Err(super::ledger::summary(&old.records)))
        })
    }

    /// Docker's file lacks the labels. Only Shoal's file, or the deletion of the data, ends what they have begun.
    pub fn check_protection(&mut self) -> Result<(), Failure> {
        let services = poll("the managers do not respond", |_| self.get("/services"))?;
        let db = items(&services).find(|service| service["Spec"]["Name"] == self.project.service(Role::Db));
        for (label, is_wanted) in [
            ("shoal.backup", self.project.has_backups),
            ("shoal.volumes.standby", self.project.has_standby),
        ] {
            match db.map(|db| db["Spec"]["Labels"][label].is_string()) {
                _ if !is_wanted || self.has_diverged => drop(self.protection.remove(label)),
                Some(true) => drop(self.protection.insert(label)),
                Some(false) => self.require(!self.protection.contains(label), "protection ends unasked")?,
                None => {}
            }
        }
        Ok(())
    }
}

fn entries(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten();
    all.map(|entry| entry.path())
}
