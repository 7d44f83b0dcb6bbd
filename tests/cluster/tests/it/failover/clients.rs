//! A client on every host, so also on the owner's side of a partition, and the checks of what was acknowledged to them.

use super::{LIMIT, MAX_LOSS, PORT, read_volume};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Debug)]
pub struct Ack {
    number: u64,
    pub host: usize,
    pub task: String,
    sent: Instant,
    received: Instant,
}

/// The clients end when this is dropped.
pub struct Clients {
    acks: Arc<Mutex<Vec<Ack>>>,
    /// The writes that earlier promotions have lost.
    pub lost: BTreeSet<u64>,
    /// The number of owners whose loss is in `lost`.
    settled: usize,
    pub longest_loss: Duration,
}

impl Clients {
    pub fn start(c: &Cluster) -> Self {
        let acks = Arc::default();
        for (index, host) in c.hosts.iter().enumerate() {
            let (acks, address) = (
                Arc::downgrade(&acks),
                format!("{}:{PORT}", host.address).parse().unwrap(),
            );
            let client = move || {
                while acks.strong_count() > 0 {
                    write_until_failure(index, address, &acks);
                    sleep(PAUSE);
                }
            };
            // A thread inherits its network namespace.
            drop(host.within(|| spawn(client)));
        }
        Self {
            acks,
            lost: BTreeSet::new(),
            settled: 0,
            longest_loss: Duration::ZERO,
        }
    }

    pub fn ack_since(&self, since: Instant) -> Option<Ack> {
        self.acks
            .lock()
            .unwrap()
            .last()
            .filter(|ack| ack.sent > since)
            .cloned()
    }

    pub fn await_ack(&self) -> Ack {
        let now = Instant::now();
        eventually("a write is acknowledged", LIMIT, || self.ack_since(now))
    }

    /// Checks the whole history. All hosts must be up.
    pub fn check(&mut self, c: &Cluster) {
        let acks = self.acks.lock().unwrap().clone();
        let mut firsts: Vec<&Ack> = Vec::new();
        for ack in &acks {
            match firsts
                .iter()
                .position(|first| first.task == ack.task)
                .map(|index| firsts.get(index + 1))
            {
                None => firsts.push(ack),
                Some(Some(successor)) => assert!(
                    ack.sent < successor.received,
                    "two writers: {ack:?} after {successor:?}"
                ),
                Some(None) => {}
            }
        }
        let owners: Vec<&[Ack]> = acks.chunk_by(|a, b| a.host == b.host).collect();
        let (current, former) = owners.split_last().unwrap();
        let stored = read_volume(&c.hosts[current[0].host], "data");
        for (index, acks) in former.iter().enumerate() {
            if index >= self.settled {
                let prefix = acks.iter().take_while(|ack| stored.contains(&ack.number)).count();
                self.lost.extend(acks[prefix..].iter().map(|ack| ack.number));
                if let [first, .., last] = &acks[prefix..] {
                    let loss = last.sent - first.received;
                    assert!(loss <= MAX_LOSS, "{loss:?} of writes were lost, from {first:?}");
                    self.longest_loss = self.longest_loss.max(loss);
                }
            }
            eventually("the old owner keeps its data", LIMIT, || {
                keeps(&c.hosts[acks[0].host], acks).then_some(())
            });
        }
        self.settled = former.len();
        for ack in &acks {
            assert_ne!(
                stored.contains(&ack.number),
                self.lost.contains(&ack.number),
                "the survivor's data is no prefix at {ack:?}"
            );
        }
    }
}

fn keeps(host: &Host, acks: &[Ack]) -> bool {
    let volumes = host.api("GET", "/volumes", None).json();
    let names = volumes["Volumes"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|volume| volume["Name"].as_str());
    let mut kept = names
        .filter(|name| name.starts_with("data.until"))
        .map(|name| read_volume(host, name));
    kept.any(|stored| acks.iter().all(|ack| stored.contains(&ack.number)))
}

fn write_until_failure(host: usize, address: SocketAddr, acks: &Weak<Mutex<Vec<Ack>>>) -> Option<()> {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let stream = TcpStream::connect_timeout(&address, TIMEOUT).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    let mut responses = BufReader::new(&stream).lines();
    loop {
        let (number, sent) = (NEXT.fetch_add(1, Ordering::Relaxed), Instant::now());
        (&stream).write_all(format!("{number}\n").as_bytes()).ok()?;
        let task = responses.next()?.ok()?;
        acks.upgrade()?.lock().unwrap().push(Ack {
            number,
            host,
            task,
            sent,
            received: Instant::now(),
        });
        sleep(PAUSE);
    }
}
