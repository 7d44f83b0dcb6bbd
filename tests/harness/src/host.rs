//! One host: a network namespace, a host name, a data root, and a daemon that comes and goes.

use crate::api::{Answer, request};
use crate::process::{family, kill_family, run, run_ok};
use crate::{binary, cgroups, docker, eventually, leaks};
use serde_json::Value;
use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

pub struct Host {
    pub name: String,
    /// Set by `World::host`, as is `address`.
    pub number: u8,
    pub netns: String,
    pub address: String,
    /// The address that an outsider dials.
    pub public_address: String,
    dir: PathBuf,
    daemon: Option<Child>,
    /// Further arguments for the daemon's next start.
    pub args: Vec<String>,
    /// Short ids of the daemons that ran here, whatever has become of their data roots.
    ids: BTreeSet<String>,
    /// What its environment has besides, from the next start on.
    pub vars: Vec<(String, String)>,
    /// The folder of its daemon, where that is of another build.
    pub programs: Option<PathBuf>,
    /// Directories that the user of a rootless host can reach even below `/root`, besides that of the daemon.
    pub exposed: Vec<PathBuf>,
    /// A program that root runs instead of the daemon, with the daemon's command line as its arguments.
    pub wrapper: Option<PathBuf>,
    /// The socket that each daemon inherits.
    listener: Option<OwnedFd>,
}

impl Host {
    pub(crate) fn new(name: String, netns: String, dir: PathBuf) -> Host {
        std::fs::create_dir_all(&dir).expect("a host's folder");
        Host {
            name,
            number: 0,
            netns,
            address: String::new(),
            public_address: String::new(),
            dir,
            daemon: None,
            args: Vec::new(),
            ids: BTreeSet::new(),
            vars: Vec::new(),
            programs: None,
            exposed: Vec::new(),
            wrapper: None,
            listener: None,
        }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn data_root(&self) -> PathBuf {
        self.dir.join("data")
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.join("shoal.sock")
    }

    pub fn url(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    /// The daemon's log so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    pub fn daemon_pid(&self) -> Option<u32> {
        self.daemon.as_ref().map(Child::id)
    }

    /// A command that runs on this host: in its network and UTS namespace.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/run/netns/{}", self.netns))
            .arg("--")
            .arg(program);
        command
    }

    /// Runs something in this host's network, on a thread of its own: what it listens on is there.
    pub fn within<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let netns = std::fs::File::open(format!("/run/netns/{}", self.netns)).expect("a network namespace");
        let there = || {
            nix::sched::setns(netns, nix::sched::CloneFlags::CLONE_NEWNET).expect("the host's network");
            work()
        };
        std::thread::scope(|scope| scope.spawn(there).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Puts a tool first in the daemon's `PATH`, from its next start on.
    pub fn install(&mut self, tool: crate::Tool) {
        let program = PathBuf::from(crate::require(tool));
        let directory = program.parent().expect("a tool's directory").display();
        let path = std::env::var("PATH").unwrap_or_default();
        self.vars.push(("PATH".into(), format!("{directory}:{path}")));
        self.exposed.extend(program.parent().map(Path::to_owned));
    }

    /// Holds the API's socket as systemd does, so that clients wait while no daemon runs. Call it before the first start.
    pub fn activate_by_socket(&mut self) {
        self.listener = Some(
            UnixListener::bind(self.socket())
                .expect("the API's socket")
                .into(),
        );
    }

    pub(crate) fn daemon_program(&self) -> PathBuf {
        match &self.programs {
            Some(folder) => std::path::absolute(folder.join("shoald")).expect("the daemon's path"),
            None => binary("shoald"),
        }
    }

    /// Starts the daemon without waiting for it.
    pub fn spawn(&mut self) {
        assert!(self.daemon.is_none(), "{} has a daemon already", self.name);
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.dir.join("log"))
            .expect("a log file");
        let config = self.dir.join("daemon.json");
        if !config.exists() {
            std::fs::write(&config, "{}").expect("a configuration file");
        }
        let (url, stdin, activate) = match &self.listener {
            Some(listener) => (
                "fd://".to_owned(),
                Stdio::from(listener.try_clone().expect("the API's socket")),
                "exec 3<&0 </dev/null; export LISTEN_PID=$$ LISTEN_FDS=1; ",
            ),
            None => (self.url(), Stdio::null(), ""),
        };
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/run/netns/{}", self.netns))
            .args([
                "--setuid=0",
                "--setgid=0",
                "--",
                "unshare",
                "--uts",
                "--",
                "sh",
                "-c",
            ])
            // With the descriptors of a program started by hand.
            .arg(
                activate.to_owned() + "ulimit -Sn 1024; echo \"$0\" > /proc/sys/kernel/hostname; exec \"$@\"",
            )
            .arg(&self.name)
            .args(&self.wrapper)
            .args(self.login())
            .arg(self.daemon_program())
            .arg("--data-root")
            .arg(self.data_root())
            .arg("--exec-root")
            .arg(self.dir.join("run"))
            .arg("--pidfile")
            .arg(self.dir.join("shoald.pid"))
            .arg("--config-file")
            .arg(config)
            .args(["-H", &url])
            .args(&self.args)
            .envs(self.vars.iter().map(|(name, value)| (name, value)))
            .stdin(stdin)
            .stdout(log.try_clone().expect("a log file"))
            .stderr(log);
        self.daemon = Some(command.spawn().expect("the daemon starts"));
    }

    /// Starts the daemon and waits until it answers.
    pub fn start(&mut self) {
        self.spawn();
        self.await_ping();
    }

    pub fn await_ping(&mut self) {
        let socket = self.socket();
        eventually(
            &format!("{} answers a ping", self.name),
            Duration::from_secs(20),
            || {
                if let Some(status) = self.daemon.as_mut().and_then(|d| d.try_wait().ok().flatten()) {
                    let log = std::fs::read_to_string(self.dir.join("log")).unwrap_or_default();
                    panic!("the daemon of {} ended with {status}:\n{log}", self.name);
                }
                request(&socket, "GET", "/_ping", None)
                    .ok()
                    .filter(|a| a.status == 200)
            },
        );
    }

    /// SIGKILL of the daemon alone: its containers run on.
    pub fn kill(&mut self) {
        self.remember();
        if let Some(mut daemon) = self.daemon.take() {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
    }

    /// SIGTERM, then wait for the end. Returns the exit code.
    pub fn stop(&mut self) -> Option<i32> {
        self.end_with(nix::sys::signal::Signal::SIGTERM)
    }

    /// Ends the daemon as a shutdown of the host does, which stops the containers. Returns the exit code.
    pub fn shut_down(&mut self) -> Option<i32> {
        self.end_with(nix::sys::signal::Signal::SIGPWR)
    }

    fn end_with(&mut self, signal: nix::sys::signal::Signal) -> Option<i32> {
        self.remember();
        let mut daemon = self.daemon.take()?;
        let pid = nix::unistd::Pid::from_raw(i32::try_from(daemon.id()).expect("a pid"));
        let _ = nix::sys::signal::kill(pid, signal);
        daemon.wait().ok().and_then(|s| s.code())
    }

    /// The host is gone at once: daemon, shims and containers.
    pub fn crash(&mut self) {
        for _ in 0..50 {
            // A daemon that was just spawned is not in the namespace yet.
            let mut pids = self.processes();
            pids.extend(
                self.daemon
                    .as_mut()
                    .and_then(|daemon| matches!(daemon.try_wait(), Ok(None)).then(|| daemon.id())),
            );
            if pids.is_empty() {
                break;
            }
            kill_family(&pids);
            self.user_cgroups().iter().for_each(|group| cgroups::thaw(group));
            if let Some(mut daemon) = self.daemon.take() {
                let _ = daemon.wait();
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        // Only now, because a daemon that was starting may just have chosen its id.
        self.remember();
    }

    /// Everything that lives in the host's network namespace (daemon and shims; containers are their children).
    /// A rootless daemon leaves that namespace, and is found by its user's cgroup.
    pub fn processes(&self) -> Vec<u32> {
        let out = run(Command::new("ip").args(["netns", "pids", &self.netns]));
        let mut pids: BTreeSet<u32> = String::from_utf8_lossy(&out.stdout)
            .split_whitespace()
            .filter_map(|p| p.parse().ok())
            .collect();
        pids.extend(
            self.user_cgroups()
                .iter()
                .flat_map(|group| cgroups::members(group)),
        );
        pids.into_iter().collect()
    }

    /// Freezes (SIGSTOP) or thaws the daemon, its shims and containers.
    pub fn freeze(&self, frozen: bool) {
        let signal = if frozen {
            nix::sys::signal::Signal::SIGSTOP
        } else {
            nix::sys::signal::Signal::SIGCONT
        };
        for pid in family(&self.processes()) {
            if let Ok(pid) = i32::try_from(pid) {
                let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), signal);
            }
        }
    }

    /// The stock docker CLI, talking to this host's daemon over its socket.
    pub fn docker(&self, args: &[&str]) -> Output {
        run(&mut self.docker_command(args))
    }

    pub fn docker_command(&self, args: &[&str]) -> Command {
        let mut command = self.command(docker());
        command
            .env("DOCKER_CONFIG", self.dir.join("docker-config"))
            .args(["-H", &self.url()])
            .args(args);
        command
    }

    /// The same, and it must succeed.
    pub fn docker_ok(&self, args: &[&str]) -> String {
        run_ok(&mut self.docker_command(args))
    }

    /// The same, and it must fail; returns standard error.
    pub fn docker_err(&self, args: &[&str]) -> String {
        let out = self.docker(args);
        assert!(
            !out.status.success(),
            "docker {args:?} succeeded: {}",
            String::from_utf8_lossy(&out.stdout)
        );
        String::from_utf8_lossy(&out.stderr).trim_end().to_owned()
    }

    /// A raw API call.
    pub fn api(&self, method: &str, path: &str, body: Option<&Value>) -> Answer {
        request(&self.socket(), method, path, body)
            .unwrap_or_else(|e| panic!("{method} {path}: {e}\n{}", self.log()))
    }

    /// The daemon's short id, as in the kernel names that are its own.
    pub fn short_id(&self) -> Option<String> {
        let id = std::fs::read_to_string(self.data_root().join("engine-id")).ok()?;
        id.get(..8).map(str::to_owned)
    }

    /// Notes the daemon's id while it can be found: a test may take the data root away, or have given another one. The
    /// log says the id of each daemon that served.
    fn remember(&mut self) {
        self.ids.extend(self.short_id());
        let log = self.log();
        let served = log.lines().filter(|line| line.contains("API listening on"));
        let ids = served.flat_map(|line| line.split(|c: char| !c.is_ascii_hexdigit()));
        self.ids
            .extend(ids.filter(|id| id.len() == 32).map(|id| id[..8].to_owned()));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let tail: Vec<&str> = log.lines().rev().take(40).collect();
            eprintln!("--- log of {} (last lines) ---", self.name);
            tail.iter().rev().for_each(|line| eprintln!("{line}"));
        }
        self.crash();
        // A crashed host leaves its cgroups to the recovery at its next start.
        let mut groups = self.user_cgroups();
        for id in &self.ids {
            groups.extend(cgroups::top_level(&format!("shoal-{id}")));
        }
        cgroups::remove(&groups);
        run(Command::new("ip").args(["netns", "del", &self.netns]));
        let left = groups.iter().find(|group| group.exists());
        leaks::report(left.map(|group| format!("cgroup {}", group.display())).as_slice());
    }
}
