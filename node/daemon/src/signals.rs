//! The daemon's signals, as supervisors of dockerd use them.
//!
//! SIGINT and SIGTERM end it; a third SIGINT ends it hard. SIGHUP reloads the configuration. SIGUSR1 and SIGQUIT write
//! what the daemon is doing to its log and go on. SIGPWR ends it as for a shutdown of the host, for init systems other than
//! systemd.

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

pub struct Signals {
    int: Signal,
    term: Signal,
    pwr: Signal,
    hup: Signal,
    usr1: Signal,
    quit: Signal,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Stop,
    HostShutdown,
    Reload,
    Report,
}

impl Signals {
    pub fn new() -> std::io::Result<Signals> {
        Ok(Signals {
            int: signal(SignalKind::interrupt())?,
            term: signal(SignalKind::terminate())?,
            pwr: signal(SignalKind::from_raw(rustix::process::Signal::POWER.as_raw()))?,
            hup: signal(SignalKind::hangup())?,
            usr1: signal(SignalKind::user_defined1())?,
            quit: signal(SignalKind::quit())?,
        })
    }

    pub async fn next(&mut self) -> Action {
        tokio::select! {
            _ = self.int.recv() => Action::Stop,
            _ = self.term.recv() => Action::Stop,
            _ = self.pwr.recv() => Action::HostShutdown,
            _ = self.hup.recv() => Action::Reload,
            _ = self.usr1.recv() => Action::Report,
            _ = self.quit.recv() => Action::Report,
        }
    }

    /// While the daemon ends: two further SIGINTs end it at once.
    pub async fn impatient(mut self, done: CancellationToken) {
        for _ in 0..2 {
            tokio::select! {
                _ = self.int.recv() => tracing::warn!("received another interrupt; one more forces the daemon to exit"),
                () = done.cancelled() => return,
            }
        }
        tracing::error!("forced to exit without an orderly shutdown");
        std::process::exit(1);
    }
}
