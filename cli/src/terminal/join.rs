//! Copying between our standard streams and a taken-over connection.

use anyhow::{Context, Result, bail, ensure};
use shoal_api_client::Attachment;
use shoal_cli_platform::terminal::{Output, copy_input};
use std::future::pending;
use std::io::IsTerminal;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The error for a stream that ends early.
pub const INCOMPLETE: &str = "the connection to the daemon ended early, as it does when the daemon restarts: input and output may be incomplete. Check whether the process still runs, then repeat the command";

/// The stream number of the end frame.
const END: u8 = 4;
const INPUT_BYTES: usize = 64 << 10;

/// Copies standard input to the stream (if `input`), the stream to standard output and error, until the stream ends.
pub async fn join(attachment: Attachment, input: bool, tty: bool) -> Result<()> {
    let Attachment {
        stream,
        has_end_frame,
    } = attachment;
    let (read, write) = tokio::io::split(stream);
    let output = async {
        match tty && !has_end_frame {
            true => passthrough(read).await,
            false => demultiplex(read, has_end_frame).await,
        }
    };
    // Without input our half stays open: some daemons take a closed half for a client that has gone.
    tokio::select! {
        result = output => result,
        Err(error) = send_input(write), if input => Err(error),
    }
}

/// Returns only if standard input cannot be read. A failed write is no error: a process need not read all its input.
async fn send_input(mut stream: impl AsyncWrite + Unpin) -> Result<()> {
    let (mut near, mut far) = tokio::io::duplex(INPUT_BYTES);
    let reading = async move {
        let is_terminal = std::io::stdin().is_terminal();
        match copy_input(&mut near).await {
            // A terminal that is closed fails in place of an end.
            Err(_) if is_terminal => Ok(()),
            read => read.context("could not read standard input"),
        }
    };
    let sending = async {
        let _ = tokio::io::copy(&mut far, &mut stream).await;
        // Half-closed: the process sees the end of its input, its output still comes.
        let _ = stream.shutdown().await;
        pending::<Result<()>>().await
    };
    tokio::try_join!(reading, sending).map(drop)
}

pub async fn passthrough(mut read: impl AsyncRead + Unpin) -> Result<()> {
    let mut out = Output::stdout();
    let mut buffer = vec![0; 32 << 10];
    loop {
        let n = read.read(&mut buffer).await?;
        if n == 0 {
            return Ok(());
        }
        out.write_all(&buffer[..n]).await?;
        out.flush().await?;
    }
}

/// Splits Docker's frames: one byte of stream number, three zeros, a big-endian length, then that many bytes.
pub async fn demultiplex(mut read: impl AsyncRead + Unpin, has_end_frame: bool) -> Result<()> {
    let (mut out, mut err) = (Output::stdout(), Output::stderr());
    let mut head = [0; 8];
    let mut buffer = vec![0; 32 << 10];
    loop {
        let count = read.read(&mut head).await?;
        if count == 0 {
            ensure!(!has_end_frame, INCOMPLETE);
            return Ok(());
        }
        read.read_exact(&mut head[count..]).await.context(INCOMPLETE)?;
        if has_end_frame && head[0] == END {
            return Ok(());
        }
        let mut left = u32::from_be_bytes([head[4], head[5], head[6], head[7]]) as usize;
        while left > 0 {
            let want = left.min(buffer.len());
            let n = read.read(&mut buffer[..want]).await?;
            ensure!(n > 0, INCOMPLETE);
            left -= n;
            match head[0] {
                0 | 1 => out.write_all(&buffer[..n]).await?,
                2 => err.write_all(&buffer[..n]).await?,
                3 => bail!(
                    "error from daemon in stream: {}",
                    String::from_utf8_lossy(&buffer[..n])
                ),
                other => bail!("unrecognized stream: {other}"),
            }
        }
        out.flush().await?;
        err.flush().await?;
    }
}
