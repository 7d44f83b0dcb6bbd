//! `logs`, and the part of it that services share.

use crate::commands::shared_args;
use crate::format::duration_of;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use crate::terminal::{demultiplex, passthrough};
use anyhow::{Result, ensure};
use clap::{ArgMatches, Command};
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{StreamExt, TryStreamExt};
use serde_json::Value as Json;
use shoal_api_client::query;
use std::time::{SystemTime, UNIX_EPOCH};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::io::{AsyncBufReadExt, AsyncReadExt};
use tokio_util::io::StreamReader;

const LINE_BYTES_MAX: u64 = 16 << 20;
/// The stream that carries the daemon's own errors.
const ERROR_STREAM: u8 = 3;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "logs"],
        also: &[&["logs"]],
        about: "Print a container's output",
        args: |c| args(name(c, "CONTAINER")),
        run: |s, m| {
            Box::pin(async move {
                let id = object(m, "name")?;
                let info: Json = s.client.get(&format!("/containers/{id}/json")).await?;
                show(
                    s,
                    m,
                    &format!("/containers/{id}/logs"),
                    info["Config"]["Tty"] == true,
                )
                .await
            })
        },
    }
}

pub fn args(command: Command) -> Command {
    command
        .arg(switch(
            "details",
            "Also show the labels and environment variables selected with --log-opt",
        ))
        .arg(switch("follow", "Keep printing new lines").short('f'))
        .arg(shared_args::since())
        .arg(shared_args::until())
        .arg(
            one("tail", "string", "Print only the last N lines")
                .short('n')
                .default_value("all"),
        )
        .arg(switch("timestamps", "Prefix each line with its time").short('t'))
}

pub async fn show(s: &Session, m: &ArgMatches, path: &str, tty: bool) -> Result<u8> {
    print(
        s,
        &query(&selection(m, path), &[("details", flag(m, "details"))]),
        tty,
    )
    .await
}

/// Appends the query for all flags but `--details`.
pub fn selection(m: &ArgMatches, path: &str) -> String {
    let (since, until) = (moment(text(m, "since")), moment(text(m, "until")));
    query(
        path,
        &[
            ("stdout", "1"),
            ("stderr", "1"),
            ("follow", flag(m, "follow")),
            ("timestamps", flag(m, "timestamps")),
            ("tail", text(m, "tail").unwrap_or("all")),
            ("since", &since),
            ("until", &until),
        ],
    )
}

/// Prints the log at `path`, which includes the query.
pub async fn print(s: &Session, path: &str, tty: bool) -> Result<u8> {
    let (_, stream) = s.client.download(path).await?;
    let reader = StreamReader::new(stream.map_err(std::io::Error::other));
    if tty {
        passthrough(reader).await?;
    } else {
        demultiplex(reader, false).await?;
    }
    Ok(0)
}

/// The lines of a service's or task's log, each with whether it is from standard error. The daemon sends one frame for each
/// line, or plain lines for a task with a terminal.
pub async fn lines(
    s: &Session,
    path: &str,
    tty: bool,
) -> Result<LocalBoxStream<'static, Result<(bool, Vec<u8>)>>> {
    let (_, bytes) = s.client.download(path).await?;
    let reader = StreamReader::new(bytes.map_err(std::io::Error::other));
    let lines = stream::try_unfold(reader, move |mut reader| async move {
        if reader.fill_buf().await?.is_empty() {
            return Ok(None);
        }
        let (mut line, mut is_stderr) = (Vec::new(), false);
        if tty {
            (&mut reader)
                .take(LINE_BYTES_MAX)
                .read_until(b'\n', &mut line)
                .await?;
        } else {
            let [kind, ..] = reader.read_u32().await?.to_be_bytes();
            is_stderr = kind == 2;
            let length = u64::from(reader.read_u32().await?);
            ensure!(length <= LINE_BYTES_MAX, "a line has {length} bytes");
            (&mut reader).take(length).read_to_end(&mut line).await?;
            ensure!(kind != ERROR_STREAM, "{}", String::from_utf8_lossy(&line).trim());
        }
        Ok(Some(((is_stderr, line), reader)))
    });
    Ok(lines.boxed_local())
}

/// The local zone's offset at a time on its clock, such as `+09:00`.
fn local_offset(time: &str) -> Option<String> {
    let time: chrono::NaiveDateTime = time.parse().ok()?;
    // The hour that summer time skips has no offset.
    let local = time
        .and_local_timezone(chrono::Local)
        .earliest()
        .unwrap_or_else(chrono::Local::now);
    Some(local.offset().to_string())
}

/// `42m` is so long ago; a date is itself, in seconds since the epoch; a number is taken as it is.
pub fn moment(value: Option<&str>) -> String {
    let Some(value) = value else { return String::new() };
    if let Ok(nanos) = duration_of(value)
        && value != "0"
    {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |d| d.as_nanos());
        let then = (now as i128 - i128::from(nanos)).max(0);
        return format!("{}.{:09}", then / 1_000_000_000, then % 1_000_000_000);
    }
    let (date, rest) = value.split_at_checked("2026-01-31".len()).unwrap_or_default();
    let (time, zone) = rest
        .find(['Z', '+', '-'])
        .map_or((rest, ""), |at| rest.split_at(at));
    let zeros = "T00:00:00".get(time.len()..).unwrap_or_default();
    let local = if zone.is_empty() && is_docker() {
        local_offset(&format!("{date}{time}{zeros}"))
    } else {
        None
    };
    let zone = local
        .as_deref()
        .unwrap_or(if zone.is_empty() { "Z" } else { zone });
    match OffsetDateTime::parse(&format!("{date}{time}{zeros}{zone}"), &Rfc3339) {
        Ok(at) => format!("{}.{:09}", at.unix_timestamp(), at.nanosecond()),
        // The daemon refuses what is no time.
        Err(_) => value.to_owned(),
    }
}
