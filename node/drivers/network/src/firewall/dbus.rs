//! A blocking D-Bus client for methods that take and return strings.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

const SYSTEM_SOCKET: &str = "/run/dbus/system_bus_socket";
const TIMEOUT: Duration = Duration::from_secs(10);
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Signals that may arrive before a reply. The bus sends one after `Hello`.
const SKIPPED_MAX: usize = 16;
/// Byte order, type, flags, version, body length, serial, length of the header fields.
const HEADER_BYTES: usize = 16;
const METHOD_CALL: u8 = 1;
const METHOD_RETURN: u8 = 2;
const ERROR: u8 = 3;
/// A stopped service stays stopped.
const NO_AUTO_START: u8 = 2;
const FIELD_SIGNATURE: u8 = 8;

pub(super) struct Method<'m> {
    pub destination: &'m str,
    pub path: &'m str,
    pub interface: &'m str,
    pub name: &'m str,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// The one string, or the array of strings, that the method returned.
    Strings(Vec<String>),
    Error(String),
}

pub(super) struct Bus {
    stream: BufReader<UnixStream>,
    serial: u32,
}

impl Bus {
    pub fn system() -> io::Result<Bus> {
        let address = std::env::var("DBUS_SYSTEM_BUS_ADDRESS").unwrap_or_default();
        let path = address
            .strip_prefix("unix:path=")
            .and_then(|rest| rest.split([',', ';']).next());
        let mut stream = UnixStream::connect(path.unwrap_or(SYSTEM_SOCKET))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let user = rustix::process::geteuid().as_raw().to_string();
        let user: String = user.bytes().map(|digit| format!("{digit:02x}")).collect();
        stream.write_all(format!("\0AUTH EXTERNAL {user}\r\n").as_bytes())?;
        let (mut stream, mut line) = (BufReader::new(stream), String::new());
        stream.by_ref().take(256).read_line(&mut line)?;
        if !line.starts_with("OK ") {
            return Err(io::Error::other(format!(
                "authentication failed: {}",
                line.trim()
            )));
        }
        stream.get_mut().write_all(b"BEGIN\r\n")?;
        let mut bus = Bus { stream, serial: 0 };
        let hello = Method {
            destination: "org.freedesktop.DBus",
            path: "/org/freedesktop/DBus",
            interface: "org.freedesktop.DBus",
            name: "Hello",
        };
        match bus.call(&hello, &[], None)? {
            Reply::Strings(_) => Ok(bus),
            Reply::Error(text) => Err(io::Error::other(text)),
        }
    }

    /// One call is pending at a time, so the next reply is its own. Drop the connection after an error.
    pub fn call(&mut self, method: &Method<'_>, arguments: &[&str], last: Option<i32>) -> io::Result<Reply> {
        self.serial += 1;
        self.stream
            .get_mut()
            .write_all(&encode(method, arguments, last, self.serial))?;
        let malformed = || io::Error::new(io::ErrorKind::InvalidData, "malformed D-Bus reply");
        for _ in 0..SKIPPED_MAX {
            let mut message = vec![0; HEADER_BYTES];
            self.stream.read_exact(&mut message)?;
            let (body, length) = lengths(&message).ok_or_else(malformed)?;
            message.resize(length, 0);
            self.stream.read_exact(&mut message[HEADER_BYTES..])?;
            if matches!(message[1], METHOD_RETURN | ERROR) {
                return decode(&message, body).ok_or_else(malformed);
            }
        }
        Err(malformed())
    }
}

fn encode(method: &Method<'_>, arguments: &[&str], last: Option<i32>, serial: u32) -> Vec<u8> {
    let align = |bytes: &mut Vec<u8>, to: usize| bytes.resize(bytes.len().next_multiple_of(to), 0);
    let put_string = |bytes: &mut Vec<u8>, text: &str| {
        align(bytes, 4);
        bytes.extend((text.len() as u32).to_le_bytes());
        bytes.extend(text.bytes().chain([0]));
    };
    let (mut fields, mut body) = (Vec::new(), Vec::new());
    for (code, kind, value) in [
        (1, b'o', method.path),
        (2, b's', method.interface),
        (3, b's', method.name),
        (6, b's', method.destination),
    ] {
        fields.extend([code, 1, kind, 0]);
        put_string(&mut fields, value);
        align(&mut fields, 8);
    }
    fields.extend([
        FIELD_SIGNATURE,
        1,
        b'g',
        0,
        arguments.len() as u8 + u8::from(last.is_some()),
    ]);
    fields.extend(
        arguments
            .iter()
            .map(|_| b's')
            .chain(last.map(|_| b'i'))
            .chain([0]),
    );
    arguments
        .iter()
        .for_each(|argument| put_string(&mut body, argument));
    if let Some(number) = last {
        align(&mut body, 4);
        body.extend(number.to_le_bytes());
    }
    let mut message = vec![b'l', METHOD_CALL, NO_AUTO_START, 1];
    message.extend(
        [body.len() as u32, serial, fields.len() as u32]
            .into_iter()
            .flat_map(u32::to_le_bytes),
    );
    message.extend(fields);
    align(&mut message, 8);
    message.extend(body);
    message
}

/// Reads a number in the byte order of the message.
fn number(message: &[u8], at: usize) -> Option<usize> {
    let bytes = message.get(at..at + 4)?.try_into().ok()?;
    let number = match message[0] {
        b'B' => u32::from_be_bytes(bytes),
        _ => u32::from_le_bytes(bytes),
    };
    Some(number as usize).filter(|number| *number <= MESSAGE_BYTES_MAX)
}

/// Returns where the body starts and where the message ends.
fn lengths(header: &[u8]) -> Option<(usize, usize)> {
    let body = HEADER_BYTES + number(header, 12)?.next_multiple_of(8);
    Some((body, body + number(header, 4)?))
}

fn decode(message: &[u8], body: usize) -> Option<Reply> {
    // Header fields are aligned to 8 bytes, and no name or path contains these bytes.
    let array_signature = [FIELD_SIGNATURE, 1, b'g', 0, 2, b'a', b's', 0];
    let is_array = message
        .get(HEADER_BYTES..body)?
        .chunks(8)
        .any(|chunk| chunk == array_signature);
    let mut at = if is_array { body + 4 } else { body };
    let mut strings = Vec::new();
    while at < message.len() {
        let end = at + 4 + number(message, at)?;
        strings.push(String::from_utf8_lossy(message.get(at + 4..end)?).into_owned());
        at = (end + 1).next_multiple_of(4);
    }
    Some(match message[1] {
        ERROR => Reply::Error(strings.concat()),
        _ => Reply::Strings(strings),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_round_trip_and_truncation_does_not_panic() {
        let method = Method {
            destination: "a.b",
            path: "/a",
            interface: "a.b",
            name: "c",
        };
        let message = encode(&method, &["trusted", "br-1"], None, 7);
        let (body, length) = lengths(&message).unwrap();
        assert_eq!(length, message.len());
        assert_eq!(
            decode(&message, body),
            Some(Reply::Strings(vec!["trusted".into(), "br-1".into()]))
        );
        for cut in HEADER_BYTES..length - 1 {
            assert_ne!(decode(&message[..cut], body), decode(&message, body));
        }
    }
}
