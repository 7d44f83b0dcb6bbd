//! Test helpers: records, options, and an HTTP service on loopback.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, UNIX_EPOCH};

use super::Sent;
use crate::record::{Entry, Stream};

/// Record N has the time of N seconds.
pub fn entries(lines: &[&str]) -> Vec<Entry> {
    let entry = |(number, line): (u64, &&str)| Entry {
        time: UNIX_EPOCH + Duration::from_secs(number),
        stream: Stream::Stdout,
        line: format!("{line}\n").into(),
        partial: false,
        piece: None,
        number,
    };
    (1..).zip(lines).map(entry).collect()
}

pub fn options(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs
        .iter()
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}

/// Records that are done, and how many of them were refused.
pub fn counts(sent: Sent) -> (usize, u64) {
    (sent.records, sent.refused.map_or(0, |refused| refused.records))
}

/// In place of a status: resets the connection without a response.
pub const RESET: u16 = 0;

/// Serves these responses (status and body), one for each request. Returns its URL and the requests.
pub fn serve(responses: &[(u16, &'static str)]) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let ((sender, requests), responses) = (channel(), responses.to_vec());
    std::thread::spawn(move || {
        for (status, body) in responses {
            let mut stream = BufReader::new(listener.accept().expect("a client").0);
            if status == RESET {
                // Closing a socket with unread data resets it.
                stream.get_mut().read_exact(&mut [0]).expect("a request");
                continue;
            }
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                assert!(
                    stream.read_line(&mut request).expect("a header") > 0,
                    "half a request"
                );
            }
            let length = request
                .lines()
                .find_map(|line| line.strip_prefix("Content-Length: "));
            let length = length.expect("a length").parse().expect("a number");
            stream
                .by_ref()
                .take(length)
                .read_to_string(&mut request)
                .expect("a body");
            let response = format!(
                "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
            sender.send(request).expect("the test listens");
            stream.get_mut().write_all(response.as_bytes()).expect("written");
        }
    });
    (url, requests)
}
