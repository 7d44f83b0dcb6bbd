//! Clients that use the label of a service as a compare-and-set register, and note all that they see.

use super::checker::{INITIAL, Operation, Outcome};
use serde_json::{Value, json};
use shoal_tests_harness::{Host, eventually, request};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const CLIENTS: usize = 8;
const PATH: &str = "/v1.44/services/register";
/// Between two rounds of a client, so that the daemons are not starved.
const PAUSE: Duration = Duration::from_millis(15);

pub struct Clients {
    register: Arc<Register>,
    threads: Vec<JoinHandle<()>>,
}

struct Register {
    begun: Instant,
    history: Mutex<Vec<Operation>>,
    next_value: AtomicU64,
    stop: AtomicBool,
}

impl Clients {
    /// Each client stays with one host, so that some ask a leader that was cut off while the others go on.
    pub fn start(hosts: &[Host]) -> Clients {
        let created = hosts[0].api("POST", "/v1.44/services/create", Some(&spec(INITIAL)));
        assert_eq!(created.status, 201, "{}", created.text());
        let register = Arc::new(Register {
            begun: Instant::now(),
            history: Mutex::default(),
            next_value: AtomicU64::new(INITIAL + 1),
            stop: AtomicBool::new(false),
        });
        let threads = (0..CLIENTS).map(|n| {
            let (register, socket) = (register.clone(), hosts[n % hosts.len()].socket());
            // A writer hangs at a leader without a quorum. A client that only reads would get its stale answers.
            let writes = n < hosts.len();
            std::thread::spawn(move || register.client(socket, writes))
        });
        Clients {
            threads: threads.collect(),
            register,
        }
    }

    /// Waits until three writes that begin after this call are acknowledged.
    pub fn await_writes(&self, when: &str) {
        let since = self.register.begun.elapsed();
        eventually(&format!("writes succeed {when}"), super::LIMIT, || {
            let history = self.register.history.lock().unwrap();
            let newest = history.iter().rev().take_while(|o| o.returned > since);
            let writes = newest.filter(|o| o.called > since && matches!(o.outcome, Outcome::Wrote(_)));
            (writes.count() >= 3).then_some(())
        });
    }

    pub fn operations(&self) -> usize {
        self.register.history.lock().unwrap().len()
    }

    pub fn finish(mut self) -> Vec<Operation> {
        self.register.stop.store(true, Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
        self.register.history.lock().unwrap().clone()
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.register.stop.store(true, Relaxed);
    }
}

impl Register {
    fn client(&self, socket: PathBuf, writes: bool) {
        while !self.stop.load(Relaxed) {
            if let Some((value, version)) = self.read(&socket).filter(|_| writes) {
                self.write(&socket, value, version);
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// The value and its version. A read that fails says nothing.
    fn read(&self, socket: &Path) -> Option<(u64, u64)> {
        let called = self.begun.elapsed();
        let answer = request(socket, "GET", PATH, None).ok()?;
        assert_ne!(answer.status, 404, "the register is lost");
        let service: Value = serde_json::from_slice(&answer.body).ok()?;
        let value = service["Spec"]["Labels"]["value"].as_str()?.parse().ok()?;
        self.note(called, value, Outcome::Read);
        Some((value, service["Version"]["Index"].as_u64()?))
    }

    fn write(&self, socket: &Path, expected: u64, version: u64) {
        let (new, called) = (self.next_value.fetch_add(1, Relaxed), self.begun.elapsed());
        let path = format!("{PATH}/update?version={version}");
        let outcome = match request(socket, "POST", &path, Some(&spec(new))) {
            Ok(answer) if answer.status == 200 => Outcome::Wrote(new),
            Ok(answer) if answer.text().contains("out of sequence") => Outcome::Refused,
            _ => Outcome::Unknown(new),
        };
        self.note(called, expected, outcome);
    }

    fn note(&self, called: Duration, value: u64, outcome: Outcome) {
        let returned = self.begun.elapsed();
        let operation = Operation {
            called,
            returned,
            value,
            outcome,
        };
        self.history.lock().unwrap().push(operation);
    }
}

fn spec(value: u64) -> Value {
    json!({
        "Name": "register", "Labels": {"value": value.to_string()},
        "Mode": {"Replicated": {"Replicas": 0}}, "TaskTemplate": {"ContainerSpec": {"Image": shoal_tests_cluster::IMAGE}}
    })
}
