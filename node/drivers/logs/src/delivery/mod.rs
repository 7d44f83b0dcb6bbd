//! Drivers that send a log elsewhere: one file each, all of the same shape. They run in the daemon, each on a thread that may
//! wait for its sink; the container never does, since the shim writes to a bounded file that is read here.

mod aws_credentials;
mod awslogs;
mod datagram;
mod fifo;
mod fluentd;
mod frame;
mod gcplogs;
mod gelf;
mod http;
mod journald;
#[cfg(test)]
mod mock;
mod splunk;
mod stream;
mod syslog;
mod tls;

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use crate::record::Entry;
pub use fifo::{FIFO_DIRECTORY, Fifo};
pub use frame::decode_frames;
pub use shoal_api_outbound::Proxies;

/// For connecting, and for a write that makes no progress.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// What a sink is told of the container besides its output.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct About {
    pub id: String,
    /// Without a slash.
    pub name: String,
    pub image_id: String,
    pub image_name: String,
    /// With its arguments.
    pub command: String,
    /// RFC 3339.
    pub created: String,
    pub hostname: String,
    pub tag: String,
    /// Labels and environment that the options ask for.
    pub extra: BTreeMap<String, String>,
}

/// A connection to a log service. It queues nothing: the log file is the queue.
pub trait Sink: Send {
    /// Sends one or more records from the start of `entries`, which is not empty, and returns when the service has them or
    /// has refused them for good. An error is temporary: the next call must start with the same records.
    fn send(&mut self, entries: &[Entry]) -> io::Result<Sent>;

    /// Announces a run of the container, unless that has been done. An error of the kind `InvalidInput` is a refusal.
    fn open(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Announces the end of a run.
    fn close(&mut self) {}

    /// How long a record should wait for others to share a request with.
    fn batch_delay(&self) -> Duration {
        Duration::ZERO
    }
}

/// The result of one [`Sink::send`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sent {
    /// Records that need not be sent again, counted from the first. At least one.
    pub records: usize,
    /// Those among them that will never arrive.
    pub refused: Option<Refused>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    pub records: u64,
    pub bytes: u64,
    pub reason: String,
}

impl Sent {
    fn accepted(records: usize) -> Sent {
        Sent {
            records,
            refused: None,
        }
    }

    fn refused(entries: &[Entry], reason: impl ToString) -> Sent {
        Sent::partly(entries.len(), entries, reason)
    }

    fn partly<'a>(
        records: usize,
        refused: impl IntoIterator<Item = &'a Entry>,
        reason: impl ToString,
    ) -> Sent {
        let sizes: Vec<u64> = refused.into_iter().map(|entry| entry.line.len() as u64).collect();
        Sent {
            records,
            refused: (!sizes.is_empty()).then(|| Refused {
                records: sizes.len() as u64,
                bytes: sizes.iter().sum(),
                reason: reason.to_string(),
            }),
        }
    }
}

/// The sink that options describe. It connects at the first record. The text is Docker's refusal.
pub fn sink(
    driver: &str,
    options: &BTreeMap<String, String>,
    about: About,
    proxies: &Proxies,
) -> Result<Box<dyn Sink>, String> {
    Ok(match driver {
        "syslog" => Box::new(syslog::Syslog::new(options, about)?),
        "gelf" => Box::new(gelf::Gelf::new(options, about)?),
        "fluentd" => Box::new(fluentd::Fluentd::new(options, about)?),
        "journald" => Box::new(journald::Journald::new(about)?),
        "awslogs" => Box::new(awslogs::Awslogs::new(options, about, proxies)?),
        "gcplogs" => Box::new(gcplogs::Gcplogs::new(options, about, proxies)?),
        "splunk" => Box::new(splunk::Splunk::new(options, about, proxies)?),
        other => return Err(format!("no log driver named '{other}'")),
    })
}

/// The line without its newline, as text.
fn text(entry: &Entry) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(entry.line.strip_suffix(b"\n").unwrap_or(&entry.line))
}

/// A TCP connection that does not wait for ever.
fn dial(address: &str) -> io::Result<std::net::TcpStream> {
    use std::net::ToSocketAddrs;
    let mut last = io::Error::new(io::ErrorKind::NotFound, format!("{address} has no address"));
    for address in address.to_socket_addrs()? {
        match std::net::TcpStream::connect_timeout(&address, SEND_TIMEOUT) {
            Ok(stream) => {
                stream.set_write_timeout(Some(SEND_TIMEOUT))?;
                stream.set_read_timeout(Some(SEND_TIMEOUT))?;
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(io::Error::new(
        last.kind(),
        format!("connect to {address}: {last}"),
    ))
}

/// Splits `proto://rest`.
fn scheme(address: &str) -> Option<(&str, &str)> {
    address.split_once("://")
}

/// The host of `host:port`, without the brackets of an IPv6 address.
fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}
