//! A webhook server on a host of the test's own network.

use serde_json::Value;
use shoal_tests_harness::{Host, World, eventually};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The secret part of each URL.
pub const TOKEN: &str = "s3cr3t-t0ken";

pub struct Receiver {
    host: Host,
    messages: Arc<Mutex<Vec<Value>>>,
}

impl Receiver {
    pub fn start(world: &mut World) -> Self {
        let (host, messages) = (world.host(), Arc::<Mutex<Vec<Value>>>::default());
        let listener = host.within(|| TcpListener::bind("0.0.0.0:8000")).unwrap();
        listener.set_nonblocking(true).unwrap();
        let shared = Arc::downgrade(&messages);
        std::thread::spawn(move || {
            while let Some(messages) = shared.upgrade() {
                if listener
                    .accept()
                    .and_then(|(stream, _)| serve(&stream, &messages))
                    .is_err()
                {
                    std::thread::sleep(Duration::from_millis(20));
                }
            }
        });
        Self { host, messages }
    }

    /// A URL that responds with this status. Only messages that get 200 are kept.
    pub fn url(&self, status: u16) -> String {
        format!("http://{}:8000/{status}/{TOKEN}", self.host.address)
    }

    pub fn messages(&self) -> Vec<Value> {
        self.messages.lock().unwrap().clone()
    }

    /// How many problems with this code each message has in `New` or `Resolved`, if it has any.
    pub fn counts(&self, field: &str, code: &str) -> Vec<usize> {
        let count = |message: &Value| {
            message[field]
                .as_array()
                .unwrap()
                .iter()
                .filter(|problem| problem["Code"] == code)
                .count()
        };
        self.messages()
            .iter()
            .map(count)
            .filter(|count| *count > 0)
            .collect()
    }

    pub fn expect(&self, field: &str, code: &str, limit: Duration) {
        eventually(&format!("{code} is sent as {field}"), limit, || {
            self.counts(field, code).pop()
        });
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.messages()
                .iter()
                .for_each(|message| println!("{:.1500}", message.to_string()));
        }
    }
}

fn serve(mut stream: &TcpStream, messages: &Mutex<Vec<Value>>) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
    let message = serde_json::from_reader(reader.take(length.unwrap_or(0)))?;
    let status = head.split('/').nth(1).unwrap_or_default();
    if status == "200" {
        messages.lock().unwrap().push(message);
    }
    write!(
        stream,
        "HTTP/1.0 {status} {TOKEN}\r\nRetry-After: 1\r\n\r\n{TOKEN}"
    )
}
