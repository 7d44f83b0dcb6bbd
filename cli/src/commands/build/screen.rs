//! Prints a build to standard error: redrawn in place on a terminal, line by line elsewhere.

use super::steps::{Change, State, Steps, TAIL_LINES};
use super::view::{self, Row};
use crate::terminal::colour::Colour;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{IsTerminal, stderr};
use std::rc::Rc;
use std::time::Duration;

/// In a wider terminal a step's time would stand too far from its name.
const WIDTH_MAX: usize = 120;

pub struct Screen {
    mode: Mode,
    coloured: bool,
    board: Rc<RefCell<Board>>,
    /// Distinguishes it from the builds that share its board.
    name: Option<String>,
    /// The title and the plain lines so far, while the build may still come wholly from the cache.
    held: Option<Vec<String>>,
}

/// The redrawn rows at the end of the terminal, which concurrent builds share.
#[derive(Default)]
pub struct Board {
    /// Rows that the next frame replaces.
    drawn: usize,
    /// By the screen's name.
    panels: BTreeMap<Option<String>, Vec<String>>,
}

impl Board {
    fn draw(&mut self, rows: &[String]) {
        let up = "\x1b[A".repeat(std::mem::replace(&mut self.drawn, rows.len()));
        let lines: String = rows.iter().map(|row| format!("{row}\x1b[K\n")).collect();
        // Wrapping is off meanwhile: a row with wide characters must still take one line. One write keeps it from flickering.
        let frame = format!("\x1b[?7l\r{up}{lines}\x1b[J\x1b[?7h");
        eprint!("{frame}");
    }
}

#[derive(PartialEq, Eq)]
enum Mode {
    Terminal,
    Plain,
    Quiet,
}

impl Screen {
    pub fn new(progress: Option<&str>, quiet: bool) -> Screen {
        let variable = |name| std::env::var(name).unwrap_or_default();
        let mode = match progress {
            _ if quiet => Mode::Quiet,
            Some("tty") => Mode::Terminal,
            Some("auto") | None if stderr().is_terminal() && variable("TERM") != "dumb" => Mode::Terminal,
            _ => Mode::Plain,
        };
        Screen {
            coloured: mode == Mode::Terminal && variable("NO_COLOR").is_empty(),
            mode,
            board: Rc::default(),
            name: None,
            held: None,
        }
    }

    /// Leaves nothing but warnings of a build that comes wholly from the cache, and gives any other a title.
    pub fn unless_cached(self, title: String) -> Screen {
        let held = (self.mode != Mode::Quiet).then(|| vec![title]);
        Screen { held, ..self }
    }

    /// Shares the terminal with other builds. In a log each line begins with `name`.
    pub fn beside_others(self, board: &Rc<RefCell<Board>>, name: &str) -> Screen {
        let (board, name) = (board.clone(), Some(name.to_owned()));
        Screen { board, name, ..self }
    }

    pub fn sending(&mut self, bytes: u64, now: Duration) {
        self.replace(&[view::sending(bytes, now)]);
    }

    pub fn draw(&mut self, steps: &Steps, now: Duration) {
        let (width, mut height) = size();
        if self.name.is_some() {
            height = (height / self.board.borrow().panels.len().max(1)).saturating_sub(1);
        }
        self.replace(&view::rows(steps, now, width, height));
    }

    pub fn tell(&mut self, steps: &Steps, change: &Change) {
        let has_heading = self.mode == Mode::Terminal && self.name.is_some();
        if let Some(held) = self.held.take_if(|_| steps.has_work()).filter(|_| !has_heading) {
            self.leave(&[]);
            held.iter().for_each(|line| eprintln!("{line}"));
        }
        if self.mode != Mode::Plain {
            return;
        }
        let line = match *change {
            Change::Line(at, ref line) => format!("#{at} {line}"),
            Change::State(at) => match &steps.all[at] {
                step if !view::is_shown(step, Duration::ZERO) => return,
                step if step.state == State::Running => format!("#{at} {}", step.name),
                step => {
                    let (result, time) = view::outcome(step);
                    format!("#{at} {}: {result} {time}", step.name).trim_end().into()
                }
            },
        };
        let line = self.named(line);
        match &mut self.held {
            Some(held) => held.push(line),
            None => eprintln!("{line}"),
        }
    }

    /// Leaves all steps on the screen, then the warnings and the output of a step that failed.
    pub fn end(&mut self, steps: &Steps, now: Duration) {
        match self.held {
            Some(_) => self.leave(&[]),
            None => self.leave(&self.panel(&view::rows(steps, now, size().0, usize::MAX))),
        }
        for warning in steps.warnings.iter().filter(|_| self.mode != Mode::Quiet) {
            eprintln!(
                "{}",
                self.painted(&Row(Colour::Yellow, self.named(format!("WARNING: {warning}"))))
            );
        }
        let failed = steps
            .all
            .iter()
            .filter(|step| step.state == State::Failed && !step.tail.is_empty());
        for step in failed.filter(|_| self.mode != Mode::Plain) {
            eprintln!(
                "\n{}",
                self.painted(&Row(Colour::Red, format!("Output of {}", step.name)))
            );
            if step.tail.len() == TAIL_LINES {
                eprintln!("(its last {TAIL_LINES} lines; --progress plain prints all)");
            }
            step.tail.iter().for_each(|line| eprintln!("  {line}"));
        }
    }

    /// Whether `replace` can show this many rows.
    pub fn can_redraw(&self, rows: usize) -> bool {
        self.mode == Mode::Terminal && rows <= size().1
    }

    pub fn replace(&mut self, rows: &[Row]) {
        if self.mode != Mode::Terminal {
            return;
        }
        let mut board = self.board.borrow_mut();
        board.panels.insert(self.name.clone(), self.panel(rows));
        let rows = board.panels.values().flatten().take(size().1);
        let rows: Vec<String> = rows.cloned().collect();
        board.draw(&rows);
    }

    /// Prints a line that later frames do not replace.
    pub fn note(&mut self, line: &str) {
        self.leave(&[]);
        eprintln!("{line}");
    }

    /// Replaces the board with rows that stay. Other builds appear below them with their next frame.
    fn leave(&self, rows: &[String]) {
        if self.mode == Mode::Terminal {
            let mut board = self.board.borrow_mut();
            board.panels.remove(&self.name);
            board.draw(rows);
            board.drawn = 0;
        }
    }

    fn panel(&self, rows: &[Row]) -> Vec<String> {
        let heading = self.name.iter().map(|name| format!("Building {name}"));
        heading.chain(rows.iter().map(|row| self.painted(row))).collect()
    }

    fn named(&self, line: String) -> String {
        match &self.name {
            Some(name) => format!("{name} | {line}"),
            None => line,
        }
    }

    fn painted(&self, Row(colour, text): &Row) -> String {
        match self.coloured {
            true => format!("\x1b[{}m{text}\x1b[0m", *colour as u8),
            false => text.clone(),
        }
    }
}

/// Columns and rows that a frame may fill. The last of each is the cursor's.
fn size() -> (usize, usize) {
    let known =
        shoal_cli_platform::terminal::error_size().filter(|(rows, columns)| *columns > 1 && *rows > 1);
    let (rows, columns) = known.unwrap_or((24, 80));
    (usize::from(columns - 1).min(WIDTH_MAX), usize::from(rows - 1))
}
