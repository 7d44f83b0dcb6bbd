//! Commands in running containers.

mod detach;
mod ending;
mod framing;
mod input_end;
mod kind;
mod reading;
mod session;
mod stalled;
mod table;

pub use detach::{Detachable, Keys};
pub(crate) use ending::ending_after;
pub(crate) use input_end::confirming;
pub use kind::ExecKind;
pub(crate) use stalled::failing_if_stalled;
pub use table::{Entry, State, Table};

use crate::blocking::blocking;
use crate::control_groups::ControlGroups;
use crate::error::{Result, conflict, failed, internal, invalid, not_found, system};
use crate::events::Events;
use crate::ids;
use crate::launch::{self, Confinement, ExecRequest};
use crate::state::{Owner, Record, Registry, View, attributes};
use async_trait::async_trait;
use framing::reframed;
use shoal_api_backend as api;
use shoal_api_backend::{Attached, TerminalSize};
use shoal_api_types::exec::*;
use shoal_node_core_host::lifecycle::Phase;
use shoal_node_drivers_shim as shim;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// A user of no more digits than this is one, whatever they are.
const NUMBER_MAX: usize = 9;

/// Clients send a resize beside the start. It waits so long for that, and then for the process.
const CROSSING_MAX: Duration = Duration::from_secs(1);
const START_MAX: Duration = Duration::from_secs(10);

fn no_exec(id: &str) -> crate::error::Error {
    not_found(format!("No such exec instance: {id}"))
}

#[derive(Clone)]
pub struct Execs {
    pub(crate) registry: Registry,
    pub(crate) events: Events,
    pub(crate) table: Table,
    pub(crate) groups: ControlGroups,
    pub(crate) confinement: Arc<Confinement>,
}

impl Execs {
    fn entry(&self, id: &str) -> Result<Entry> {
        self.table.get(id).ok_or_else(|| no_exec(id))
    }

    /// Waits until an exec has its process, or will have none: then it has ended, or is forgotten.
    async fn begun(&self, id: &str) -> Result<Option<State>, tokio::time::error::Elapsed> {
        let table = &self.table;
        let asked_for = table.after(id, |state| matches!(state, State::Created));
        tokio::time::timeout(CROSSING_MAX, asked_for).await?;
        let made = table.after(id, |state| matches!(state, State::Created | State::Starting));
        tokio::time::timeout(START_MAX, made).await
    }

    /// Makes the process; its streams are in the handle.
    async fn run(
        &self,
        id: &str,
        start: &ExecStartRequest,
        detached: bool,
    ) -> Result<(shim::ExecHandle, bool)> {
        let entry = self.entry(id)?;
        let handle = self.registry.get(&entry.container)?;
        let view = running(&handle.view(), &entry.container)?;
        if !self.table.begin(id) {
            return Err(match self.entry(id)?.state {
                State::Ended { .. } => conflict(format!("exec command {id} has already run")),
                _ => conflict(format!("exec command {id} is already running")),
            });
        }
        // Also for a command that cannot be started, as in Docker.
        self.emit("exec_start", &view, id, &entry.request.cmd, None);
        let request = &entry.request;
        let has_streams = request.attach_stdin || request.attach_stdout || request.attach_stderr;
        let kind = match (detached || !has_streams, start.hang_up) {
            (true, _) => ExecKind::Detached,
            (false, true) => ExecKind::HangUp,
            (false, false) => ExecKind::Attached,
        };
        match self.make(&view, id, request, start, kind).await {
            Ok(exec) => Ok((exec, entry.request.tty)),
            Err((code, e)) => {
                self.table.ended(id, code, 0);
                Err(e)
            }
        }
    }

    /// Keeps the handle for resize and inspect, and notes the end. What is given back is told once that is done.
    fn keep(&self, id: &str, container: &str, exec: Arc<shim::ExecHandle>) -> oneshot::Receiver<()> {
        self.table.set(id, State::Running(exec.clone()));
        let (this, id, container) = (self.clone(), id.to_string(), container.to_string());
        let (noted, told) = oneshot::channel();
        shoal_node_spawn::spawn(async move {
            let exit = exec.exited().await;
            this.table.ended(&id, exit.code, exec.pid);
            let _ = noted.send(());
            if let Ok(handle) = this.registry.get(&container) {
                this.emit("exec_die", &handle.view(), &id, &[], Some(exit.code));
            }
        });
        told
    }

    /// Makes a process in a running container. The code is what an exec that could not be made ends with.
    pub(crate) async fn make(
        &self,
        view: &Arc<View>,
        id: &str,
        request: &Arc<ExecCreateRequest>,
        start: &ExecStartRequest,
        kind: ExecKind,
    ) -> Result<shim::ExecHandle, (i32, crate::error::Error)> {
        let shim = view.shim.clone().ok_or((
            126,
            conflict(format!("container {} is not running", view.record.id)),
        ))?;
        let process = {
            let (confinement, registry) = (self.confinement.clone(), self.registry.clone());
            let (view, request) = (view.clone(), request.clone());
            blocking(move || {
                let request = ExecRequest {
                    user: &request.user,
                    privileged: request.privileged,
                    tty: request.tty,
                    env: &request.env,
                    working_dir: &request.working_dir,
                    args: &request.cmd,
                };
                launch::exec_process(&confinement, &registry, &view.record, view.state.pid, &request)
            })
        };
        let process = process.await.map_err(|e| (126, e))?;
        let size = start
            .console_size
            .or(request.console_size)
            .filter(|_| request.tty);
        let side = |n: u32| u16::try_from(n).unwrap_or(u16::MAX);
        let attach = if kind == ExecKind::Detached {
            shim::Attach::default()
        } else {
            shim::Attach {
                stdin: request.attach_stdin,
                stdout: request.attach_stdout,
                stderr: request.attach_stderr,
                // Some of kubelet's clients end their input by leaving.
                guard_input: view.record.owner() != Owner::Kubelet,
            }
        };
        let exec = shim::Exec {
            id: kind.id_in_shim(id),
            process,
            tty: request.tty,
            size: size.map(|[height, width]| (side(width), side(height))),
            attach,
            // As in Docker, `--privileged` adds only capabilities.
            unconfined: false,
            // Kubelet's own execs look as they do under other runtimes.
            reaper: kind == ExecKind::Check || view.record.owner() != Owner::Kubelet,
        };
        // An exec in a frozen cgroup blocks the shim, and an external runtime refuses it.
        shim.holds_ended().await;
        view.refuse_lease_frozen().map_err(|e| (126, e))?;
        shim.exec(exec).await.map_err(|e| match e {
            shim::Error::NotStarted(reason) => {
                let message = format!(
                    "OCI runtime exec failed: exec failed: unable to start container process: {}",
                    reason.message
                );
                let class = if matches!(reason.code, 126 | 127) {
                    invalid(message)
                } else {
                    system(message)
                };
                (reason.code, class)
            }
            shim::Error::Gone => (
                126,
                conflict(format!("container {} is not running", view.record.id)),
            ),
            other => (126, internal(other)),
        })
    }

    /// Sends SIGHUP to the exec's processes when the input of `stream` ends.
    fn hanging_up(&self, id: &str, stream: Box<dyn api::Duplex>) -> Box<dyn api::Duplex> {
        let (stream, ended) = input_end::watch(stream);
        let (this, id) = (self.clone(), id.to_owned());
        shoal_node_spawn::spawn(async move {
            let _ = ended.await;
            let Some(Entry {
                container,
                state: State::Running(exec),
                ..
            }) = this.table.get(&id)
            else {
                return;
            };
            if let Ok(container) = this.registry.get(&container) {
                this.hang_up(&container.view().record, &exec).await;
            }
        });
        stream
    }

    async fn hang_up(&self, record: &Arc<Record>, exec: &shim::ExecHandle) {
        let (groups, record, leader) = (self.groups.clone(), record.clone(), exec.pid);
        let sent = blocking(move || {
            session::hang_up(leader, &groups.of(&record)?.pids().map_err(internal)?);
            Ok(())
        });
        if let Err(error) = sent.await {
            tracing::warn!(id = exec.id(), %error, "could not hang up an exec");
        }
    }

    /// Kills an exec with the processes that it has started.
    pub(crate) async fn kill(&self, record: &Arc<Record>, exec: &shim::ExecHandle) {
        // Fails if the process has exited.
        let _ = exec.signal(9).await;
        // Without a reaper, as under an external runtime, that has killed only the first process.
        let (groups, record, leader) = (self.groups.clone(), record.clone(), exec.pid);
        let killed = blocking(move || {
            let cgroup = groups.of(&record)?;
            session::kill(leader, || cgroup.pids().unwrap_or_default());
            Ok(())
        });
        if let Err(error) = killed.await {
            tracing::debug!(id = exec.id(), %error, "could not list the child processes of an exec");
        }
    }

    /// Takes over the execs of an earlier daemon. All but the detached ones have lost their streams, and stay unknown as in
    /// Docker: their clients would read any state but a failure as success.
    pub(crate) fn readopt(&self, record: &Arc<Record>, execs: Vec<shim::ExecHandle>) {
        for exec in execs {
            let (this, record) = (self.clone(), record.clone());
            match ExecKind::split(exec.id()) {
                (ExecKind::Attached, _) => {}
                (ExecKind::Detached, id) => self.table.readopt(id.to_owned(), &record.id, exec),
                (ExecKind::HangUp, _) => {
                    shoal_node_spawn::spawn(async move { this.hang_up(&record, &exec).await });
                }
                (ExecKind::Check, _) => {
                    shoal_node_spawn::spawn(async move { this.kill(&record, &exec).await });
                }
            }
        }
    }

    fn emit(&self, action: &str, view: &View, exec: &str, cmd: &[String], exit_code: Option<i32>) {
        emit(&self.events, action, &view.record, exec, cmd, exit_code);
    }
}

/// Says what happened to a process in a container, a health check's too.
pub(crate) fn emit(
    events: &Events,
    action: &str,
    record: &Record,
    exec: &str,
    cmd: &[String],
    exit_code: Option<i32>,
) {
    let mut attributes = attributes(record);
    attributes.insert("execID".into(), exec.into());
    if let Some(code) = exit_code {
        attributes.insert("exitCode".into(), code.to_string());
    }
    // The program, a space, and its arguments, if any.
    let action = match cmd.split_first() {
        None => action.to_string(),
        Some((program, args)) => format!("{action}: {program} {}", args.join(" ")),
    };
    events.publish("container", &action, &record.id, attributes);
}

pub(crate) fn running(view: &Arc<View>, id: &str) -> Result<Arc<View>> {
    match view.phase() {
        Phase::Running if view.shim.is_some() => view.refuse_lease_frozen().map(|()| view.clone()),
        Phase::Paused => Err(conflict(format!(
            "Container {id} is paused, unpause the container before exec"
        ))),
        Phase::Restarting => Err(conflict(format!(
            "Container {id} is restarting, wait until the container is running"
        ))),
        _ => Err(conflict(format!("container {id} is not running"))),
    }
}

#[async_trait]
impl api::Execs for Execs {
    fn contains(&self, id: &str) -> bool {
        self.table.get(id).is_some()
    }

    async fn create(&self, container: &str, mut request: ExecCreateRequest) -> Result<String> {
        let handle = self.registry.get(container)?;
        let view = running(&handle.view(), handle.id()).map_err(|e| match handle.view().phase() {
            // Docker calls it here as its user did.
            Phase::Paused => crate::error::Error {
                message: e.message.replace(handle.id(), container),
                ..e
            },
            _ => e,
        })?;
        if request.cmd.is_empty() {
            return Err(invalid("No exec command specified"));
        }
        if request.env.iter().any(|e| e.is_empty() || e.starts_with('=')) {
            return Err(invalid("invalid environment variable"));
        }
        if !request.working_dir.is_empty() && !request.working_dir.starts_with('/') {
            return Err(invalid(format!(
                "invalid working directory {:?}: it must be absolute",
                request.working_dir
            )));
        }
        let keys = request.detach_keys.as_str();
        if !keys.is_empty() && Keys::parse(keys).is_none() {
            return Err(invalid(format!("Invalid escape keys ({keys}) provided")));
        }
        // A number needs no looking up.
        if !request.user.bytes().all(|b| b.is_ascii_digit()) || request.user.len() > NUMBER_MAX {
            let (confinement, view) = (self.confinement.clone(), view.clone());
            let user = request.user.clone();
            blocking(move || launch::exec_user(&confinement, &view.record, view.state.pid, &user)).await?;
        }
        if request.user.is_empty() {
            request.user.clone_from(&view.record.config.user);
        }
        let id = ids::new();
        self.emit("exec_create", &view, &id, &request.cmd, None);
        self.table.insert(&id, handle.id(), request);
        Ok(id)
    }

    fn check_container(&self, id: &str) -> Result<()> {
        let handle = self.registry.get(&self.entry(id)?.container)?;
        running(&handle.view(), handle.id()).map(drop)
    }

    async fn start_detached(&self, id: &str, request: ExecStartRequest) -> Result<()> {
        let container = self.entry(id)?.container;
        let (exec, _) = self.run(id, &request, true).await?;
        self.keep(id, &container, Arc::new(exec));
        Ok(())
    }

    async fn start(&self, id: &str, request: ExecStartRequest) -> Result<Attached> {
        let entry = self.entry(id)?;
        let container = entry.container;
        let wants_raw = request.tty;
        let (mut exec, tty) = self.run(id, &request, false).await?;
        let stream = exec.stream.take();
        let exec = Arc::new(exec);
        let noted = self.keep(id, &container, exec.clone());
        let stream = stream.map(|stream| {
            let exec = exec.clone();
            confirming(stream, async move { exec.confirm_input_end().await })
        });
        let stream: Box<dyn api::Duplex> = match stream {
            Some(stream) => Box::new(ending_after(stream, async move {
                if exec.runs().await {
                    return;
                }
                drop(exec);
                let _ = noted.await;
            })),
            None => Box::new(tokio::io::join(tokio::io::empty(), tokio::io::sink())),
        };
        let stream: Box<dyn api::Duplex> = match wants_raw == tty {
            true => stream,
            false => Box::new(reframed(stream, tty)),
        };
        let keys = Keys::parse(&entry.request.detach_keys).filter(|_| tty && entry.request.attach_stdin);
        let stream: Box<dyn api::Duplex> = match keys {
            None => stream,
            Some(keys) => {
                let (this, id) = (self.clone(), id.to_string());
                Box::new(Detachable::new(stream, keys, move || {
                    if let Ok(handle) = this.registry.get(&container) {
                        this.emit("exec_detach", &handle.view(), &id, &[], None);
                    }
                }))
            }
        };
        Ok(Attached {
            tty: wants_raw,
            stream: if request.hang_up {
                self.hanging_up(id, stream)
            } else {
                stream
            },
        })
    }

    async fn resize(&self, id: &str, size: TerminalSize) -> Result<()> {
        // The request of an exec that outlived a daemon is unknown, and so is its terminal.
        let has_no_terminal = |entry: Entry| !entry.request.tty && !entry.request.cmd.is_empty();
        match self.begun(id).await {
            Ok(Some(State::Running(_))) if self.table.get(id).is_some_and(has_no_terminal) => Ok(()),
            Ok(Some(State::Running(exec))) => exec
                .resize(size.width, size.height)
                .await
                .map_err(|e| failed("cannot resize the terminal", e)),
            Ok(Some(_)) => Err(system("cannot resize a stopped container")),
            Ok(None) => Err(no_exec(id)),
            Err(_) => Err(system("timeout waiting for exec session ready")),
        }
    }

    async fn inspect(&self, id: &str) -> Result<ExecInspect> {
        Ok(self.entry(id)?.inspect(id))
    }
}
