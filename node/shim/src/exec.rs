//! Running another process in the container.

use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, SystemTime};

use rustix::event::epoll::EventFlags;
use shoal_node_drivers_runtime::{Child, Error, Stdio, exec};
use shoal_node_drivers_shim::{Attach, Exec, Reply, Running, StartError, start_ticks};

use crate::event_loop::{CONTAINER, EventLoop, Gate};
use crate::poll::Token;
use crate::process::{Ends, Process, streams};

/// A process that has not come to its exec by then never will: its group is frozen.
pub const PREPARE_MAX: Duration = Duration::from_secs(10);

impl EventLoop {
    pub fn exec(&mut self, id: u32, exec: Exec) {
        let attach = exec.attach;
        match self.make_exec(exec) {
            Ok((key, running)) => {
                let reply = Reply::Started(running);
                if attach.any() {
                    self.become_stream(id, key, attach, reply);
                } else {
                    self.reply(id, reply);
                }
                self.watch_process(key);
            }
            Err(reply) => self.reply(id, reply),
        }
    }

    fn make_exec(&mut self, mut exec: Exec) -> Result<(u32, Running), Reply> {
        exec.process
            .set_selinux_label(self.container.selinux_label.clone());
        let Some(container) = self
            .processes
            .get(&CONTAINER)
            .filter(|_| matches!(self.container.gate, Gate::Open))
        else {
            return Err(Reply::Refused("the container is not running".into()));
        };
        if self.processes.values().any(|p| p.exec.as_ref() == Some(&exec.id)) {
            return Err(Reply::Refused(format!("exec {} is already running", exec.id)));
        }
        let not_started = |e: Error| {
            Reply::NotStarted(StartError {
                code: e.code,
                message: e.message,
            })
        };
        let (stdio, ends) = if exec.tty {
            (Stdio::Terminal(exec.size), Ends::default())
        } else {
            streams(exec.attach).map_err(|e| Reply::Refused(format!("create pipes: {e}")))?
        };
        let input_once = exec.attach.stdin;
        let group = self.container.cgroup.as_ref();
        let is_frozen = || group.is_some_and(|group| group.is_frozen().unwrap_or(false));
        if let Some(external) = &self.container.external {
            let made = external
                .exec(&exec.process, stdio, &is_frozen)
                .map_err(Reply::NotStarted)?;
            let process = Process::over(
                Some(exec.id),
                (made.pid, made.pidfd),
                made.console,
                ends,
                input_once,
            );
            let process = process.map_err(|e| Reply::Refused(format!("set up the exec's streams: {e}")))?;
            return Ok(self.keep_exec(process));
        }
        let birth = group.and_then(|g| g.dir_fd());
        let join = group.map_or(Ok(Vec::new()), |g| g.join_files());
        let join = join.map_err(|e| Reply::Refused(e.to_string()))?;
        let nested_cgroup = || {
            let group = group.ok_or_else(|| Error::new("the container has no cgroup"))?;
            let nested = group.open_nested(container.pid);
            nested.map_err(|e| Error::new(e.to_string()))
        };
        let config = exec::Config {
            target: container.pidfd.as_fd(),
            target_pid: container.pid,
            process: &exec.process,
            stdio,
            seccomp: self.container.seccomp.clone().filter(|_| !exec.unconfined),
            cgroup: birth,
            nested_cgroup: &nested_cgroup,
            join,
            reaper: exec.reaper,
        };
        // SAFETY: the only other threads are workers, which hold no lock that the child uses.
        let mut child = unsafe { exec::spawn(config) }.map_err(not_started)?;
        let reaper = exec.reaper.then(|| child.pidfd.try_clone()).transpose();
        let reaper = reaper.map_err(|e| {
            child.kill();
            Reply::Refused(format!("watch the exec's parent: {e}"))
        })?;
        let run = |child: &mut Child| -> Result<(), Error> {
            child.limit_waits(PREPARE_MAX)?;
            child.wait_ready()?;
            child.go()?;
            child.wait_exec()
        };
        let started = run(&mut child);
        let is_stuck = started.is_err() && is_frozen();
        if let Some(reaper) = reaper {
            self.watch_reaper(reaper);
        }
        if let Err(error) = started {
            // On cgroup v1 a frozen process dies only when it is thawed, so the event loop must not wait for it.
            if is_stuck
                && let Ok(process) = Process::new(Some(exec.id), &mut child, ends, input_once)
                && process.signal(libc::SIGKILL).is_ok()
            {
                let (key, _) = self.keep_exec(process);
                self.watch_process(key);
            } else {
                child.kill();
            }
            return Err(not_started(error));
        }
        let process = Process::new(Some(exec.id), &mut child, ends, input_once).map_err(|e| {
            child.kill();
            Reply::Refused(format!("set up the exec's streams: {e}"))
        })?;
        Ok(self.keep_exec(process))
    }

    /// The container's process 1 cannot end before the shim has reaped its children in that PID namespace.
    fn watch_reaper(&mut self, pidfd: OwnedFd) {
        let key = self.new_key();
        if let Err(error) = self.poll.add(&pidfd, Token::End(key), EventFlags::IN) {
            log_error!("shoal-shim: could not watch an exec's parent: {error}");
        }
        self.reapers.insert(key, pidfd);
    }

    fn keep_exec(&mut self, process: Process) -> (u32, Running) {
        let running = Running {
            pid: process.pid,
            start_ticks: start_ticks(process.pid).unwrap_or(0),
            started_at: SystemTime::now(),
        };
        let key = self.new_key();
        self.processes.insert(key, process);
        (key, running)
    }

    /// Which streams the container itself has pipes for.
    pub fn container_streams(open_stdin: bool) -> Attach {
        Attach {
            stdin: open_stdin,
            stdout: true,
            stderr: true,
            guard_input: false,
        }
    }
}
