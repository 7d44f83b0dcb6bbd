//! The steps for the database's scheduled backups and its standby copy.

use super::operator::{Operator, Outcome};
use super::project::{Role, Tool};
use super::steps::{Outage, Place, Protection};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const POINT_TIMEOUT: Duration = Duration::from_secs(15);
const DB: usize = Role::Db as usize;

impl Operator<'_> {
    pub fn protect(&mut self, step: Protection) -> Outcome {
        let db = self.project.service(Role::Db);
        match step {
            Protection::Standby(is_wanted) => {
                self.project.has_standby = is_wanted;
                self.deploy(Tool::Shoal, "--detach")
            }
            Protection::Promote if self.down.is_some() => Ok(false),
            Protection::Promote => {
                Ok(self.await_point(&db) && self.run(Tool::Shoal, &format!("service promote -y {db}"))?)
            }
            Protection::FailOver => self.fail_over(&db),
            Protection::RunBackup => self.run_backup(&db),
            Protection::RestoreBackup(node) => self.restore_backup(&db, node),
        }
    }

    /// Whether the standby has received a point that was captured after this call began.
    pub fn await_point(&self, db: &str) -> bool {
        let (start, mut times) = (Instant::now(), BTreeSet::new());
        while self.project.has_standby && times.len() < 3 && start.elapsed() < POINT_TIMEOUT {
            let explanation = self.get(&format!("/services/{db}/explain")).unwrap_or_default();
            times.extend(
                explanation["Standbys"][0]["Point"]["TakenAt"]
                    .as_str()
                    .map(str::to_owned),
            );
            std::thread::sleep(Duration::from_millis(300));
        }
        times.len() == 3
    }

    fn fail_over(&mut self, db: &str) -> Outcome {
        let least = self.logs[DB].acked.len();
        if !self.await_point(db) || !self.take_down(Place(Role::Db, 0), Outage::Crash)? {
            return Ok(false);
        }
        self.settle(true)?;
        // The promotion may take effect even if the command gives up waiting for the task.
        let most = self.logs[DB].acked.clone();
        self.logs[DB].rewind.get_or_insert((least, most));
        self.run(Tool::Shoal, &format!("service promote -y {db}"))
    }

    pub fn run_backup(&mut self, db: &str) -> Outcome {
        let least = self.logs[DB].acked.len();
        let done = self.run(Tool::Shoal, &format!("backup run {db}"))?;
        if done {
            self.settle(true)?;
            let log = &self.logs[DB];
            self.snapshot = Some((
                db.to_owned(),
                log.rewind.clone().unwrap_or((least, log.acked.clone())),
            ));
        }
        Ok(done)
    }

    fn restore_backup(&mut self, db: &str, node: Place) -> Outcome {
        if self.snapshot.as_ref().is_none_or(|(name, _)| name != db) && !self.run_backup(db)? {
            return Ok(false);
        }
        self.scale(Role::Db, 0)?;
        self.settle(true)?;
        let done = self.run(
            Tool::Shoal,
            &format!("backup restore {db} --force --node {}", self.host_name(node)),
        )?;
        if done {
            self.logs[DB].abandon_writer();
            self.logs[DB].is_forced = true;
            self.logs[DB].rewind = self.snapshot.clone().map(|(_, rewind)| rewind);
        }
        self.scale(Role::Db, 1)?;
        Ok(done)
    }
}
