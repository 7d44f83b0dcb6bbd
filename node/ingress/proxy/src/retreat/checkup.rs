//! The health URL: what it tells load balancers, and how proxies ask each other about a route.

use super::reach::{self, CONNECT_TIMEOUT};
use super::verdict::{Peer, Reach, Stance};
use crate::shared::Shared;
use crate::table::Table;
use crate::target;
use http::StatusCode;
use http::request::Parts;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

const PATH: &str = "/.shoal/health";
/// Followed by a host name and a path.
const ROUTE_QUERY: &str = "route=";
/// For a load balancer that still uses some node when all fail this check.
const STRICT_QUERY: &str = "strict";
const CURRENT: &str = "route served\n";
const DETACHED: &str = "route served, but out of touch\n";
const VISITED: &str = "route served to visitors, but out of touch\n";
/// Shorter than a failure takes to begin, so that the success is later than the cause of the asker's failure.
const VISITED_WITHIN_MS: u64 = 5_000;
const RESPONSE_BYTES_MAX: u64 = 1024;

/// Anybody can ask, and each question opens connections.
static QUESTIONS: Semaphore = Semaphore::const_new(16);

pub enum Question {
    Node { is_strict: bool },
    Route { tasks: reach::Tasks, is_visited: bool },
}

/// A name with a route keeps all its paths. Some load balancers send no name at all.
pub fn question(table: &Table, head: &Parts) -> Option<Question> {
    if head.uri.path() != PATH {
        return None;
    }
    if let Ok(authority) = target::authority(head)
        && target::host(&authority).is_ok_and(|(name, _)| table.host(&name).is_some())
    {
        return None;
    }
    let Some(route) = head.uri.query().and_then(|query| query.strip_prefix(ROUTE_QUERY)) else {
        let is_strict = head.uri.query() == Some(STRICT_QUERY);
        return Some(Question::Node { is_strict });
    };
    let route = percent_decode_str(route).decode_utf8_lossy();
    let (name, path) = route.split_at(route.find('/').unwrap_or(route.len()));
    let route = table.host(name).and_then(|host| host.route(path).ok());
    let is_visited = route.is_some_and(|route| {
        let mut backends = route.backends.all();
        backends.any(|backend| backend.has_served_within(VISITED_WITHIN_MS))
    });
    let tasks = route.map(|route| reach::tasks(route, 0)).unwrap_or_default();
    Some(Question::Route { tasks, is_visited })
}

pub async fn answer(shared: &Shared, question: Question) -> (StatusCode, String) {
    let (status, text) = match question {
        Question::Node { is_strict } => match shared.gate.stance() {
            Stance::Serving => (StatusCode::OK, "ok\n"),
            // If no other node is known to be in order, this may be the last one.
            Stance::Partial { superseded: false } if !is_strict => (StatusCode::OK, "ok\n"),
            _ => (
                StatusCode::SERVICE_UNAVAILABLE,
                "this node cannot reach some services: use another\n",
            ),
        },
        Question::Route { tasks, is_visited } => {
            let _turn = QUESTIONS.acquire().await;
            match reach::of(&tasks).await {
                Reach::Accepted if shared.gate.is_detached() && is_visited => (StatusCode::OK, VISITED),
                Reach::Accepted if shared.gate.is_detached() => (StatusCode::OK, DETACHED),
                Reach::Accepted => (StatusCode::OK, CURRENT),
                _ => (StatusCode::NOT_FOUND, "route not served\n"),
            }
        }
    };
    (status, text.into())
}

/// `route` is a host name and a path.
pub(super) async fn ask(peer: SocketAddr, route: &str) -> Peer {
    let stream = match reach::connect(peer).await {
        Ok(stream) => stream,
        Err(error) if reach::is_silence(&error) => return Peer::Silent,
        Err(_) => return Peer::Useless,
    };
    match tokio::time::timeout(2 * CONNECT_TIMEOUT, converse(stream, route)).await {
        Ok(Ok(response)) if response.ends_with(CURRENT) => Peer::Current,
        Ok(Ok(response)) if response.ends_with(VISITED) => Peer::Visited,
        Ok(Ok(response)) if response.ends_with(DETACHED) => Peer::Detached,
        _ => Peer::Useless,
    }
}

async fn converse(mut stream: TcpStream, route: &str) -> io::Result<String> {
    let route = utf8_percent_encode(route, NON_ALPHANUMERIC);
    let request = format!("GET {PATH}?{ROUTE_QUERY}{route} HTTP/1.0\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    let mut bounded = stream.take(RESPONSE_BYTES_MAX);
    bounded.read_to_string(&mut response).await?;
    Ok(response)
}
