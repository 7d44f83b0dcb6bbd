//! What a step comes to: proposals of bounded size, and when to step again.

use shoal_raft_objects::{Now, Object, Proposal, ServiceId, Time, Write, codec};

/// More writes than this never travel in one proposal.
pub const PROPOSAL_WRITES_MAX: usize = 200;
/// Nor more bytes than about this (a single write that is larger goes alone).
pub const PROPOSAL_BYTES_MAX: usize = 1 << 20;

/// Propose everything, wait until all of it is applied or refused, then step again: at once if anything was applied,
/// else at `wake_at` or at the next event, whichever comes first. The proposals touch different objects, so they may
/// be proposed at the same time and one may be refused without the others.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Decision {
    pub proposals: Vec<Proposal>,
    /// By the swarm's clock.
    pub wake_at: Option<Time>,
}

/// Fills proposals with groups of writes. A group (what happens to one slot) is never torn apart.
pub(crate) struct Packer {
    now: Now,
    writes_max: usize,
    bytes: usize,
    open: Vec<Write>,
    /// The version of the last task that was measured, and its size without the texts of its status.
    measured: Option<((ServiceId, u64), usize)>,
    done: Vec<Proposal>,
}

impl Packer {
    pub fn new(now: Now, writes_max: usize) -> Self {
        Self {
            now,
            writes_max: writes_max.clamp(1, PROPOSAL_WRITES_MAX),
            bytes: 0,
            open: Vec::new(),
            measured: None,
            done: Vec::new(),
        }
    }

    pub fn add(&mut self, group: Vec<Write>) {
        let bytes = group.iter().map(|write| self.size(write)).sum::<usize>();
        let full = self.open.len() + group.len() > self.writes_max || self.bytes + bytes > PROPOSAL_BYTES_MAX;
        if full && !self.open.is_empty() {
            self.close();
        }
        self.bytes += bytes;
        self.open.extend(group);
    }

    pub fn finish(mut self) -> Vec<Proposal> {
        if !self.open.is_empty() {
            self.close();
        }
        self.done
    }

    /// Tasks of one version differ by little more than their status, so only the first of a run of them is encoded.
    fn size(&mut self, write: &Write) -> usize {
        // What cannot be encoded is refused when it is proposed, with a better message than could be given here.
        let encoded = || codec::encode(write).map_or(0, |bytes| bytes.len());
        match write {
            Write::Desired { .. } | Write::Delete { .. } => 96,
            Write::Create(Object::Task(task))
            | Write::Update {
                object: Object::Task(task),
                ..
            } if task.attached.is_none() => {
                let version = (task.service_id.clone(), task.spec_version);
                let texts = task.status.err.len() + task.status.message.len();
                let known = self.measured.take().filter(|(of, _)| *of == version);
                let rest = known.map_or_else(|| encoded().saturating_sub(texts), |(_, rest)| rest);
                self.measured = Some((version, rest));
                rest + texts
            }
            _ => encoded(),
        }
    }

    fn close(&mut self) {
        self.bytes = 0;
        self.done.push(Proposal {
            at: self.now.wall,
            clock: self.now.clock,
            writes: std::mem::take(&mut self.open),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{Object, Task, TaskState};

    fn desired(n: usize) -> Vec<Write> {
        (0..n)
            .map(|i| Write::Desired {
                task: format!("t{i}").into(),
                desired: TaskState::Shutdown,
                reason: None,
            })
            .collect()
    }

    #[test]
    fn proposals_are_bounded_by_count_and_groups_stay_whole() {
        let mut packer = Packer::new(Now::default(), 10);
        for _ in 0..9 {
            packer.add(desired(3));
        }
        let sizes: Vec<_> = packer.finish().iter().map(|p| p.writes.len()).collect();
        assert_eq!(sizes, [9, 9, 9]);
    }

    #[test]
    fn proposals_are_bounded_by_bytes() {
        let mut packer = Packer::new(Now::default(), 200);
        for i in 0..5 {
            let mut task = Task {
                id: format!("t{i}").into(),
                ..Default::default()
            };
            task.status.err = "x".repeat(400 << 10);
            packer.add(vec![Write::Create(Object::from(task))]);
        }
        let sizes: Vec<_> = packer.finish().iter().map(|p| p.writes.len()).collect();
        assert_eq!(sizes, [2, 2, 1]);
    }
}
