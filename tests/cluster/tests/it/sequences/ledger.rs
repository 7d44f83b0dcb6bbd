//! The records that services have acknowledged, and their rules: none is lost or repeated, and no file has a second writer.

use super::Failure;
use super::project::Role;
use shoal_tests_harness::run_ok;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};

const LOST: &str = "acknowledged records are lost";
const OVERLAP: &str = "a replaced task has written";
const REPEATED: &str = "a record of the visitor was written twice";

/// The task that wrote each record of a file.
pub type Records = Vec<String>;

/// The bounds of a point: its least length, and the records of which it is a prefix.
pub type Rewind = (usize, Records);

pub fn parse_records(file: &str) -> Records {
    file.lines()
        .map(|line| line.split(' ').nth(1).unwrap_or_default().to_owned())
        .collect()
}

/// A task's report of its file, whose last record it has just written.
pub struct Ack {
    pub role: Role,
    pub host: String,
    pub records: Records,
    /// The number of the last record, if the visitor sent it.
    visit: Option<u64>,
}

impl Ack {
    fn parse(line: &str) -> Option<Ack> {
        let (line, visit) = match line.split_once(" #") {
            Some((line, number)) => (line, Some(number.parse().ok()?)),
            None => (line, None),
        };
        let mut words = line.split(' ');
        let (role, host) = (Role::of(words.next()?)?, words.next()?.to_owned());
        let mut records = Records::new();
        for run in words {
            let (task, count) = run.split_once(':')?;
            records.resize(records.len() + count.parse::<usize>().ok()?, task.to_owned());
        }
        (!records.is_empty()).then_some(Ack {
            role,
            host,
            records,
            visit,
        })
    }

    pub fn task(&self) -> &str {
        &self.records[self.records.len() - 1]
    }
}

/// One named pipe for the tasks of all nodes, which puts their acknowledgements in one order.
pub struct Pipe {
    file: File,
    lines: Receiver<String>,
}

impl Pipe {
    pub fn create(directory: &Path) -> Pipe {
        let path = directory.join("acks");
        run_ok(Command::new("mkfifo").arg(&path));
        let file = File::options().read(true).write(true).open(path).unwrap();
        let reader = BufReader::new(file.try_clone().unwrap());
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            let all = reader.lines().map_while(Result::ok);
            all.take_while(|line| !line.is_empty())
                .try_for_each(|line| sender.send(line))
        });
        Pipe { file, lines }
    }

    pub fn take(&self) -> Vec<Ack> {
        let parse =
            |line: String| Ack::parse(&line).unwrap_or_else(|| panic!("invalid acknowledgement {line:?}"));
        self.lines.try_iter().map(parse).collect()
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        let _ = self.file.write_all(b"\n");
    }
}

/// The visitor's records that tasks have written. From then on, `Log` guards them like all others.
#[derive(Default)]
pub struct Visits(BTreeSet<u64>);

impl Visits {
    /// `acknowledged` are the numbers for which the visitor has received a response.
    pub fn check(&mut self, acks: &[Ack], acknowledged: &[u64]) -> Result<(), Failure> {
        let repeated = acks
            .iter()
            .filter_map(|ack| ack.visit)
            .find(|number| !self.0.insert(*number));
        let unwritten = acknowledged.iter().find(|number| !self.0.contains(number));
        let (kind, number) = match (repeated, unwritten) {
            (Some(number), _) => (REPEATED, number),
            (_, Some(number)) => (LOST, *number),
            (None, None) => return Ok(()),
        };
        let detail = format!("the visitor's record {number}");
        Err(Failure { kind, detail })
    }
}

/// Records that a restore or a promotion has replaced.
pub struct Superseded {
    pub records: Records,
    /// A full disk may delete what `--force` has replaced.
    pub expires: bool,
}

/// What one file must hold.
#[derive(Default)]
pub struct Log {
    pub acked: Records,
    pub host: String,
    /// The next task continues from a promoted or restored point.
    pub rewind: Option<Rewind>,
    /// A restore is in progress, so any next task may continue from this point.
    pub restoring: Option<Rewind>,
    /// The next replacement is by `--force`.
    pub is_forced: bool,
    pub superseded: Vec<Superseded>,
    /// Tasks that have a successor, and so may write no further record.
    replaced: BTreeSet<String>,
    /// Tasks on a copy that the user has given up.
    abandoned: BTreeSet<String>,
}

impl Log {
    pub fn accept(&mut self, ack: &Ack) -> Result<(), Failure> {
        if self.abandoned.contains(ack.task()) {
            return Ok(());
        }
        let restored = || {
            self.restoring
                .clone()
                .filter(|_| !ack.records.starts_with(&self.acked))
        };
        if let Some((least, most)) = self.rewind.take().or_else(restored) {
            let found: Records = ack
                .records
                .iter()
                .take_while(|task| *task != ack.task())
                .cloned()
                .collect();
            // The point's last record may never have been acknowledged.
            let is_point = found.len() >= least && most.starts_with(&found[..found.len().saturating_sub(1)]);
            self.restore(if is_point { found } else { most });
        }
        let fail = |kind| {
            let (found, acked) = (summary(&ack.records), summary(&self.acked));
            let detail = format!(
                "{} has [{found}] on {}, after [{acked}] on {}",
                ack.role.name(),
                ack.host,
                self.host
            );
            Err(Failure { kind, detail })
        };
        if self.replaced.contains(ack.task()) {
            return fail(OVERLAP);
        }
        let Some(added) = ack.records.strip_prefix(self.acked.as_slice()) else {
            return fail(LOST);
        };
        let (mut replaced, mut last) = (self.replaced.clone(), self.acked.last());
        for task in added {
            if replaced.contains(task) || task == "damaged" {
                return fail(OVERLAP);
            }
            replaced.extend(last.replace(task).filter(|last| *last != task).cloned());
        }
        (self.replaced, self.acked, self.host) = (replaced, ack.records.clone(), ack.host.clone());
        Ok(())
    }

    /// The user has replaced the data. A record of an earlier task beyond `records` shows that a copy was missed.
    pub fn restore(&mut self, records: Records) {
        self.rewind = None;
        let expires = std::mem::take(&mut self.is_forced);
        let records = std::mem::replace(&mut self.acked, records);
        self.replaced.extend(records.iter().cloned());
        if !self.acked.starts_with(&records) {
            self.superseded.push(Superseded { records, expires });
        }
    }

    pub fn abandon_writer(&mut self) {
        self.abandoned.extend(self.acked.last().cloned());
    }

    /// The user has asked for a loss: the file continues from `records`, whatever they are.
    pub fn abandon(&mut self, records: Records) {
        self.rewind = None;
        self.abandoned.extend(std::mem::replace(&mut self.acked, records));
        self.abandoned.append(&mut self.replaced);
        if let Some(writer) = self.acked.last() {
            self.abandoned.remove(writer);
        }
    }
}

pub fn summary(records: &[String]) -> String {
    let runs = records
        .chunk_by(|a, b| a == b)
        .map(|run| format!("{:.6}:{}", run[0], run.len()));
    runs.collect::<Vec<_>>().join(" ")
}

#[test]
fn an_acknowledged_visit_is_written_exactly_once() {
    let verdict = |second: &str, acknowledged: &[u64]| {
        let acks = ["db host1 a:1 #7", second].map(|line| Ack::parse(line).unwrap());
        Visits::default()
            .check(&acks, acknowledged)
            .map_err(|failure| failure.kind)
    };
    assert_eq!(verdict("db host1 a:2 #8", &[8]), Ok(()));
    assert_eq!(verdict("db host1 a:2", &[7, 8]), Err(LOST));
    assert_eq!(verdict("db host1 a:2 #7", &[]), Err(REPEATED));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn losses_and_second_writers_are_detected() {
    let verdict = |restored: Option<&str>, acks: &str| {
        let ack = |runs: &str| Ack::parse(&format!("db host1 {runs}")).unwrap();
        let mut log = Log::default();
        log.accept(&ack("a:2 b:2")).unwrap();
        if let Some(runs) = restored {
            log.restore(ack(runs).records);
        }
        acks.split(',')
            .try_for_each(|runs| log.accept(&ack(runs)))
            .err()
            .map(|failure| failure.kind)
    };
    assert_eq!(verdict(None, "a:2 b:3,a:2 b:4 c:1"), None);
    assert_eq!(verdict(None, "c:1"), Some(LOST));
    assert_eq!(verdict(None, "a:2 b:1 c:5"), Some(LOST));
    assert_eq!(verdict(None, "a:2 b:2 c:1,a:2 b:2 c:1 b:1"), Some(OVERLAP));
    assert_eq!(verdict(None, "a:2 b:2 c:1,a:2 b:3"), Some(OVERLAP));
    assert_eq!(verdict(Some("a:1"), "a:1 c:1"), None);
    assert_eq!(verdict(Some("a:1"), "a:2 b:2 c:1"), Some(OVERLAP));
}
