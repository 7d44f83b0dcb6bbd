//! Starts or adopts the holder, replaces it when it fails, reports on pasta, and follows the host's address.

use crate::namespaces;
use crate::ports::Ports;
use crate::processes::{self, HOLDER, SHIM};
use crate::run_dir::RunDir;
use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use shoal_node_drivers_network::rootless::uplink;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(30);
const PASTA_ADVICE: &str =
    "check that the passt package is intact, and the kernel log for AppArmor or SELinux denials";

pub struct Supervisor {
    pub ports: Arc<Ports>,
    run: RunDir,
    netns: PathBuf,
    mount_namespace: u64,
    state: Mutex<State>,
    problem: Mutex<Option<String>>,
}

#[derive(Default)]
struct State {
    /// The holder, if this daemon started it.
    child: Option<Child>,
    pasta_exits: u64,
    /// The current target of `host-gateway`.
    host_address: Option<IpAddr>,
    is_released: bool,
}

impl State {
    fn set_host_address(&mut self, address: Option<IpAddr>) -> Result<()> {
        uplink::write_rules(address)
            .context("could not write the nftables rules between the containers and the host")?;
        self.host_address = address;
        Ok(())
    }
}

impl Supervisor {
    /// In new namespaces, pasta has to work. In others, containers run and need their daemon even without it.
    pub fn start(run: RunDir, is_new: bool) -> Result<Arc<Supervisor>> {
        let this = Arc::new(Supervisor {
            ports: Arc::default(),
            netns: run.netns_link().read_link()?,
            mount_namespace: namespaces::mount_inode()?,
            run,
            state: Mutex::default(),
            problem: Mutex::default(),
        });
        this.state.lock().set_host_address(uplink::host_address())?;
        if is_new {
            let started = this.replace(&mut this.state.lock());
            started
                .and_then(|()| this.wait_for_pasta())
                .inspect_err(|_| this.release())?;
        } else if let Err(error) = this.connect().and_then(|connection| this.ports.adopt(connection)) {
            tracing::warn!(%error, "could not adopt shoal-holder; starting another");
            this.replace(&mut this.state.lock())?;
        }
        let watcher = this.clone();
        thread::Builder::new()
            .name("holder-watch".into())
            .spawn(move || watcher.watch())?;
        Ok(this)
    }

    pub fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    pub fn release(&self) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.is_released, true) {
            return;
        }
        if !self.ports.disconnect() && processes::named(SHIM, self.mount_namespace).next().is_none() {
            self.kill_holder(&mut state);
            processes::kill_pasta(&self.netns);
        }
    }

    fn watch(&self) {
        loop {
            thread::sleep(CHECK_INTERVAL);
            let mut state = self.state.lock();
            if state.is_released {
                return;
            }
            let problem = self.check(&mut state).err().map(|error| format!("{error:#}"));
            if let Some(problem) = problem.as_ref().filter(|_| problem != self.problem()) {
                tracing::error!("{problem}");
            }
            *self.problem.lock() = problem;
        }
    }

    fn check(&self, state: &mut State) -> Result<()> {
        let Ok(pasta) = self.ports.status() else {
            if self.problem().is_none() {
                tracing::warn!(
                    "shoal-holder has exited or hangs; starting another. Containers' open connections are lost"
                );
            }
            return self
                .replace(state)
                .context("published ports are not served (restart the daemon)");
        };
        if pasta.exits != state.pasta_exits {
            if !uplink::is_connected()? {
                bail!(
                    "containers cannot reach other hosts, because pasta has exited ({}); if it does not return, {PASTA_ADVICE}",
                    pasta.last_exit
                );
            }
            state.pasta_exits = pasta.exits;
            tracing::warn!(
                cause = pasta.last_exit,
                "pasta exited and was restarted; containers must reopen their outgoing connections"
            );
        }
        let address = uplink::host_address();
        if address != state.host_address {
            state.set_host_address(address)?;
        }
        Ok(())
    }

    fn wait_for_pasta(&self) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while !uplink::is_connected()? {
            let pasta = self.ports.status().context("could not query shoal-holder")?;
            if pasta.exits > 0 {
                bail!("could not start pasta ({}): {PASTA_ADVICE}", pasta.last_exit);
            }
            if Instant::now() > deadline {
                bail!("pasta did not start within {TIMEOUT:?}: {PASTA_ADVICE}");
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn replace(&self, state: &mut State) -> Result<()> {
        self.kill_holder(state);
        state.pasta_exits = 0;
        let mut start = || {
            state.child = Some(self.spawn()?);
            self.ports.restore(self.connect()?)
        };
        start().or_else(|error| {
            match fs::read_to_string(self.run.holder_log())
                .unwrap_or_default()
                .trim()
            {
                "" => bail!("could not start {HOLDER}: {error}"),
                log => bail!("could not start {HOLDER}: {log}"),
            }
        })
    }

    fn spawn(&self) -> io::Result<Child> {
        let (listener, address) = self.socket()?;
        let _ = fs::remove_file(self.run.holder_socket());
        net::bind(&listener, &address)?;
        net::listen(&listener, 4)?;
        // This very program, even if an upgrade has replaced its file.
        Command::new("/proc/self/exe")
            .arg0(HOLDER)
            .arg(&self.netns)
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .current_dir("/")
            .stdin(listener)
            .stdout(Stdio::null())
            .stderr(fs::File::create(self.run.holder_log())?)
            .spawn()
    }

    fn kill_holder(&self, state: &mut State) {
        processes::kill_holder(&self.netns);
        if let Some(mut child) = state.child.take() {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }

    fn connect(&self) -> io::Result<OwnedFd> {
        let (socket, address) = self.socket()?;
        set_socket_timeout(&socket, Timeout::Recv, Some(TIMEOUT))?;
        set_socket_timeout(&socket, Timeout::Send, Some(TIMEOUT))?;
        net::connect(&socket, &address)?;
        Ok(socket)
    }

    fn socket(&self) -> io::Result<(OwnedFd, SocketAddrUnix)> {
        let socket = net::socket_with(
            AddressFamily::UNIX,
            SocketType::SEQPACKET,
            SocketFlags::CLOEXEC,
            None,
        )?;
        Ok((socket, SocketAddrUnix::new(self.run.holder_socket())?))
    }
}
