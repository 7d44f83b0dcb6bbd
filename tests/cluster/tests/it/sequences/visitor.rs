//! A visitor who keeps writing numbered records through the HTTPS proxy of each node.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use shoal_tests_harness::Host;
use std::error::Error;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// At least four full packets in each direction.
const BODY_SIZE: usize = 6000;
const PAUSE: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The site's front page.
pub fn page() -> String {
    "p".repeat(BODY_SIZE)
}

/// The results through one node.
#[derive(Debug, Clone)]
pub struct Results {
    pub served: usize,
    /// When the last successful request began, or else the visitor.
    pub served_at: Instant,
    /// The last error since then.
    pub error: Option<String>,
}

pub struct Visitor {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    site: String,
    tls: Arc<ClientConfig>,
    next_number: AtomicU64,
    is_stopped: AtomicBool,
    results: Mutex<Vec<Results>>,
    acknowledged: Mutex<Vec<u64>>,
}

impl Visitor {
    /// Trusts only the CA whose certificate is `root`.
    pub fn start(outsider: &Host, nodes: &[Host], site: String, root: &str) -> Visitor {
        let mut roots = RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_slice(root.as_bytes()).unwrap())
            .unwrap();
        #[expect(deprecated, reason = "ring, as in `shoal_api_tls::provider`")]
        let provider = rustls::crypto::ring::default_provider();
        let tls = ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let none = Results {
            served: 0,
            served_at: Instant::now(),
            error: None,
        };
        let shared = Arc::new(Shared {
            site,
            tls: Arc::new(tls),
            next_number: AtomicU64::new(1),
            is_stopped: AtomicBool::new(false),
            results: Mutex::new(vec![none; nodes.len()]),
            acknowledged: Mutex::default(),
        });
        let spawn = |(index, node): (usize, &Host)| {
            let (shared, address) = (
                shared.clone(),
                SocketAddr::new(node.public_address.parse().unwrap(), 443),
            );
            // A thread inherits the network namespace.
            outsider.within(move || std::thread::spawn(move || shared.visit(index, address)))
        };
        let threads = nodes.iter().enumerate().map(spawn).collect();
        Visitor { shared, threads }
    }

    /// In the order of the nodes.
    pub fn results(&self) -> Vec<Results> {
        self.shared.results.lock().unwrap().clone()
    }

    /// The time since which every node has served a request.
    pub fn served_at(&self) -> Instant {
        self.results().iter().map(|node| node.served_at).min().unwrap()
    }

    /// The numbers of the records that were acknowledged since the last call.
    pub fn take_acknowledged(&self) -> Vec<u64> {
        std::mem::take(&mut self.shared.acknowledged.lock().unwrap())
    }

    pub fn stop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    fn visit(&self, node: usize, address: SocketAddr) {
        while !self.is_stopped.load(Ordering::Relaxed) {
            let (number, start) = (self.next_number.fetch_add(1, Ordering::Relaxed), Instant::now());
            let error = self.write_record(address, number).err();
            {
                let results = &mut self.results.lock().unwrap()[node];
                if error.is_none() {
                    self.acknowledged.lock().unwrap().push(number);
                    results.served += 1;
                    results.served_at = start;
                }
                results.error = error;
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Loads a page first, because a large upload would teach the kernels the path's MTU, and so hide a wrong one.
    /// The site acknowledges a record by returning all of it.
    fn write_record(&self, address: SocketAddr, number: u64) -> Result<(), String> {
        self.request(address, "GET /", "", &page())
            .map_err(|error| format!("GET: {error}"))?;
        let record = format!("{number:.>10}").repeat(BODY_SIZE / 10);
        self.request(
            address,
            &format!("POST /cgi-bin/writer.sh?{number}"),
            &record,
            &record,
        )
        .map_err(|error| format!("POST: {error}"))
    }

    fn request(
        &self,
        address: SocketAddr,
        line: &str,
        body: &str,
        expected: &str,
    ) -> Result<(), Box<dyn Error>> {
        let socket = TcpStream::connect_timeout(&address, TIMEOUT)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let connection = ClientConnection::new(self.tls.clone(), self.site.clone().try_into()?)?;
        let mut stream = StreamOwned::new(connection, socket);
        let request = format!(
            "{line} HTTP/1.1\r\nHost: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
            self.site,
            body.len()
        );
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream
            .read_to_string(&mut response)
            .map_err(|error| match error.kind() {
                ErrorKind::WouldBlock => ErrorKind::TimedOut.into(),
                _ => error,
            })?;
        match response.split_once("\r\n\r\n") {
            Some((head, body)) if head.starts_with("HTTP/1.1 200") && body == expected => Ok(()),
            _ => Err(format!("{response:.300}").into()),
        }
    }
}
