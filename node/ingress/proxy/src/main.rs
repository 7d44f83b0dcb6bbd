//! `shoal-proxy`: a node's HTTPS ingress. It gets its listeners and its table from the daemon, and serves on without it.
//!
//! The main thread accepts connections and serves the control socket. Each connection then stays on one worker thread, as do
//! the connections to tasks that it uses, so that a request wakes no other thread.
//!
//! ```text
//! control → entries (ports) → table;  each second, entries → probe → health;  without managers, retreat
//! accept (preamble) → connection → request (target, headers) → rules → forward (balance) → backend;  body and tunnel carry the data
//! ```

mod accept;
mod admission;
mod backend;
mod backend_stream;
mod backend_tls;
mod balance;
mod batch;
mod body;
mod client;
mod connection;
mod control;
mod departed;
mod ending;
mod entries;
mod exchange;
mod forward;
mod headers;
mod health;
mod log;
mod ports;
mod preamble;
mod probe;
mod refusal;
mod request;
mod retreat;
mod rules;
mod service;
mod shared;
mod table;
mod target;
mod tls;
mod tunnel;
mod urls;
mod workers;

use std::path::Path;
use std::process::ExitCode;

fn main() -> ExitCode {
    // Huge pages would make the untouched parts of idle connections' buffers resident.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    match &arguments[..] {
        [flag] if flag == "--version" => println!("shoal-proxy {}", env!("CARGO_PKG_VERSION")),
        [socket] if !socket.as_encoded_bytes().starts_with(b"-") => {
            let socket = Path::new(socket);
            if let Err(error) = workers::runtime().and_then(|runtime| runtime.block_on(control::run(socket)))
            {
                eprintln!(
                    "could not start the proxy with the control socket {}: {error}",
                    socket.display()
                );
                return ExitCode::FAILURE;
            }
        }
        _ => {
            eprintln!("usage: shoal-proxy SOCKET\nshoald starts this program after `shoal ingress enable`.");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
