//! `docker attach`, and the attach of `docker run`, which comes before there is a process: such a client is connected
//! while the process waits at its gate, so that it misses nothing. Its stream ends when the container's end can be seen by
//! everybody: clients look at the exit code next.

use super::{Containers, logs};
use crate::error::{Result, conflict, internal, invalid};
use crate::execs::{Detachable, Keys, confirming, ending_after, failing_if_stalled};
use crate::state::{Line, Slot, View};
use shoal_api_backend::{Attach, Attached, Duplex, Logs};
use shoal_node_core_host::lifecycle::{Phase, State};
use shoal_node_drivers_shim as shim;
use std::io;
use std::sync::Arc;
use tokio::sync::watch;

impl Containers {
    pub async fn attach(&self, reference: &str, options: Attach) -> Result<Attached> {
        let handle = self.registry.get(reference)?;
        let view = handle.view();
        match view.phase() {
            Phase::Paused => {
                return Err(conflict(format!(
                    "container {} is paused, unpause the container before attach",
                    handle.id()
                )));
            }
            Phase::Restarting => {
                return Err(conflict(format!(
                    "container {} is restarting, wait until the container is running",
                    handle.id()
                )));
            }
            _ => {}
        }
        let config = &view.record.config;
        let text = options.detach_keys.as_deref().unwrap_or_default();
        let keys =
            Keys::parse(text).ok_or_else(|| invalid(format!("Invalid detach keys ({text}) provided")))?;
        let wanted = shim::Attach {
            stdin: options.stdin && config.open_stdin,
            stdout: options.stdout,
            stderr: options.stderr,
            guard_input: true,
        };
        let mut stream: Box<dyn Duplex> = if !options.stream {
            Box::new(tokio::io::join(tokio::io::empty(), tokio::io::sink()))
        } else {
            let connected = match &view.shim {
                Some(shim) => match shim.attach(wanted).await {
                    Ok(stream) => Slot::filled(Some(stream), shim),
                    // It ended just now: what it said is over.
                    Err(shim::Error::Gone) => Slot::filled(None, shim),
                    Err(e) => return Err(internal(e)),
                },
                None => handle.waiting().push(wanted)?,
            };
            let end = ended(connected.clone(), handle.watch(), view.state.clone());
            let line = failing_if_stalled(ending_after(Line(connected.clone()), end));
            match (wanted.stdin, config.tty) {
                (false, _) => Box::new(line),
                (true, false) => confirming(line, connected.confirm_input_end()),
                (true, true) => {
                    let (events, handle) = (self.events.clone(), handle.clone());
                    let told = move || {
                        let attributes = crate::state::attributes(&handle.view().record);
                        events.publish("container", "detach", handle.id(), attributes);
                    };
                    Box::new(Detachable::new(line, keys, told))
                }
            }
        };
        if options.logs {
            let request = Logs {
                stdout: options.stdout,
                stderr: options.stderr,
                ..Logs::default()
            };
            let past = logs::stream(&handle, &request)?;
            let past = tokio_util::io::StreamReader::new(futures_util::StreamExt::map(past, |piece| {
                piece.map_err(io::Error::other)
            }));
            let (reader, writer) = tokio::io::split(stream);
            stream = Box::new(tokio::io::join(
                tokio::io::AsyncReadExt::chain(past, reader),
                writer,
            ));
        }
        let attributes = crate::state::attributes(&view.record);
        self.events
            .publish("container", "attach", handle.id(), attributes);
        Ok(Attached {
            tty: config.tty,
            stream,
        })
    }
}

/// Returns when everybody can see how the run ended whose output is over, at once where only this client was let go. `before`:
/// the state when it attached.
async fn ended(slot: Arc<Slot>, mut watch: watch::Receiver<Arc<View>>, before: State) {
    let shim = slot.take_shim();
    // Without one there was no process.
    let Some(shim) = shim else { return };
    if shim.runs().await {
        return;
    }
    drop(shim);
    let seen = |view: &Arc<View>| {
        let never_ran = view.state.starts > before.starts && !view.phase().is_live();
        view.gone || view.state.exits > before.exits || never_ran
    };
    let _ = watch.wait_for(seen).await.map(drop);
}
