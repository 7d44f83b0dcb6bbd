//! Syslog, over UDP, TCP or a unix socket, in Docker's four formats.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, SystemTime};

use super::datagram::Datagrams;
use super::stream::{ByteStream, Target, Transport};
use super::tls::Trust;
use super::{About, Sent, Sink, scheme, text};
use crate::record::{Entry, Stream};
use crate::stamp::{civil_parts, rfc3339_nano_fixed};

const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp", "",
    "", "", "", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
];
const MONTHS: [&str; 12] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Unix,
    Rfc3164,
    Rfc5424,
    Rfc5424Micro,
}

pub(super) struct Syslog {
    transport: Transport,
    /// The path of a unix socket, which may be of either type.
    unix: Option<String>,
    encoder: Encoder,
}

struct Encoder {
    format: Format,
    /// Each message is preceded by its length (RFC 5425, section 4.3).
    octet_counting: bool,
    facility: u8,
    about: About,
}

impl Syslog {
    pub fn new(options: &BTreeMap<String, String>, about: About) -> Result<Syslog, String> {
        let get = |key: &str| options.get(key).map(String::as_str).unwrap_or("");
        let address = match get("syslog-address") {
            "" => Some(("unix", "/dev/log")),
            address => scheme(address),
        };
        let transport = match address {
            Some(("udp", rest)) => Transport::Datagrams(Datagrams::udp(&with_port(rest, 514))),
            Some(("tcp", rest)) => Transport::Stream(ByteStream::new(Target::Tcp(with_port(rest, 514)))),
            Some(("unix" | "unixgram", path)) => Transport::Datagrams(Datagrams::unix(path)),
            Some(("tcp+tls", rest)) => {
                let trust = Trust {
                    authority: get("syslog-tls-ca-cert").into(),
                    certificate: get("syslog-tls-cert").into(),
                    key: get("syslog-tls-key").into(),
                    // Docker looks whether it is there, not what it says.
                    anybody: options.contains_key("syslog-tls-skip-verify"),
                    ..Default::default()
                };
                Transport::Stream(ByteStream::new(Target::Tls(with_port(rest, 514), trust)))
            }
            Some((other, _)) => return Err(format!("unsupported scheme: '{other}'")),
            None => return Err("unsupported scheme: ''".into()),
        };
        let facility = match get("syslog-facility") {
            "" => 3,
            name => match FACILITIES.iter().position(|f| *f == name) {
                Some(number) => number as u8,
                None => name
                    .parse()
                    .ok()
                    .filter(|n| *n <= 23)
                    .ok_or("invalid syslog facility")?,
            },
        };
        let format = match get("syslog-format") {
            "" => Format::Unix,
            "rfc3164" => Format::Rfc3164,
            "rfc5424" => Format::Rfc5424,
            "rfc5424micro" => Format::Rfc5424Micro,
            _ => return Err("Invalid syslog format".into()),
        };
        let (kind, rest) = address.unwrap_or_default();
        Ok(Syslog {
            transport,
            unix: kind.starts_with("unix").then(|| rest.to_owned()),
            encoder: Encoder {
                format,
                octet_counting: kind == "tcp+tls" && matches!(format, Format::Rfc5424 | Format::Rfc5424Micro),
                facility,
                about,
            },
        })
    }
}

impl Encoder {
    fn frame(&self, entry: &Entry) -> Vec<u8> {
        let message = self.message(entry, local_time);
        match self.octet_counting {
            true => format!("{} {message}", message.len()).into_bytes(),
            false => message.into_bytes(),
        }
    }

    fn message(&self, entry: &Entry, local: fn(SystemTime) -> SystemTime) -> String {
        let level = if entry.stream == Stream::Stderr { 3 } else { 6 };
        let priority = self.facility * 8 + level;
        let (tag, host, pid) = (&self.about.tag, &self.about.hostname, std::process::id());
        let text = text(entry);
        match self.format {
            Format::Unix => format!("<{priority}>{} {tag}[{pid}]: {text}\n", short(local(entry.time))),
            Format::Rfc3164 => format!(
                "<{priority}>{} {host} {tag}[{pid}]: {text}\n",
                short(local(entry.time))
            ),
            Format::Rfc5424 | Format::Rfc5424Micro => {
                let mut time = rfc3339_nano_fixed(entry.time);
                time.truncate(if self.format == Format::Rfc5424 { 19 } else { 26 });
                format!("<{priority}>1 {time}Z {host} {tag} {pid} {tag} - {text}\n")
            }
        }
    }
}

impl Sink for Syslog {
    fn send(&mut self, entries: &[Entry]) -> io::Result<Sent> {
        let encoder = &self.encoder;
        let sent = match &mut self.transport {
            Transport::Stream(stream) => stream.send(entries, |entry, out| out.extend(encoder.frame(entry))),
            Transport::Datagrams(socket) => socket.send(&entries[..1], &[encoder.frame(&entries[0])]),
        };
        match (&sent, &self.unix) {
            (Err(error), Some(path)) if error.raw_os_error() == Some(nix::libc::EPROTOTYPE) => {
                if let Transport::Stream(_) = self.transport {
                    self.transport = Transport::Datagrams(Datagrams::unix(path));
                    return sent;
                }
                self.transport = Transport::Stream(ByteStream::new(Target::Unix(path.clone())));
                self.send(entries)
            }
            _ => sent,
        }
    }
}

/// Shifts a time by the host's UTC offset at that moment. The older formats carry no zone, and servers read them as local time.
fn local_time(time: SystemTime) -> SystemTime {
    let offset = chrono::DateTime::<chrono::Local>::from(time)
        .offset()
        .local_minus_utc();
    let shift = Duration::from_secs(offset.unsigned_abs().into());
    match offset < 0 {
        true => time.checked_sub(shift),
        false => time.checked_add(shift),
    }
    .unwrap_or(time)
}

fn with_port(host: &str, port: u16) -> String {
    match host.rsplit_once(':') {
        Some((_, digits)) if digits.parse::<u16>().is_ok() => host.to_owned(),
        _ => format!("{host}:{port}"),
    }
}

/// `Jan _2 15:04:05`
fn short(time: SystemTime) -> String {
    let (_, month, day, hour, minute, second) = civil_parts(time);
    let month = MONTHS[(month.clamp(1, 12) - 1) as usize];
    format!("{month} {day:>2} {hour:02}:{minute:02}:{second:02}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::time::UNIX_EPOCH;

    #[test]
    fn formats() {
        let about = About {
            tag: "t".into(),
            hostname: "h".into(),
            ..About::default()
        };
        let entry = Entry {
            time: UNIX_EPOCH + Duration::from_nanos(1_709_210_096_123_456_789),
            stream: Stream::Stderr,
            line: b"hello\n".to_vec(),
            partial: false,
            piece: None,
            number: 1,
        };
        let pid = std::process::id();
        for (format, want) in [
            ("", format!("<27>Feb 29 13:34:56 t[{pid}]: hello\n")),
            ("rfc3164", format!("<27>Feb 29 13:34:56 h t[{pid}]: hello\n")),
            (
                "rfc5424",
                format!("<27>1 2024-02-29T12:34:56Z h t {pid} t - hello\n"),
            ),
            (
                "rfc5424micro",
                format!("<27>1 2024-02-29T12:34:56.123456Z h t {pid} t - hello\n"),
            ),
        ] {
            let options = BTreeMap::from([("syslog-format".to_string(), format.to_string())]);
            let syslog = Syslog::new(&options, about.clone()).expect("made");
            assert_eq!(
                syslog
                    .encoder
                    .message(&entry, |time| time + Duration::from_secs(3600)),
                want
            );
        }
        let refused = |key: &str, value: &str| {
            let options = BTreeMap::from([(key.to_string(), value.to_string())]);
            Syslog::new(&options, About::default()).err().expect("refused")
        };
        assert_eq!(refused("syslog-address", "foo://x"), "unsupported scheme: 'foo'");
        assert_eq!(refused("syslog-facility", "nope"), "invalid syslog facility");
        assert_eq!(refused("syslog-format", "nope"), "Invalid syslog format");
    }

    #[test]
    fn a_unix_stream_socket_is_detected() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("log");
        let listener = std::os::unix::net::UnixListener::bind(&path).expect("a socket");
        let server = std::thread::spawn(move || {
            let mut text = String::new();
            listener
                .accept()
                .expect("a client")
                .0
                .read_to_string(&mut text)
                .expect("text");
            text
        });
        let options = BTreeMap::from([("syslog-address".to_owned(), format!("unix://{}", path.display()))]);
        let mut syslog = Syslog::new(&options, About::default()).expect("valid");
        let entries = super::super::mock::entries(&["one", "two"]);
        assert_eq!(syslog.send(&entries).expect("sent"), Sent::accepted(2));
        drop(syslog);
        assert_eq!(server.join().expect("received").lines().count(), 2);
    }
}
