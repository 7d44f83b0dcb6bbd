//! The applied state and what led to it, for readers on this manager.

use parking_lot::Mutex;
use shoal_raft_objects::Event;
use shoal_raft_store::State;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::watch;

/// Events kept for watchers. One that falls further behind gets the state instead.
const EVENTS_MAX: usize = 2048;
/// A large state costs more to look at anew: one event is kept for each task and node, up to this.
const EVENTS_LIMIT: usize = 32_768;
/// Fewer are kept if their log entries are larger than this on average. Each write of a revision can have megabytes.
const EVENT_BYTES: usize = 16 << 10;

/// Written by the state machine only.
pub struct Published {
    inner: Mutex<Inner>,
    /// One more than the index of the last applied entry.
    next: watch::Sender<u64>,
}

struct Inner {
    state: State,
    /// Only entries that had events, in the order of their indexes.
    ring: VecDeque<Entry>,
    events: usize,
    bytes: usize,
    /// The ring holds everything from this index on.
    first: u64,
}

struct Entry {
    index: u64,
    events: Arc<[Event]>,
    /// Its size in the log.
    bytes: usize,
}

impl Entry {
    fn change(&self) -> Change {
        Change::Events {
            index: self.index,
            events: self.events.clone(),
        }
    }
}

/// What a watcher is told, in the order of the log.
#[derive(Clone, Debug)]
pub enum Change {
    Events {
        /// Log index of the proposal that did this.
        index: u64,
        events: Arc<[Event]>,
    },
    /// Too much has happened to tell it one by one: look at this state anew. Changes go on after it.
    Lagged(State),
}

/// Follows the changes from one state on. Holds a log index, not a queue: a slow watcher costs nothing.
pub struct Watcher {
    published: Arc<Published>,
    signal: watch::Receiver<u64>,
    next: u64,
}

impl Published {
    pub fn new(state: State, next: u64) -> Arc<Published> {
        Arc::new(Published {
            inner: Mutex::new(Inner {
                state,
                ring: VecDeque::new(),
                events: 0,
                bytes: 0,
                first: next,
            }),
            next: watch::Sender::new(next),
        })
    }

    pub fn state(&self) -> State {
        self.inner.lock().state.clone()
    }

    /// Log index after the last applied one.
    pub fn next(&self) -> u64 {
        *self.next.borrow()
    }

    /// Waits until everything before `next` is applied; an error if the state machine is gone.
    pub async fn reached(&self, next: u64) -> Result<(), watch::error::RecvError> {
        self.next.subscribe().wait_for(|n| *n >= next).await.map(drop)
    }

    pub fn watch(self: &Arc<Self>) -> (State, Watcher) {
        let inner = self.inner.lock();
        // Under the lock: the state and the index to go on from belong together.
        let next = *self.next.borrow();
        let watcher = Watcher {
            published: self.clone(),
            signal: self.next.subscribe(),
            next,
        };
        (inner.state.clone(), watcher)
    }

    /// The entry at `index`, of so many `bytes`, was applied and led to `state`.
    pub fn applied(&self, index: u64, state: &State, events: &Arc<[Event]>, bytes: usize) {
        let mut inner = self.inner.lock();
        inner.state = state.clone();
        if !events.is_empty() {
            inner.events += events.len();
            inner.bytes += bytes;
            inner.ring.push_back(Entry {
                index,
                events: events.clone(),
                bytes,
            });
            let kept = (state.tasks().len() + state.nodes().len()).clamp(EVENTS_MAX, EVENTS_LIMIT);
            while inner.events > kept || inner.bytes > kept * EVENT_BYTES {
                let Some(oldest) = inner.ring.pop_front() else {
                    break;
                };
                inner.events -= oldest.events.len();
                inner.bytes -= oldest.bytes;
                inner.first = oldest.index + 1;
            }
        }
        self.next.send_replace(index + 1);
    }

    /// A snapshot took the place of everything before `next`.
    pub fn replaced(&self, state: &State, next: u64) {
        let mut inner = self.inner.lock();
        inner.state = state.clone();
        inner.ring.clear();
        inner.events = 0;
        inner.bytes = 0;
        inner.first = next;
        self.next.send_replace(next);
    }
}

impl Watcher {
    /// The log index at which it continues. It means the same on every manager.
    pub fn position(&self) -> u64 {
        self.next
    }

    /// Continues at the [`position`](Self::position) of another watcher, which may be ahead of this manager.
    pub fn seek(&mut self, position: u64) {
        self.next = position;
    }

    /// The next change; `None` when this manager has stopped. Safe to drop and call again.
    pub async fn next(&mut self) -> Option<Change> {
        loop {
            // Marked as seen before the look, so nothing that comes after the look is missed.
            self.signal.borrow_and_update();
            if let Some(change) = self.poll() {
                return Some(change);
            }
            self.signal.changed().await.ok()?;
        }
    }

    /// All changes that are there already, and the state that they lead to: nothing is in the one and not in the
    /// other, so whoever decides over the state has heard of everything in it.
    pub fn drain(&mut self) -> (State, Vec<Change>) {
        let published = self.published.clone();
        let inner = published.inner.lock();
        let applied = *published.next.borrow();
        self.signal.mark_unchanged();
        let changes = if self.next >= applied {
            Vec::new()
        } else if self.next < inner.first {
            vec![Change::Lagged(inner.state.clone())]
        } else {
            let at = inner.ring.partition_point(|entry| entry.index < self.next);
            inner.ring.iter().skip(at).map(Entry::change).collect()
        };
        self.next = applied;
        (inner.state.clone(), changes)
    }

    /// Waits until there is something to [`drain`](Self::drain). False when this manager has stopped.
    pub async fn changed(&mut self) -> bool {
        self.signal.wait_for(|next| *next > self.next).await.is_ok()
    }

    /// The next change that is there already.
    pub fn poll(&mut self) -> Option<Change> {
        let inner = self.published.inner.lock();
        let applied = *self.published.next.borrow();
        if self.next >= applied {
            return None;
        }
        if self.next < inner.first {
            self.next = applied;
            return Some(Change::Lagged(inner.state.clone()));
        }
        let at = inner.ring.partition_point(|entry| entry.index < self.next);
        match inner.ring.get(at) {
            Some(entry) => {
                self.next = entry.index + 1;
                Some(entry.change())
            }
            None => {
                self.next = applied;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{Object, Service};

    fn events(count: usize) -> Arc<[Event]> {
        (0..count)
            .map(|n| {
                Event::Created(Object::from(Service {
                    id: format!("s{n}").into(),
                    ..Default::default()
                }))
            })
            .collect()
    }

    fn seen(watcher: &mut Watcher) -> Vec<String> {
        std::iter::from_fn(|| watcher.poll())
            .map(|change| match change {
                Change::Events { index, events } => format!("{index}:{}", events.len()),
                Change::Lagged(_) => "lagged".into(),
            })
            .collect()
    }

    #[test]
    fn a_watcher_sees_every_change_after_its_state_once() {
        let published = Published::new(State::default(), 0);
        published.applied(0, &State::default(), &events(1), 0);
        let (_, mut watcher) = published.watch();
        published.applied(1, &State::default(), &events(2), 0);
        published.applied(2, &State::default(), &events(0), 0);
        published.applied(3, &State::default(), &events(3), 0);
        assert_eq!(seen(&mut watcher), ["1:2", "3:3"]);
        published.applied(4, &State::default(), &events(0), 0);
        assert_eq!(seen(&mut watcher), [""; 0]);
        let (_, mut draining) = published.watch();
        published.applied(5, &State::default(), &events(1), 0);
        assert_eq!(seen(&mut watcher), ["5:1"]);
        assert_eq!(draining.drain().1.len(), 1);
        assert_eq!(draining.drain().1.len(), 0);
    }

    #[test]
    fn one_that_is_too_slow_is_told_so_and_goes_on() {
        let published = Published::new(State::default(), 0);
        let (_, mut slow) = published.watch();
        for index in 0..3 {
            published.applied(index, &State::default(), &events(EVENTS_MAX / 2 + 1), 0);
        }
        assert_eq!(seen(&mut slow), ["lagged"]);
        published.applied(3, &State::default(), &events(1), 0);
        assert_eq!(seen(&mut slow), ["3:1"]);
        published.replaced(&State::default(), 10);
        published.applied(10, &State::default(), &events(1), 0);
        assert_eq!(
            seen(&mut slow),
            ["lagged"],
            "the snapshot and what came after it in one"
        );
    }

    #[test]
    fn few_events_of_large_entries_are_kept() {
        let published = Published::new(State::default(), 0);
        let (_, mut watcher) = published.watch();
        for index in 0..6 {
            published.applied(index, &State::default(), &events(1), EVENTS_MAX * EVENT_BYTES / 4);
        }
        watcher.seek(1);
        assert_eq!(seen(&mut watcher), ["lagged"]);
        watcher.seek(2);
        assert_eq!(seen(&mut watcher), ["2:1", "3:1", "4:1", "5:1"]);
    }

    #[tokio::test]
    async fn waiting_ends_with_the_change_or_with_the_manager() {
        let published = Published::new(State::default(), 0);
        let (_, mut watcher) = published.watch();
        let waiting = tokio::spawn(async move { watcher.next().await.map(|_| watcher) });
        tokio::task::yield_now().await;
        published.applied(0, &State::default(), &events(1), 0);
        assert!(waiting.await.unwrap().is_some());
        published.reached(1).await.unwrap();
    }
}
