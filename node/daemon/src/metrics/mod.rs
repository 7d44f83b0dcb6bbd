//! Serves `--metrics-addr`: the registry of `node/metrics`, and values that are read at each scrape.

mod containers;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http::{Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use shoal_api_backend::{ListContainers, System};
use shoal_node_engine::Engine;
use shoal_node_metrics::{CONTENT_TYPE, Labels, Scrape};
use std::convert::Infallible;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

const SCRAPERS_MAX: usize = 16;
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// The kernel's unit of time in /proc, the same on every architecture.
const TICKS_PER_SECOND: f64 = 100.0;

/// Binds the address, then serves in the background until `end`.
pub async fn serve(address: &str, engine: Engine, end: CancellationToken) -> Result<()> {
    let listener = TcpListener::bind(address)
        .await
        .with_context(|| format!("failed to start metrics server: listen tcp {address}"))?;
    tracing::info!(address, "serving metrics");
    serve_connections(
        stream::poll_fn(move |cx| listener.poll_accept(cx).map_ok(|(socket, _)| socket).map(Some)),
        engine,
        end,
    );
    Ok(())
}

/// Serves metrics plugins for as long as the daemon runs. Only root can connect.
pub fn serve_on_socket(path: &Path, engine: Engine) -> io::Result<()> {
    shoal_node_os::file::remove(path)?;
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
    let connections =
        stream::poll_fn(move |cx| listener.poll_accept(cx).map_ok(|(socket, _)| socket).map(Some));
    serve_connections(connections, engine, CancellationToken::new());
    Ok(())
}

fn serve_connections<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
    mut connections: impl Stream<Item = io::Result<S>> + Send + Unpin + 'static,
    engine: Engine,
    end: CancellationToken,
) {
    shoal_node_metrics::enable();
    tokio::spawn(async move {
        let scrapers = Arc::new(Semaphore::new(SCRAPERS_MAX));
        loop {
            let Ok(permit) = scrapers.clone().acquire_owned().await else {
                return;
            };
            let accepted = tokio::select! {
                accepted = connections.next() => accepted,
                () = end.cancelled() => return,
            };
            let Some(Ok(socket)) = accepted else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let (engine, end) = (engine.clone(), end.clone());
            tokio::spawn(async move {
                let _permit = permit;
                let service = service_fn(move |request| answer(request, engine.clone()));
                let connection = http1::Builder::new()
                    .timer(TokioTimer::new())
                    .header_read_timeout(HEAD_TIMEOUT)
                    .serve_connection(TokioIo::new(socket), service);
                tokio::select! {
                    _ = connection => {}
                    () = end.cancelled() => {}
                }
            });
        }
    });
}

async fn answer(request: Request<Incoming>, engine: Engine) -> Result<Response<Full<Bytes>>, Infallible> {
    let (status, kind, body) = match request.uri().path() {
        "/metrics" => (StatusCode::OK, CONTENT_TYPE, scrape(&engine).await),
        _ => (
            StatusCode::NOT_FOUND,
            "text/plain; charset=utf-8",
            "404 page not found\n".to_owned(),
        ),
    };
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, http::HeaderValue::from_static(kind));
    Ok(response)
}

async fn scrape(engine: &Engine) -> String {
    let mut out = Scrape::default();
    let info = engine.system.info().await.unwrap_or_default();
    let states = [
        ("paused", info.containers_paused),
        ("running", info.containers_running),
        ("stopped", info.containers_stopped),
    ];
    let states = states.map(|(state, count)| (vec![("state", state.into())], count as f64));
    out.gauges(
        "engine_daemon_container_states_containers",
        "Containers by state",
        states,
    );
    let labels = vec![
        ("architecture", info.architecture),
        ("commit", String::new()),
        ("daemon_id", info.id),
        ("graphdriver", info.driver),
        ("kernel", info.kernel_version),
        ("os", info.operating_system),
        ("os_type", info.os_type),
        ("os_version", info.os_version),
        ("version", info.server_version),
    ];
    out.gauges(
        "engine_daemon_engine_info",
        "The engine and its host",
        [(labels, 1.0)],
    );
    let (cpus, memory) = (info.n_cpu as f64, info.mem_total as f64);
    out.gauge("engine_daemon_engine_cpus_cpus", "CPUs of the host", cpus);
    out.gauge("engine_daemon_engine_memory_bytes", "Memory of the host", memory);
    let subscribers = engine.events.listeners() as f64;
    out.gauge(
        "engine_daemon_events_subscribers_total",
        "Open event streams",
        subscribers,
    );
    process(&mut out);
    let running = engine.containers.list(ListContainers::default()).await;
    containers::add(&mut out, engine, running.unwrap_or_default()).await;
    out.encode()
}

/// The daemon's own process, under the names that all Prometheus clients use.
fn process(out: &mut Scrape) {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let keyed = |path, key| {
        let text = read(path);
        let rest = text.lines().find_map(|line| line.strip_prefix(key))?;
        rest.split_whitespace().next()?.parse::<f64>().ok()
    };
    let stat = read("/proc/self/stat");
    // Numbered as in proc(5). The second field is a name in parentheses, which may contain spaces.
    let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or_default().split(' ').collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();
    let seconds = |number| Some(field(number)? / TICKS_PER_SECOND);
    let series = |value: Option<f64>| value.map(|value| (Labels::new(), value));

    let cpu = seconds(14).zip(seconds(15)).map(|(user, system)| user + system);
    out.counters("process_cpu_seconds", "User and system CPU time", series(cpu));
    let descriptors = std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    out.gauge("process_open_fds", "Open file descriptors", descriptors as f64);
    let resident = keyed("/proc/self/status", "VmRSS:").map(|kib| kib * 1024.0);
    out.gauges(
        "process_resident_memory_bytes",
        "Resident memory",
        series(resident),
    );
    let start = keyed("/proc/stat", "btime ")
        .zip(seconds(22))
        .map(|(boot, start)| boot + start);
    out.gauges(
        "process_start_time_seconds",
        "Unix time of the start",
        series(start),
    );
    out.gauges(
        "process_virtual_memory_bytes",
        "Virtual memory",
        series(field(23)),
    );
}
