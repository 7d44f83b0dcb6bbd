//! Making an actor.

use super::{Actor, Services};
use crate::blocking::may_block;
use crate::state::{Handle, Inner, Input, Record, Run, View};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::{mpsc, watch};

/// More callers than this wait in turn.
const INBOX_MAX: usize = 32;

/// A container as its directory has it.
pub struct Stored {
    pub record: Record,
    pub run: Run,
    pub dir: PathBuf,
}

/// Starts the actor; it lives until its container is gone or every handle is.
pub fn spawn(services: &Arc<Services>, stored: Stored) -> Handle {
    let Stored { record, run, dir } = stored;
    let run_dir = services.directories.runs.join(&record.id);
    let record = Arc::new(record);
    let first = View {
        record: record.clone(),
        state: run.state.clone(),
        endpoints: Arc::new(run.endpoints.clone()),
        health: run.health.clone().map(Arc::new),
        shim: None,
        gone: false,
    };
    let (view, window) = watch::channel(Arc::new(first));
    let (inbox, receiver) = mpsc::channel::<Input>(INBOX_MAX);
    let waiting = Arc::new(crate::state::Waiting::default());
    let unsaved = Arc::new(AtomicBool::new(false));
    let inner = Inner {
        id: record.id.clone(),
        dir: dir.clone(),
        run_dir: run_dir.clone(),
        inbox,
        view: window,
        waiting: waiting.clone(),
        extra_probe: Default::default(),
        shown: Default::default(),
        unsaved: unsaved.clone(),
    };
    let actor = Actor {
        services: services.clone(),
        dir,
        run_dir,
        record,
        run,
        process: None,
        waiters: Default::default(),
        view,
        waiting,
        retry_save_at: None,
        unsaved,
    };
    shoal_node_spawn::spawn(may_block(actor.serve(receiver)));
    Handle {
        inner: Arc::new(inner),
    }
}
