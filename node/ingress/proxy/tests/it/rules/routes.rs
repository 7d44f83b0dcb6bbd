//! Ports, protocols, redirects, stripped prefixes, headers and sticky sessions.

use super::*;
use crate::clients::*;
use crate::proxy::*;
use crate::tasks::{bound, task};
use rustls::pki_types::PrivateKeyDer;
use shoal_node_ingress_protocol::Request as Control;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc;

#[tokio::test]
async fn each_route_has_its_own_port_and_protocol() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let port = task("api").port();
    let routes = json!([
        {"path": "/"},
        {"path": "/", "exact": true, "port": port},
        {"path": "/api", "exact": true, "port": port, "protocol": "h2c"},
        {"path": "/never", "port": port},
    ]);
    proxy.routes(routes).await;
    has(&proxy.get("/?a").await, &["task api: GET /?a HTTP/1.1"]);
    has(&proxy.get("/api/").await, &["task api", "HTTP/2"]);
    has(&proxy.get("/api/a").await, &["task web"]);

    let waiting = proxy.begin("GET", "/never", "").await;
    proxy.until_active(1).await;
    proxy.routes(json!([{"path": "/"}])).await;
    assert!(proxy.set_backend("0", None).await.busy.contains("0"));
    drop(waiting);
    until(async || proxy.call(Control::Status).await.busy.is_empty()).await;
}

/// Has a certificate for another name, and ends each HTTP/1.1 response by closing without TLS's alert.
fn https_task() -> SocketAddr {
    let made = rcgen::generate_simple_self_signed(["other.test".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let config = rustls::ServerConfig::builder_with_provider(crate::provider());
    let config = config
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let mut config = config
        .with_single_cert(vec![made.cert.der().clone()], key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".into(), b"http/1.1".into()];
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let ((socket, address), inner) = (bound(), task("secure"));
    let listener = socket.listen(16).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = acceptor.accept(stream).await.unwrap();
            if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
                let _ = tokio::io::copy_bidirectional(&mut stream, &mut open(inner, "").await).await;
            } else {
                read_until(&mut stream, "\r\n\r\n").await;
                send(&mut stream, "HTTP/1.1 200 OK\n\nover TLS").await;
            }
        }
    });
    address
}

#[tokio::test]
async fn a_task_may_speak_only_https() {
    let mut proxy = Proxy::start(&[https_task()]).await;
    proxy.routes(json!([{"path": "/", "protocol": "https"}])).await;
    let mut sender = proxy.http2().await;
    has(&fetch(&mut sender, request("/")).await, &[" 200 ", "over TLS"]);
    let grpc = request("/a").header("content-type", "application/grpc");
    has(
        &fetch(&mut sender, grpc).await,
        &["task secure: GET https://shop.test/a HTTP/2"],
    );

    proxy.limits(|limits| limits.hold_ms = 200).await;
    proxy.set_backend("0", backend("web", task("without TLS"))).await;
    has(&proxy.get("/").await, &[" 502 "]);
}

#[tokio::test]
async fn a_task_serves_only_the_ports_and_protocols_that_it_was_made_for() {
    let mut proxy = Proxy::start(&[]).await;
    let (api, new) = (task("api"), task("new"));
    let closed = json!({"allow": []});
    for (id, address, targets) in [
        ("0", https_task(), json!([[null, "https"]])),
        ("1", task("previous"), json!([[null, null]])),
        (
            "2",
            new,
            json!([[null, null], [api.port(), null], [new.port(), null]]),
        ),
    ] {
        let entry = json!({"service": "web", "address": address, "targets": targets});
        proxy.set_backend(id, from_value(entry).unwrap()).await;
    }
    let routes = json!([
        {"path": "/"},
        {"path": "/tls", "protocol": "https"},
        {"path": "/api", "port": api.port()},
        {"path": "/open", "rules": {"strip": true}},
        {"path": "/admin", "port": new.port(), "rules": closed},
    ]);
    proxy.routes(routes).await;
    for _ in 0..3 {
        for (path, expected) in [("/", "task "), ("/api", "task api"), ("/open/admin", " 400 ")] {
            has(&proxy.get(path).await, &[expected]);
        }
        has(
            &fetch(&mut proxy.http2().await, request("/tls")).await,
            &["over TLS"],
        );
    }
}

#[tokio::test]
async fn a_probe_uses_the_port_and_path_of_its_route() {
    let (sender, mut probes) = mpsc::unbounded_channel();
    let failing = server(move |request| {
        if request.headers().contains_key("x-shoal-padding") {
            sender
                .send(format!("{} {:?}", request.uri(), request.headers()["host"]))
                .unwrap();
        }
        Response::builder().status(500).body(full("")).unwrap()
    });
    let mut proxy = Proxy::start(&[task("web")]).await;
    let rules = json!({"strip": true, "request_headers": {"Host": "inner.test"}});
    let redirect = json!({"redirect": {"target": "/", "status": 302}});
    let routes = json!([
        {"path": "/moved", "port": failing.port(), "rules": redirect},
        {"path": "/"},
        {"path": "/api", "port": failing.port(), "rules": rules},
    ]);
    proxy.routes(routes).await;
    has(&proxy.get("/api").await, &[" 500 "]);
    assert_eq!(soon(probes.recv()).await.unwrap(), "/ \"inner.test\"");
}

#[tokio::test]
async fn a_redirect_needs_no_task_and_leads_to_no_other_host() {
    let mut proxy = Proxy::start(&[]).await;
    let to = |target, status, keep_path| json!({"target": target, "status": status, "keep_path": keep_path});
    let routes = json!([
        {"path": "/", "rules": {"redirect": to("https://new.test", 308, true), "response_headers": {"x-a": "b"}}},
        {"path": "/dav", "exact": true, "rules": {"redirect": to("/remote/?a#b", 301, false)}},
        {"path": "/old", "rules": {"redirect": to("/", 302, true), "strip": true}},
    ]);
    proxy.routes(routes).await;
    for (path, expected, location) in [
        ("/a%20b?c=d", 308, "https://new.test/a%20b?c=d"),
        ("//evil.test/", 308, "https://new.test//evil.test/"),
        ("/@evil.test%0d%0a", 308, "https://new.test/@evil.test%0d%0a"),
        ("/dav?c", 301, "/remote/?a#b"),
        ("/dav/a", 308, "https://new.test/dav/a"),
        ("/old/a?b", 302, "/a?b"),
        ("/old", 302, "/"),
    ] {
        has(
            &proxy.get(path).await,
            &[&format!(" {expected} "), &format!("location: {location}\r")],
        );
    }
    has(&proxy.get("/").await, &["x-a: b"]);
    for path in ["/old//evil.test", "/old/\\evil.test", "*"] {
        assert_eq!(status(&proxy.get(path).await), 400, "{path}");
    }
}

#[tokio::test]
async fn a_redirect_adds_a_slash_and_a_fixed_response_needs_no_task() {
    let mut proxy = Proxy::start(&[]).await;
    let routes = json!([
        {"path": "/", "rules": {"respond": "caf\u{e9}\n"}},
        {"path": "/a", "exact": true, "rules": {"redirect": {"target": "/a/", "status": 308}, "allow": ["127.0.0.0/8"]}},
        {"path": "/a", "rules": {"respond": "{}", "response_headers": {"content-type": "application/json"}}},
        {"path": "/b", "rules": {"respond": "hidden", "allow": []}},
    ]);
    proxy.routes(routes).await;
    has(&proxy.get("/").await, &[" 200 ", "charset=utf-8", "caf\u{e9}\n"]);
    has(&proxy.get("/a").await, &[" 308 ", "location: /a/\r"]);
    has(&proxy.get("/a/").await, &[" 200 ", "application/json", "{}"]);
    assert_eq!(status(&proxy.get("/b").await), 403);
}

#[tokio::test]
async fn the_prefix_is_stripped_and_headers_are_set_over_both_protocols() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy.trust_loopback().await;
    let rules = json!({
        "strip": true,
        "request_headers": {"Host": "inner.test", "X-Set": "ours", "X-Removed": ""},
        "response_headers": {"Strict-Transport-Security": "max-age=1", "Content-Type": ""},
    });
    for (protocol, target) in [
        ("http1", "GET /b%2Fc?d HTTP/1.1"),
        ("h2c", "GET http://inner.test/b%2Fc?d HTTP/2"),
    ] {
        proxy
            .routes(json!([{"path": "/a", "protocol": protocol, "rules": rules}]))
            .await;
        let forged = "X-Set: forged\nX_Set: forged\nX-Removed: forged\nX-Forwarded-Prefix: /forged\nConnection: x-set\n";
        let seen = proxy.get_with("/a/b%2Fc?d", forged).await;
        has(
            &seen,
            &[
                target,
                "inner.test",
                "<x-set: ours>",
                "-prefix: /a>",
                "-host: plain.test>",
            ],
        );
        has(&seen, &["strict-transport-security: max-age=1\r"]);
        lacks(&seen, &["forged"]);
        has(&proxy.get("/a?b").await, &["/?b HTTP"]);
    }
}

#[tokio::test]
async fn a_session_stays_with_its_task_on_every_proxy_until_the_task_is_gone() {
    let tasks = ["0", "1", "2"].map(task);
    let [mut first, mut second] = [Proxy::start(&tasks).await, Proxy::start(&tasks).await];
    for proxy in [&mut first, &mut second] {
        proxy.trust_loopback().await;
        proxy
            .routes(json!([{"path": "/", "rules": {"sticky": true}}]))
            .await;
    }
    let visit = async |proxy: &Proxy, host: u8, cookie: &str| {
        let seen = proxy
            .get_with(
                "/",
                &format!("X-Forwarded-For: 192.0.2.{host}\nCookie: a=b; {cookie}\n"),
            )
            .await;
        let between = |start, end| Some(seen.split_once(start)?.1.split_once(end)?.0.to_owned());
        (between("task ", ':').unwrap(), between("set-cookie: ", ';'))
    };
    let (own, cookie) = visit(&first, 0, "").await;
    let (cookie, mut used) = (cookie.unwrap(), BTreeSet::new());
    for host in 0..20 {
        assert_eq!(visit(&second, host, &cookie).await, (own.clone(), None));
        let without_cookie = visit(&first, host, "").await;
        assert_eq!(
            visit(&second, host, &format!("{cookie}nonsense")).await,
            without_cookie
        );
        used.insert(without_cookie.0);
    }
    assert_eq!(used.len(), 3);
    let secure = first
        .http2()
        .await
        .send_request(request("/").body(full("")).unwrap())
        .await
        .unwrap();
    has(
        secure.headers()["set-cookie"].to_str().unwrap(),
        &["; HttpOnly", "; Secure"],
    );

    let (_socket, refusing) = bound();
    first.set_backend(&own, None).await;
    second.set_backend(&own, backend("web", refusing)).await;
    let (next, new_cookie) = visit(&first, 0, &cookie).await;
    assert!(next != own && new_cookie.as_ref().is_some_and(|new| *new != cookie));
    assert_eq!(visit(&second, 0, &cookie).await, (next, new_cookie));
}
