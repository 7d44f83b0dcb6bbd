//! Sends the [HTTP probe](http_probe) to routed tasks without a health check.

use crate::listening::{CONNECT_TIMEOUT, REPORT_INTERVAL, http_ports, ingress_attachment, read_listeners};
use crate::{TaskRunner, health};
use shoal_api_types::container::ContainerInspect;
use shoal_node_core_host::task::http_probe::{self, Blame, Probe};
use shoal_raft_objects::{Task, TaskState};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The rest of a response is read only so that the server logs no broken connection.
const REST_TIMEOUT: Duration = Duration::from_millis(250);
const REST_BYTES_MAX: u64 = 1 << 20;
/// Between two probes; longer each time.
const PAUSE_FIRST: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// For a running task, which may log each probe as an error for as long as it runs.
const RUNNING_PAUSE_MAX: Duration = Duration::from_secs(300);

/// Returns once a new task passes the probe that its predecessor has passed, or is excused. False if its process has ended.
pub(crate) async fn await_passed(
    runner: &TaskRunner,
    task: &Task,
    container: &ContainerInspect,
    report_delay: &(dyn Fn(String) + Sync),
) -> bool {
    // A restart in place replaces no other version.
    if !task.awaits_probe || task.status.state >= TaskState::Running {
        return true;
    }
    let Some((probe, address)) = target(runner, task, container).await else {
        return true;
    };
    let (began, mut blame) = (Instant::now(), Blame::default());
    let (mut reported, mut reported_at) = (String::new(), began);
    while read_listeners(container.state.pid).await.is_some() {
        let status = match send(&probe, address).await {
            Ok(Some(status)) if !http_probe::is_error(status) => return true,
            Ok(status) => status,
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => None,
            // A fault of this host's network is not the task's.
            Err(_) => return read_listeners(container.state.pid).await.is_some(),
        };
        let predecessor = match task.predecessor_address {
            Some(address) => send(&probe, address.into()).await.ok().flatten(),
            None => None,
        };
        let Some(failing) = blame.observe(predecessor, began.elapsed()) else {
            return true;
        };
        let text = probe.describe(task, address.port(), status, failing);
        if text != reported && reported_at.elapsed() >= REPORT_INTERVAL {
            report_delay(text.clone());
            (reported, reported_at) = (text, Instant::now());
        }
        sleep((began.elapsed() / 8).clamp(PAUSE_FIRST, PAUSE_MAX)).await;
    }
    false
}

/// Returns once a running task passes the probe, and reports the [doubt](Probe::doubt) until then. False if it gets no probe.
pub(crate) async fn passes(runner: &TaskRunner, task: &Task, report: &(dyn Fn(String) + Sync)) -> bool {
    if Probe::of(task).is_none() {
        return false;
    }
    let Ok(container) = runner.inspect(task).await else {
        return false;
    };
    let Some((probe, address)) = target(runner, task, &container).await else {
        return false;
    };
    let began = Instant::now();
    let doubt = |status| probe.doubt(task, address.port(), status, began.elapsed());
    loop {
        let found = match send(&probe, address).await {
            Ok(Some(status)) if !http_probe::is_error(status) => return true,
            Ok(status) => doubt(status),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => doubt(None),
            // A fault of this host's network is not the task's.
            Err(_) => None,
        };
        if let Some(text) = found {
            report(text);
        }
        sleep((began.elapsed() / 2).clamp(PAUSE_FIRST, RUNNING_PAUSE_MAX)).await;
    }
}

async fn target(
    runner: &TaskRunner,
    task: &Task,
    container: &ContainerInspect,
) -> Option<(Probe, SocketAddr)> {
    let probe = Probe::of(task).filter(|_| !health::is_checked(container))?;
    let port = *http_ports(task, container).first()?;
    let address = ingress_attachment(runner, task).await?.address;
    Some((probe, (address, port).into()))
}

/// Returns the response's status, if there is one. An error is that of the connect.
async fn send(probe: &Probe, address: SocketAddr) -> io::Result<Option<u16>> {
    let mut stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    let (request, mut head) = (probe.request(), [0; "HTTP/1.1 200".len()]);
    let exchange = async {
        stream.write_all(request.as_bytes()).await?;
        stream.read_exact(&mut head).await
    };
    if !matches!(timeout(RESPONSE_TIMEOUT, exchange).await, Ok(Ok(_))) {
        return Ok(None);
    }
    let (mut rest, mut sink) = (stream.take(REST_BYTES_MAX), tokio::io::sink());
    let _ = timeout(REST_TIMEOUT, tokio::io::copy(&mut rest, &mut sink)).await;
    Ok(http_probe::status(&head))
}
