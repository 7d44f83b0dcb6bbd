//! What is done to a manager, and how it is undone.

use super::LIMIT;
use crate::clocks::Clock;
use shoal_tests_harness::{Host, eventually, run_ok};
use std::process::{Child, Command};

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Fault {
    Kill,
    Pause,
    /// The host sends, but receives nothing.
    DropInput,
    DropOutput,
    Demote,
    SlowFsync,
    ClockStep,
}

pub type Heal = Box<dyn FnOnce(&mut Host)>;

impl Fault {
    pub fn inject(self, host: &mut Host, round: usize) -> Heal {
        match self {
            Fault::Kill => {
                host.kill();
                Box::new(Host::start)
            }
            Fault::Pause => {
                host.freeze(true);
                Box::new(|host| host.freeze(false))
            }
            Fault::DropInput => partition(host, "input", "iifname"),
            Fault::DropOutput => partition(host, "output", "oifname"),
            Fault::Demote => {
                change_role(host, "demote", "active/worker");
                Box::new(|host| change_role(host, "promote", "active/manager"))
            }
            Fault::SlowFsync => {
                let mut tracer = delay_fsync(host);
                Box::new(move |_| {
                    run_ok(Command::new("kill").arg(tracer.id().to_string()));
                    tracer.wait().expect("strace ends");
                })
            }
            Fault::ClockStep => {
                Clock::at(host).set(if round.is_multiple_of(2) { 3600 } else { -3600 });
                Box::new(|host| Clock::at(host).set(0))
            }
        }
    }
}

fn partition(host: &Host, hook: &str, side: &str) -> Heal {
    let chain = format!("add chain inet fault cut {{ type filter hook {hook} priority -500; }}");
    let rules = format!("add table inet fault; {chain}; add rule inet fault cut {side} eth0 drop");
    run_ok(host.command("nft").arg(rules));
    Box::new(|host| drop(run_ok(host.command("nft").arg("delete table inet fault"))))
}

fn change_role(host: &Host, verb: &str, state: &str) {
    let name = format!("host{}", host.number);
    eventually(verb, LIMIT, || {
        host.docker(&["node", verb, &name]).status.success().then_some(())
    });
    eventually(state, LIMIT, || {
        (host.api("GET", "/_ping", None).header("swarm") == Some(state)).then_some(())
    });
}

/// Each sync of the Raft log takes 500 ms, which is longer than an election timeout. Returns after the first such sync.
fn delay_fsync(host: &Host) -> Child {
    let threads = format!("/proc/{}/task", host.daemon_pid().expect("a daemon"));
    let mut threads = std::fs::read_dir(threads).expect("threads").flatten();
    let writer =
        threads.find(|t| std::fs::read(t.path().join("comm")).is_ok_and(|name| name == b"raft-log\n"));
    let trace = host.dir().join("syncs");
    let _ = std::fs::remove_file(&trace);
    let tracer = Command::new("strace")
        .args([
            "-q",
            "-etrace=fsync,fdatasync",
            "-einject=fsync,fdatasync:delay_enter=500ms",
            "-o",
        ])
        .arg(&trace)
        .arg("-p")
        .arg(writer.expect("the log's writer").file_name())
        .spawn();
    assert!(tracer.is_ok(), "strace does not start: {tracer:?}");
    eventually("a sync is delayed", LIMIT, || {
        std::fs::read_to_string(&trace)
            .ok()
            .filter(|calls| calls.contains("DELAYED"))
    });
    tracer.unwrap()
}
