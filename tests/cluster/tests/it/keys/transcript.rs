//! The plain text of all that a worker receives on the cluster's port, whichever node has opened the connection.

use crate::across_nodes::LIMIT;
use shoal_tests_harness::{Host, eventually, run_ok};
use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command};

pub struct Transcript {
    relay: Child,
    dir: PathBuf,
}

impl Transcript {
    /// Before the worker joins, and before autolock seals the manager's key.
    pub fn begin(manager: &Host, worker: &Host) -> Self {
        let dir = worker.dir().join("transcript");
        let certificates = |host: &Host| host.data_root().join("swarm/certificates");
        run_ok(Command::new("cp").arg("-r").arg(certificates(manager)).arg(&dir));
        let (far, own) = (&manager.address, &worker.address);
        run_ok(worker.command("nft").arg(format!(
            "table ip transcript {{
                chain outgoing {{
                    type nat hook output priority -110
                    ip daddr {far} tcp dport 2377 dnat to {own}:12001
                    tcp dport 12377 dnat to :2377
                }}
                chain incoming {{
                    type nat hook prerouting priority -110
                    ip saddr {far} tcp dport 2377 dnat to {own}:12002
                }}
            }}"
        )));
        let mut relay = worker.command("python3");
        relay.arg("tests/it/keys/relay.py").arg(&dir);
        relay.arg(far).arg(&dir).arg(own).arg(certificates(worker));
        let this = Self {
            relay: relay.spawn().unwrap(),
            dir,
        };
        eventually("the relay listens", LIMIT, || {
            this.dir.join("ready").exists().then_some(())
        });
        this
    }

    pub fn text(&self) -> String {
        let files = fs::read_dir(&self.dir)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let received = files.filter(|path| path.extension().is_some_and(|suffix| suffix == "received"));
        received
            .map(|path| String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned())
            .collect()
    }
}

impl Drop for Transcript {
    fn drop(&mut self) {
        let _ = self.relay.kill();
        let _ = self.relay.wait();
    }
}
