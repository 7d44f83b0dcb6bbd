//! Progress: one line per step, which a terminal shows with a spinner and the current activity.

use anyhow::{Context, Result};
use std::io::{IsTerminal, Write, stdout};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const RED: u8 = 31;
const GREEN: u8 = 32;

fn paint(colour: u8, text: &str) -> String {
    if stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty()) {
        return format!("\x1b[{colour}m{text}\x1b[0m");
    }
    text.to_owned()
}

pub struct Step {
    title: String,
    began: Instant,
    activity: SyncSender<String>,
    display: JoinHandle<()>,
}

impl Step {
    pub fn run<T>(title: &str, work: impl FnOnce(&Step) -> Result<T>) -> Result<T> {
        let step = Step::start(title);
        let result = work(&step);
        step.finish(result)
    }

    pub fn start(title: &str) -> Step {
        let (activity, updates) = sync_channel(16);
        let (began, shown) = (Instant::now(), title.to_owned());
        let display = std::thread::spawn(move || display(&shown, began, &updates));
        Step {
            title: title.to_owned(),
            began,
            activity,
            display,
        }
    }

    pub fn show(&self, activity: &str) {
        let _ = self.activity.send(activity.replace(char::is_control, " "));
    }

    pub fn finish<T>(self, result: Result<T>) -> Result<T> {
        drop(self.activity);
        let _ = self.display.join();
        let mark = if result.is_ok() {
            paint(GREEN, "✓")
        } else {
            paint(RED, "✗")
        };
        println!(
            "{mark} {} ({:.1}s)",
            self.title,
            self.began.elapsed().as_secs_f64()
        );
        result
    }
}

fn display(title: &str, began: Instant, updates: &Receiver<String>) {
    const FRAMES: [char; 8] = ['⠋', '⠙', '⠸', '⢰', '⣠', '⣄', '⡆', '⠇'];
    let (terminal, mut activity, mut next_report) = (stdout().is_terminal(), String::new(), 2);
    loop {
        match updates.recv_timeout(Duration::from_millis(100)) {
            Ok(update) => activity = update,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
        let elapsed = began.elapsed();
        let line = format!("{title} ({}s) {activity}", elapsed.as_secs());
        if terminal {
            let columns = rustix::termios::tcgetwinsize(stdout()).map_or(0, |size| usize::from(size.ws_col));
            let frame = FRAMES[elapsed.subsec_millis() as usize / 125];
            print!(
                "\r\x1b[2K{frame} {line:.width$}",
                width = if columns > 10 { columns - 3 } else { 77 }
            );
            let _ = stdout().flush();
        } else if elapsed.as_secs() >= next_report {
            println!("  {}", line.trim_end());
            next_report += 15;
        }
    }
    if terminal {
        print!("\r\x1b[2K");
    }
}

/// Repeats `check` until it succeeds, at intervals that grow to a second. The error is that of the last attempt.
pub fn wait<T>(timeout: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        let result = check();
        if result.is_ok() || began.elapsed() >= timeout {
            return result.with_context(|| format!("timed out after {} s", timeout.as_secs()));
        }
        std::thread::sleep(
            began
                .elapsed()
                .clamp(Duration::from_millis(20), Duration::from_secs(1)),
        );
    }
}
