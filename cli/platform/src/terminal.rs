//! The user's terminal: modes, size, and a container's bytes on it.

use crate::system::terminal as system;
use std::io::{self, IsTerminal, Write, stderr, stdin, stdout};
pub use system::{Raw, Resizes, copy_input, is_foreground};
use tokio::io::{AsyncWrite, AsyncWriteExt};

/// Rows and columns of standard output, if it is a terminal.
pub fn size() -> Option<(u16, u16)> {
    system::size(stdout()).filter(|(rows, _)| *rows > 0)
}

/// Rows and columns of standard error, if it is a terminal.
pub fn error_size() -> Option<(u16, u16)> {
    system::size(stderr()).filter(|(rows, _)| *rows > 0)
}

/// Reads a line without showing it.
pub fn hidden_line(prompt: &str) -> io::Result<String> {
    let hidden = Raw::without_echo()?;
    write!(stdout(), "{prompt}")?;
    stdout().flush()?;
    let mut line = String::new();
    let read = stdin().read_line(&mut line);
    drop(hidden);
    println!();
    read.map(|_| line.trim_end_matches(['\r', '\n']).to_owned())
}

/// A standard stream for arbitrary bytes. Writing invalid UTF-8 to a Windows console fails, so there it is replaced.
pub struct Output {
    stream: Box<dyn AsyncWrite + Send + Unpin>,
    /// On such a console, the start of a character that the next write completes.
    incomplete: Option<Vec<u8>>,
}

impl Output {
    pub fn stdout() -> Output {
        Output::new(Box::new(tokio::io::stdout()), stdout())
    }

    pub fn stderr() -> Output {
        Output::new(Box::new(tokio::io::stderr()), stderr())
    }

    fn new(stream: Box<dyn AsyncWrite + Send + Unpin>, handle: impl IsTerminal) -> Output {
        Output {
            stream,
            incomplete: (cfg!(windows) && handle.is_terminal()).then(Vec::new),
        }
    }

    pub async fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.incomplete {
            Some(incomplete) => self.stream.write_all(decode(incomplete, bytes).as_bytes()).await,
            None => self.stream.write_all(bytes).await,
        }
    }

    pub async fn flush(&mut self) -> io::Result<()> {
        self.stream.flush().await
    }
}

fn decode(incomplete: &mut Vec<u8>, bytes: &[u8]) -> String {
    incomplete.extend_from_slice(bytes);
    let kept = incomplete
        .utf8_chunks()
        .last()
        .map_or(0, |chunk| chunk.invalid().len());
    let complete = incomplete.drain(..incomplete.len() - kept);
    String::from_utf8_lossy(complete.as_slice()).into_owned()
}

#[cfg(test)]
mod tests {
    #[test]
    fn characters_survive_any_split() {
        let bytes = ["aé€🐟".as_bytes(), b"\xff\xe2z"].concat();
        for length in 1..=bytes.len() {
            let mut incomplete = Vec::new();
            let text: String = bytes
                .chunks(length)
                .map(|chunk| super::decode(&mut incomplete, chunk))
                .collect();
            assert_eq!(text, String::from_utf8_lossy(&bytes));
        }
    }
}
