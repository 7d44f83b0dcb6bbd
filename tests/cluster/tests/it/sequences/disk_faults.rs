//! The steps that break the disk with the database's volume. A problem must name a command, and the newest version must return.

use super::Failure;
use super::ledger::Rewind;
use super::observe::{items, poll};
use super::operator::{Operator, Outcome};
use super::project::{Role, Tool};
use super::steps::{DiskFault, Outage, Place};
use crate::conditions::Mounted;
use serde_json::Value;
use shoal_tests_harness::{Host, run_ok};
use std::fs;
use std::process::Command;

const DB: usize = Role::Db as usize;
const HOME: Place = Place(Role::Db, 0);
const INODES: u64 = 1 << 20;

/// Puts an empty file system over the host's volumes.
pub fn mount_disk(host: &Host) -> Mounted {
    let path = host.data_root().join("volumes");
    let options = format!("size=8g,nr_inodes={INODES}");
    run_ok(
        Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "tmpfs"])
            .arg(&path),
    );
    Mounted(path)
}

/// `inodes` is a shell expression, with the numbers of all and of free inodes in `$1` and `$2`.
fn resize_disk(host: &Host, inodes: &str) -> Result<(), Failure> {
    let script = format!(r#"set -- $(stat -fc '%c %d' "$0"); mount -o remount,nr_inodes=$(({inodes})) "$0""#);
    // It fails if the daemon creates a file in between.
    poll("the disk cannot be resized", |_| {
        let output = shoal_tests_harness::run(
            Command::new("sh")
                .args(["-ec", &script])
                .arg(host.data_root().join("volumes")),
        );
        output.status.success().then_some(()).ok_or(format!("{output:?}"))
    })
}

impl Operator<'_> {
    /// `point` is that of the newest snapshot.
    pub fn break_disk(&mut self, fault: DiskFault, point: Rewind) -> Outcome {
        match fault {
            DiskFault::Unmounted => self.boot_without_disk()?,
            DiskFault::Full => self.restore_on_full_disk(point)?,
            DiskFault::Dead => self.destroy_volume(point.0)?,
            DiskFault::Reverted => return self.revert_volume(),
        }
        Ok(true)
    }

    fn boot_without_disk(&mut self) -> Result<(), Failure> {
        self.take_down(HOME, Outage::Crash)?;
        let empty = mount_disk(&self.cluster.hosts[self.host(HOME)]);
        self.boot_and_await_advice()?;
        self.take_down(HOME, Outage::Crash)?;
        drop(empty);
        self.bring_up()?;
        self.await_visits()
    }

    /// The disk is out of inodes, so the database can still append whole records.
    fn restore_on_full_disk(&mut self, point: Rewind) -> Result<(), Failure> {
        let node = self.host(HOME);
        self.logs[DB].superseded.retain(|old| !old.expires);
        resize_disk(&self.cluster.hosts[node], "$1 - $2")?;
        let is_done = self.try_restore("")?;
        resize_disk(&self.cluster.hosts[node], &INODES.to_string())?;
        // Versions that expire may have made room.
        self.logs[DB].restoring = is_done.then(|| point.clone());
        self.settle(true)?;
        self.require(self.is_db_running()?, "a restore without room stops the database")?;
        // The node notices the free space with its next check.
        poll("a disk with room is reported as full", |_| {
            let status = self.run(Tool::Shoal, "status").map(|_| self.output.clone());
            match status.map_err(|failure| failure.to_string())? {
                text if text.contains("Disk full") => Err(text),
                _ => Ok(()),
            }
        })?;
        self.restore_version("", point)
    }

    fn destroy_volume(&mut self, in_snapshot: usize) -> Result<(), Failure> {
        let least = self.await_copied()?.unwrap_or(in_snapshot);
        self.take_down(HOME, Outage::Crash)?;
        self.forget_volume(self.host(HOME));
        fs::remove_dir_all(self.db_volume(self.host(HOME))).unwrap();
        self.continue_from_copy("", least)
    }

    /// The older state is newer than the snapshot, so only a standby copy can show that it is behind.
    fn revert_volume(&mut self) -> Outcome {
        if self.await_copied()?.is_none() {
            return Ok(false);
        }
        let (volume, image) = (self.db_volume(self.host(HOME)), self.directory.join("image"));
        self.take_down(HOME, Outage::DaemonKilled)?;
        run_ok(Command::new("cp").arg("-aT").args([&volume, &image]));
        self.bring_up()?;
        let least = poll("a standby copy does not continue", |_| {
            self.await_copied().transpose().ok_or_else(String::new)
        })??;
        self.take_down(HOME, Outage::Crash)?;
        self.forget_volume(self.host(HOME));
        fs::remove_dir_all(&volume).unwrap();
        run_ok(Command::new("mv").args([&image, &volume]));
        self.continue_from_copy("--version standby", least).map(|()| true)
    }

    /// How many records the standby has at least, if there is one.
    fn await_copied(&mut self) -> Result<Option<usize>, Failure> {
        self.settle(true)?;
        let is_copied = self.await_point(&self.project.service(Role::Db));
        Ok(is_copied.then_some(self.logs[DB].acked.len()))
    }

    /// The records after the first `least` may have been only on the destroyed disk.
    fn continue_from_copy(&mut self, options: &str, least: usize) -> Result<(), Failure> {
        self.boot_and_await_advice()?;
        let (most, kept) = (self.logs[DB].acked.clone(), self.logs[DB].superseded.len());
        self.restore_version(options, (least, most))?;
        self.logs[DB].superseded.truncate(kept);
        Ok(())
    }

    fn boot_and_await_advice(&mut self) -> Result<(), Failure> {
        self.bring_up()?;
        let db = self.project.service(Role::Db);
        let is_advice = |problem: &Value| {
            let text = problem.to_string();
            let commands = [
                "shoal data restore",
                "shoal backup restore",
                "shoal service promote",
            ];
            text.contains(&db)
                && problem["Severity"] == "error"
                && commands.iter().any(|command| text.contains(command))
        };
        self.settle(true)?;
        poll("no problem names the command that brings the data back", |_| {
            let list = self.get("/shoal/problems")?;
            items(&list["Problems"])
                .any(is_advice)
                .then_some(())
                .ok_or(list.to_string())
        })
    }
}
