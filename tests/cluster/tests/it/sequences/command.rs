//! Runs one of the operator's commands on the laptop. It must end, and give a reason if it fails.

use super::Failure;
use super::operator::{Operator, Outcome};
use super::project::{Role, Tool};
use super::steps::{Outage, Place, Victim};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, File};
use std::time::{Duration, Instant};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(150);
/// A command that prints too few lines is interrupted after this time.
const INTERRUPT_DELAY_MAX: Duration = Duration::from_secs(3);

impl Operator<'_> {
    fn restart(&mut self, node: Place, outage: Outage) -> Result<(), Failure> {
        println!("    {outage:?} of {}", self.host_name(node));
        self.take_down(node, outage)?;
        self.bring_up().map(drop)
    }

    pub fn run(&mut self, tool: Tool, line: &str) -> Outcome {
        self.watch.record_action();
        let mut command = self.laptop.client(tool, self.via, line);
        let path = self.directory.join("output");
        let output = File::create(&path).unwrap();
        command
            .current_dir(&self.project.checkout)
            .stdin(File::open(self.directory.join("input")).unwrap())
            .stdout(output.try_clone().unwrap())
            .stderr(output);
        let (mut child, start) = (command.spawn().unwrap(), Instant::now());
        let read = || fs::read_to_string(&path).unwrap();
        let mut interrupt_after = self.interrupt_after.take();
        let mut kill_after = self.kill_after.take();
        let may_be_silent = interrupt_after.is_some() || matches!(kill_after, Some((Victim::Client, _)));
        while child.try_wait().unwrap().is_none() && start.elapsed() < COMMAND_TIMEOUT {
            let is_due =
                |lines: &mut usize| read().lines().count() >= *lines || start.elapsed() > INTERRUPT_DELAY_MAX;
            if interrupt_after.take_if(is_due).is_some() {
                kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGINT).unwrap();
            }
            match kill_after.take_if(|(_, lines)| read().lines().count() >= *lines) {
                Some((Victim::Client, _)) => child.kill().unwrap(),
                Some((Victim::Leader, _)) => {
                    let leader = self.cluster.leader(self.via).unwrap_or(self.via);
                    let offset = 3 + leader - self.host(Place(Role::Db, 0));
                    self.restart(Place(Role::Db, offset), Outage::DaemonKilled)?;
                }
                Some((Victim::Node, _)) => self.restart(Place(Role::Db, 0), Outage::Crash)?,
                None => {}
            }
            if interrupt_after.is_none() && kill_after.is_none() {
                self.watch_site();
            }
            std::thread::sleep(Duration::from_millis(15));
        }
        child.kill().unwrap();
        let status = child.wait().unwrap();
        self.watch.record_action();
        self.output = read();
        println!(
            "    host{}$ {} {line}: {status}",
            self.via + 1,
            format!("{tool:?}").to_lowercase()
        );
        self.output.lines().for_each(|line| println!("      {line}"));
        let kind = match status.code() {
            Some(0) => return Ok(true),
            _ if start.elapsed() >= COMMAND_TIMEOUT => "a command hangs",
            Some(1) if !self.output.is_empty() => return Ok(false),
            None | Some(130) if may_be_silent => return Ok(false),
            _ => "a command ends without a reason",
        };
        Err(Failure {
            kind,
            detail: format!("{line}: {status}"),
        })
    }
}
