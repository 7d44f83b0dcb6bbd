//! Terminals, through termios.

use rustix::termios::{self, LocalModes, OptionalActions, Termios};
use std::io::{self, stdin};
use std::os::fd::AsFd;
use tokio::io::AsyncWrite;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// A changed mode of the terminal. Dropping it restores the previous one.
pub struct Raw(Termios);

impl Raw {
    /// Returns `None` if standard input is not a terminal.
    pub fn enter() -> Option<Raw> {
        Raw::change(OptionalActions::Now, Termios::make_raw).ok()
    }

    pub(crate) fn without_echo() -> io::Result<Raw> {
        Raw::change(OptionalActions::Flush, |mode| {
            mode.local_modes.remove(LocalModes::ECHO)
        })
    }

    fn change(when: OptionalActions, edit: fn(&mut Termios)) -> io::Result<Raw> {
        let saved = termios::tcgetattr(stdin())?;
        let mut mode = saved.clone();
        edit(&mut mode);
        termios::tcsetattr(stdin(), when, &mode)?;
        Ok(Raw(saved))
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}

/// Changes of the terminal's size.
pub struct Resizes(Signal);

impl Resizes {
    pub fn watch() -> io::Result<Resizes> {
        signal(SignalKind::window_change()).map(Resizes)
    }

    pub async fn wait(&mut self) {
        self.0.recv().await;
    }
}

pub fn size(stream: impl AsFd) -> Option<(u16, u16)> {
    termios::tcgetwinsize(stream)
        .ok()
        .map(|size| (size.ws_row, size.ws_col))
}

/// Checks that standard input is a terminal, and that reading it would not stop this job.
pub fn is_foreground() -> bool {
    termios::tcgetpgrp(stdin()) == Ok(rustix::process::getpgrp())
}

/// Copies standard input until it ends.
pub async fn copy_input(to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    tokio::io::copy(&mut tokio::io::stdin(), to).await.map(drop)
}
