//! Updates, retirement, counters and the log.

use crate::clients::*;
use crate::proxy::*;
use crate::tasks::task;
use serde_json::json;
use shoal_node_ingress_protocol::{AccessLog, Channel, Pem, Request, Response, Scheme};
use std::cell::Cell;

#[tokio::test]
async fn a_thousand_hosts_change_without_dropping_a_connection() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let mut sender = proxy.http2().await;
    let peer = fetch(&mut sender, request("/peer")).await;
    let hosts = (0..1000).map(|index| (format!("h{index}.{SECURE}"), host(true, &[("/", "web")])));
    proxy.update(|update| update.hosts = hosts.collect()).await;
    proxy.set_host("h1.shop.test", None).await;
    assert!(proxy.tls("h1.shop.test", "h2").await.is_err());
    assert!(proxy.tls("h999.shop.test", "h2").await.is_ok());

    // As a restarted daemon does.
    proxy.channel = Channel::connect(proxy.directory.path().join("control"))
        .await
        .unwrap();
    proxy.call(Request::Update(proxy.table.clone())).await;
    assert!(proxy.tls("h999.shop.test", "h2").await.is_err());
    assert_eq!(fetch(&mut sender, request("/peer")).await, peer);
}

#[tokio::test]
async fn an_invalid_certificate_leaves_the_previous_one_in_use() {
    let mut proxy = Proxy::start(&[]).await;
    let ((renewed, roots), (other, _)) = (certificate(), certificate());
    let other_key = other.0.split("-----BEGIN CERT").next().unwrap();
    for (pem, why) in [
        ("text".into(), "private key"),
        (other_key.into(), "no certificate"),
        (format!("{other_key}{}", renewed.0), "does not belong"),
    ] {
        let response = proxy
            .update(|update| update.certificates = [("shop".into(), Some(Pem(pem)))].into())
            .await;
        has(&response.refused["shop"], &[why]);
        proxy.http2().await;
    }
    let response = proxy
        .update(|update| update.certificates = [("shop".into(), Some(renewed))].into())
        .await;
    assert!(response.refused.is_empty());
    proxy.roots = roots;
    proxy.http2().await;
}

#[tokio::test]
async fn messages_of_another_version_are_tolerated() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let newer = json!({"update": {"new": 1, "settings": {"access_log": "new"}}});
    for (message, understood) in [(json!({"new": {}}), false), (newer, true)] {
        proxy.channel.send(&message, &[]).await.unwrap();
        assert_eq!(
            proxy
                .channel
                .receive::<Response>()
                .await
                .unwrap()
                .0
                .error
                .is_none(),
            understood
        );
    }
    assert!(
        proxy
            .channel
            .call(&Request::Listen(vec![Scheme::Http]))
            .await
            .is_err()
    );
    has(&proxy.get("/").await, &["task web"]);
}

#[tokio::test]
async fn a_removed_backend_is_busy_only_with_its_own_requests() {
    let mut proxy = Proxy::start(&[task("old")]).await;
    let mut stream = proxy
        .begin("PUT", "/", "Expect: 100-continue\nContent-Length: 2\n")
        .await;
    response(&mut stream).await;
    proxy.set_backend("1", backend("web", task("new"))).await;
    proxy.set_backend("0", None).await;
    has(&proxy.get("/").await, &["task new"]);
    proxy.set_backend("1", None).await;
    until(async || proxy.call(Request::Status).await.busy.iter().eq(["0"])).await;
    has(&ask(&mut stream, "hi").await, &["task old"]);
    until(async || proxy.call(Request::Status).await.busy.is_empty()).await;
    let counters = &proxy.counters().await.services["web"];
    assert_eq!(
        (counters.responses, counters.received_bytes),
        ([0, 2, 0, 0, 0], 2)
    );
}

#[tokio::test]
async fn a_retired_proxy_serves_its_connections_and_then_exits() {
    let mut old = Proxy::start(&[task("web")]).await;
    let mut socket = old.websocket().await;
    let mut sender = old.http2().await;
    let mut idle = old.begin("GET", "/", "").await;
    response(&mut idle).await;
    let new = old.upgrade().await;

    old.set_backend("0", backend("web", task("updated"))).await;
    has(&new.get("/").await, &["task web"]);
    has(
        &ask(&mut idle, &head("POST", "/", "")).await,
        &["task updated", "connection: close"],
    );
    has(&fetch(&mut sender, request("/")).await, &["task updated"]);
    until(async || sender.is_closed()).await;
    assert_echoes(&mut socket).await;
    drop((socket, idle));
    assert!(soon(old.child.wait()).await.unwrap().success());
}

#[tokio::test]
async fn upgrades_under_load_fail_no_request() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let (address, done) = (proxy.http, Cell::new(false));
    let client = async |headers: &str| {
        let mut stream = open(address, "").await;
        while !done.get() {
            let seen = ask(&mut stream, &head("POST", "/", headers)).await;
            has(&seen, &["task web"]);
            if seen.contains("connection: close") {
                stream = open(address, "").await;
            }
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    };
    let upgrades = async {
        for _ in 0..2 {
            let next = proxy.upgrade().await;
            assert!(soon(proxy.child.wait()).await.unwrap().success());
            proxy = next;
        }
        done.set(true);
    };
    tokio::join!(client(""), client(""), client("Connection: close\n"), upgrades);
}

#[tokio::test]
async fn the_log_has_no_secrets_and_never_blocks() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy.get("/unlogged").await;
    proxy
        .settings(|settings| settings.access_log = AccessLog::All)
        .await;
    proxy
        .raw(&head(
            "GET",
            "/a?token=secret",
            "Authorization: secret\nReferer: /?secret\n",
        ))
        .await;
    let line = read_until(proxy.child.stdout.as_mut().unwrap(), "\n").await;
    has(
        &line,
        &[
            r#""path":"/a""#,
            r#""status":200"#,
            r#""service":"web""#,
            r#""client":"127.0.0.1""#,
        ],
    );
    lacks(&line, &["secret"]);

    let long = "A".repeat(1024);
    let (mut stream, text) = (
        open(proxy.http, "").await,
        format!("{long} /{long} HTTP/1.1\nHost: {long}\n\n"),
    );
    for _ in 0..1200 {
        has(&ask(&mut stream, &text).await, &[" 400 "]);
    }
    assert!(proxy.counters().await.dropped_log_lines > 0);
}
