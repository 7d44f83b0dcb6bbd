//! Consoles, in their virtual terminal modes.

use super::ffi::check;
use std::io::{self, IsTerminal, stderr, stdin, stdout};
use std::os::windows::io::AsRawHandle;
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use windows_sys::Win32::System::Console::{
    CONSOLE_SCREEN_BUFFER_INFO, DISABLE_NEWLINE_AUTO_RETURN, ENABLE_ECHO_INPUT, ENABLE_LINE_INPUT,
    ENABLE_PROCESSED_INPUT, ENABLE_PROCESSED_OUTPUT, ENABLE_VIRTUAL_TERMINAL_INPUT,
    ENABLE_VIRTUAL_TERMINAL_PROCESSING, GetConsoleMode, GetConsoleScreenBufferInfo, ReadConsoleW,
    SetConsoleMode,
};

const RESIZE_INTERVAL: Duration = Duration::from_millis(250);

/// The modes to restore.
pub struct Raw {
    input: u32,
    output: Option<u32>,
}

impl Raw {
    pub fn enter() -> Option<Raw> {
        let cooked = ENABLE_ECHO_INPUT | ENABLE_LINE_INPUT | ENABLE_PROCESSED_INPUT;
        Some(Raw {
            input: change_mode(stdin(), |mode| (mode & !cooked) | ENABLE_VIRTUAL_TERMINAL_INPUT).ok()?,
            output: change_mode(stdout(), |mode| mode | DISABLE_NEWLINE_AUTO_RETURN).ok(),
        })
    }

    pub(crate) fn without_echo() -> io::Result<Raw> {
        let input = change_mode(stdin(), |mode| mode & !ENABLE_ECHO_INPUT)?;
        Ok(Raw { input, output: None })
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        let _ = change_mode(stdin(), |_| self.input);
        let _ = change_mode(stdout(), |mode| self.output.unwrap_or(mode));
    }
}

/// Polls, because the console reports a new size only among the input events, which a read of text discards.
pub struct Resizes(Option<(u16, u16)>);

impl Resizes {
    pub fn watch() -> io::Result<Resizes> {
        Ok(Resizes(size(stdout())))
    }

    pub async fn wait(&mut self) {
        let previous = self.0;
        while self.0 == previous {
            tokio::time::sleep(RESIZE_INTERVAL).await;
            self.0 = size(stdout());
        }
    }
}

pub fn size(stream: impl AsRawHandle) -> Option<(u16, u16)> {
    let mut info = CONSOLE_SCREEN_BUFFER_INFO::default();
    // SAFETY: `info` is writable, and a handle that is not a console's only makes the call fail.
    check(unsafe { GetConsoleScreenBufferInfo(stream.as_raw_handle(), &mut info) }).ok()?;
    let window = info.srWindow;
    Some((
        window.Bottom.abs_diff(window.Top) + 1,
        window.Right.abs_diff(window.Left) + 1,
    ))
}

pub fn is_foreground() -> bool {
    stdin().is_terminal()
}

pub async fn copy_input(to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    if !mode(&stdin()).is_ok_and(|mode| mode & ENABLE_LINE_INPUT == 0) {
        return tokio::io::copy(&mut tokio::io::stdin(), to).await.map(drop);
    }
    loop {
        let keys = tokio::task::spawn_blocking(read_keys).await??;
        to.write_all(keys.as_bytes()).await?;
        to.flush().await?;
    }
}

/// The standard library reports Ctrl-Z as the end of the input, but in raw mode it is a key.
fn read_keys() -> io::Result<String> {
    let (mut units, mut buffer, mut count) = (Vec::new(), [0u16; 1024], 0);
    // A read may end after the first half of a surrogate pair.
    while matches!(units.last(), None | Some(0xd800..0xdc00)) {
        // SAFETY: the buffer has the stated number of units, and the last argument is optional.
        check(unsafe {
            ReadConsoleW(
                stdin().as_raw_handle(),
                buffer.as_mut_ptr().cast(),
                buffer.len() as u32,
                &mut count,
                std::ptr::null(),
            )
        })?;
        units.extend_from_slice(&buffer[..count as usize]);
    }
    Ok(String::from_utf16_lossy(&units))
}

/// Not undone at exit, since another command of the same pipeline may still need it.
pub fn enable_escape_sequences() {
    let enable = |mode| mode | ENABLE_PROCESSED_OUTPUT | ENABLE_VIRTUAL_TERMINAL_PROCESSING;
    let _ = change_mode(stdout(), enable);
    let _ = change_mode(stderr(), enable);
}

fn mode(stream: &impl AsRawHandle) -> io::Result<u32> {
    let mut mode = 0;
    // SAFETY: `mode` is writable, and a handle that is not a console's only makes the call fail.
    check(unsafe { GetConsoleMode(stream.as_raw_handle(), &mut mode) })?;
    Ok(mode)
}

/// Returns the previous mode.
fn change_mode(stream: impl AsRawHandle, edit: impl FnOnce(u32) -> u32) -> io::Result<u32> {
    let previous = mode(&stream)?;
    // SAFETY: the handle is a console's, since it has a mode.
    check(unsafe { SetConsoleMode(stream.as_raw_handle(), edit(previous)) })?;
    Ok(previous)
}
