//! Tasks that fail or are missing.

use crate::clients::*;
use crate::proxy::*;
use crate::tasks::{bound, scripted, task, task_on};
use shoal_node_ingress_protocol::Request;

fn post() -> String {
    head("POST", "/", "Content-Length: 2\n") + "hi"
}

#[tokio::test]
async fn a_failed_connect_moves_on_to_another_task() {
    let ((_socket, refusing), (socket, silent)) = (bound(), bound());
    // The kernel ignores further connects while the backlog is full.
    let _full = (socket.listen(0).unwrap(), open(silent, "").await);
    let mut proxy = Proxy::start(&[refusing, silent, task("web")]).await;
    proxy.limits(|limits| limits.connect_ms = 300).await;
    let mut stream = open(proxy.http, "").await;
    for _ in 0..6 {
        has(&ask(&mut stream, &post()).await, &["task web", "b\"hi\""]);
    }
    assert!(proxy.counters().await.services["web"].retries >= 2);
}

#[tokio::test]
async fn tasks_take_turns_and_a_fallback_comes_last() {
    let mut proxy = Proxy::start(&[task("a"), task("b")]).await;
    proxy
        .update(|update| update.fallbacks = Some(["2".into()].into()))
        .await;
    proxy.set_backend("2", backend("web", task("c"))).await;
    let (mut sender, mut seen) = (proxy.http2().await, String::new());
    for _ in 0..6 {
        seen.push_str(&fetch(&mut sender, request("/")).await);
    }
    assert_eq!(
        ["task a", "task b"].map(|name| seen.matches(name).count()),
        [3, 3]
    );
    proxy.set_backend("0", None).await;
    proxy.set_backend("1", None).await;
    has(&proxy.get("/").await, &["task c"]);
}

#[tokio::test]
async fn only_a_repeatable_request_is_sent_again() {
    let stale = scripted(&["HTTP/1.1 204 No Content\n\n", ""]);
    let mut proxy = Proxy::start(&[stale]).await;
    let mut stream = open(proxy.http, "").await;
    for _ in 0..3 {
        has(&ask(&mut stream, &head("GET", "/", "")).await, &[" 204 "]);
    }
    proxy.set_backend("0", backend("web", scripted(&[""]))).await;
    has(&ask(&mut stream, &head("POST", "/", "")).await, &[" 502 "]);
    proxy.until_active(0).await;
    assert_eq!(proxy.counters().await.services["web"].retries, 2);
    has(&proxy.get("/").await, &[" 502 "]);
}

#[tokio::test]
async fn a_request_is_held_until_a_task_listens() {
    let mut proxy = Proxy::start(&[]).await;
    let mut stream = open(proxy.http, &post()).await;
    proxy.until_active(1).await;
    let (socket, address) = bound();
    proxy.set_backend("0", backend("web", address)).await;
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    task_on(socket, "late");
    has(&response(&mut stream).await, &["task late", "b\"hi\""]);
}

#[tokio::test]
async fn a_hold_ends_with_the_reason() {
    let mut proxy = Proxy::start(&[]).await;
    proxy.limits(|limits| limits.hold_ms = 200).await;
    has(&proxy.get("/").await, &[" 503 ", "no ready task"]);
    let (_socket, refusing) = bound();
    proxy.set_backend("0", backend("web", refusing)).await;
    has(&proxy.get("/").await, &[" 502 ", "accepts connections"]);
    has(
        &read_until(proxy.child.stdout.as_mut().unwrap(), "refused").await,
        &[&refusing.to_string()],
    );
}

#[tokio::test]
async fn a_removed_service_holds_requests_briefly_for_a_successor() {
    let mut proxy = Proxy::start(&[]).await;
    let (name, get) = ("a.shop.test", "GET / HTTP/1.1\nHost: a.shop.test\n\n");
    proxy.set_backend("0", backend("old", task("old"))).await;
    proxy.set_backend("1", backend("new", task("new"))).await;
    proxy.set_host(name, host(true, &[("/", "old")])).await;
    proxy.set_host(name, None).await;
    let mut stream = proxy.tls(name, "http/1.1").await.unwrap();
    send(&mut stream, get).await;
    until(async || proxy.counters().await.services["old"].active == 1).await;
    proxy.set_host(name, host(true, &[("/", "new")])).await;
    has(&response(&mut stream).await, &["task new"]);

    proxy.set_host(name, None).await;
    has(&ask(&mut stream, get).await, &[" 404 "]);
    assert!(proxy.tls(name, "http/1.1").await.is_err());
}

#[tokio::test]
async fn lasting_failures_are_reported_until_the_task_recovers() {
    let mut proxy = Proxy::start(&[]).await;
    let ((socket, refusing), (deaf, silent)) = (bound(), bound());
    let _deaf = deaf.listen(16).unwrap();
    let mut visitors = Vec::new();
    for (name, address) in [
        ("long-poll", Some(task("web"))),
        ("refused", Some(refusing)),
        ("silent", Some(silent)),
        (
            "broken",
            Some(scripted(&["HTTP/1.1 200 OK\nContent-Length: 9\n\ncut"])),
        ),
        (
            "server-error",
            Some(scripted(&["HTTP/1.1 500 Oops\nContent-Length: 0\n\n"])),
        ),
        ("empty", None),
    ] {
        proxy.set_host(name, host(false, &[("/", name)])).await;
        proxy
            .set_backend(name, address.and_then(|address| backend(name, address)))
            .await;
        for _ in 0..2 {
            visitors.push(open(proxy.http, &format!("GET /never HTTP/1.1\nHost: {name}\n\n")).await);
        }
    }
    let mut status = async || proxy.call(Request::Status).await;
    until(async || status().await.failing.contains_key("refused")).await;
    visitors.drain(2..4);
    until(async || status().await.failing.len() >= 4 && !status().await.unserved.is_empty()).await;
    let found = status().await;
    assert!(
        found.failing.iter().all(|(task, cause)| task == cause),
        "{found:?}"
    );
    assert_eq!(found.unserved, ["empty".to_owned()].into());
    task_on(socket, "late");
    until(async || !status().await.failing.contains_key("refused")).await;
}

#[tokio::test]
async fn tasks_that_fail_four_requests_in_five_are_reported_until_the_outage_ends() {
    let tasks = [true; 2].map(crate::tasks::application);
    let mut proxy = Proxy::start(&[tasks[0].0, tasks[1].0]).await;
    has(&proxy.get("/page").await, &[" 200 "]);
    for (is_cut, failing) in [(true, 2), (false, 0)] {
        let since = std::time::Instant::now();
        for (_, flag) in &tasks {
            flag.store(is_cut, std::sync::atomic::Ordering::Relaxed);
        }
        until(async || {
            for path in ["/page", "/page", "/page", "/page", "/static"] {
                proxy.get(path).await;
            }
            proxy.call(Request::Status).await.failing.len() == failing
        })
        .await;
        assert!(is_cut || since.elapsed().as_secs() < 10);
    }
}
