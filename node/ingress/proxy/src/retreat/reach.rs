//! Tests whether a route, and its login service, have a task that accepts connections and is not failing.

use super::verdict::Reach;
use crate::table::Route;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// Outlasts one lost packet.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(1200);
const TASKS_MAX: usize = 32;

/// The tasks of each service that a route's requests need.
pub type Tasks = Vec<Vec<Task>>;

/// A reference to its backend would delay its drain.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    address: SocketAddr,
    /// Not for its connects, of which a new one knows more.
    is_failing: bool,
}

/// Failures that began before `since_ms` do not count.
pub fn tasks(route: &Route, since_ms: u64) -> Tasks {
    let needed = [route].into_iter().chain(route.login.as_deref());
    needed.map(|route| candidates(route, since_ms)).collect()
}

pub fn has_failing(tasks: &Tasks) -> bool {
    tasks.iter().flatten().any(|task| task.is_failing)
}

fn candidates(route: &Route, since_ms: u64) -> Vec<Task> {
    let mut all = Vec::from_iter(route.backends.all());
    all.sort_by_cached_key(|backend| (backend.avoided_until_ms(), backend.is_failing()));
    let first = all.into_iter().take(TASKS_MAX).map(|backend| Task {
        address: backend.address,
        is_failing: backend.errors_since_ms().is_some_and(|began| began >= since_ms),
    });
    first.collect()
}

pub async fn of(tasks: &Tasks) -> Reach {
    let reaches = join_all(tasks.iter().map(|tasks| of_service(tasks))).await;
    reaches.into_iter().max().unwrap_or(Reach::Refused)
}

async fn of_service(tasks: &[Task]) -> Reach {
    let connects = tasks.iter().map(async |task| (task, connect(task.address).await));
    let (mut connects, mut reach) = (FuturesUnordered::from_iter(connects), Reach::Refused);
    while let Some((task, result)) = connects.next().await {
        match result {
            Ok(_) if task.is_failing => reach = reach.max(Reach::Failing),
            Ok(_) => return Reach::Accepted,
            Err(error) if is_silence(&error) => reach = Reach::Silent,
            Err(_) => {}
        }
    }
    reach
}

pub async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await?
}

/// Unlike a refusal, or a lack of descriptors. A local firewall denies permission.
pub fn is_silence(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::TimedOut
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::PermissionDenied
    )
}
