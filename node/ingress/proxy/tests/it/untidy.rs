//! Unusual requests and responses that leave no doubt about their route or framing. `tests/proxy/comparison.py` has more.

use crate::clients::*;
use crate::proxy::*;
use crate::tasks::{scripted, task};
use http_body_util::BodyExt;

#[tokio::test]
async fn an_unknown_challenge_reaches_the_service_without_tls() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let mut ordering = host(true, &[("/", "web")]).unwrap();
    ordering.challenges.insert("ours".into(), "ours.key".into());
    proxy.set_host(SECURE, Some(ordering)).await;
    for (method, token, expected) in [
        ("GET", "ours", "\nours.key"),
        ("GET", "its-0wn_", "-proto: http>"),
        ("POST", "its-0wn_", " 308 "),
        ("GET", "../../admin", " 308 "),
        ("GET", "", " 308 "),
    ] {
        let text = head(method, &format!("/.well-known/acme-challenge/{token}"), "");
        has(&proxy.raw(&text.replace(PLAIN, SECURE)).await, &[expected]);
    }
}

#[tokio::test]
async fn any_request_can_upgrade_to_a_protocol_that_is_not_http() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let offer = |protocols| format!("Connection: upgrade\nUpgrade: {protocols}\n");
    let seen = proxy.raw(&head("POST", "/", &offer("h2c, DERP, SPDY/3.1"))).await;
    has(&seen, &["<upgrade: DERP, SPDY/3.1>", "<connection: Upgrade>"]);
    for protocol in ["h2c", "H2C-14", "h2", "HTTP/2.0", "TLS/1.2", "a h2c", "\"h2c\""] {
        let seen = proxy.raw(&head("GET", "/", &offer(protocol))).await;
        has(&seen, &["task web"]);
        lacks(&seen, &["upgrade"]);
    }

    for (length, body) in [("", ""), ("Content-Length: 2\n", "{}")] {
        let text = head("POST", "/socket", &(offer("websocket") + length)) + body;
        let mut stream = open(proxy.http, &text).await;
        has(&response(&mut stream).await, &[" 101 "]);
        assert_echoes(&mut stream).await;
    }

    let text = head("POST", "/ts2021", &offer("tailscale-control-protocol"));
    let accepts =
        scripted(&["HTTP/1.1 101 OK\nConnection: upgrade\nUpgrade: tailscale-control-protocol\n\nnoise"]);
    proxy.set_backend("0", backend("web", accepts)).await;
    let seen = rest(&mut open(proxy.http, &text).await).await;
    has(
        &seen,
        &[" 101 ", "upgrade: tailscale-control-protocol", "\r\n\r\nnoise"],
    );
    let other = scripted(&["HTTP/1.1 101 OK\nConnection: upgrade\nUpgrade: h2c\n\n"]);
    proxy.set_backend("0", backend("web", other)).await;
    has(&proxy.raw(&text).await, &[" 502 "]);
}

#[tokio::test]
async fn no_path_is_ambiguous_on_a_host_with_only_the_root() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let harmless = ["/files/.%2FREADME.md", r"/files/.\notes.txt", "/files/./a"];
    let climbing = ["/files/../a", "/files/%2e%2e%2fa", "/files/a%00"];
    for path in harmless.iter().chain(&climbing) {
        has(&proxy.get(path).await, &[&format!("task web: GET {path} ")]);
    }
    proxy.set_host(PLAIN, host(false, &[("/files", "web")])).await;
    for path in harmless {
        has(&proxy.get(path).await, &[&format!("task web: GET {path} ")]);
    }
    for path in climbing {
        has(&proxy.get(path).await, &[" 400 "]);
    }
}

#[tokio::test]
async fn an_untidy_response_arrives_in_its_regular_form() {
    let many = "X-Many: b\n".repeat(300);
    let text = format!("HTTP/1.1 200 OK\nX-A : b\nX-Folded: c\n d\n{many}Content-Length : 4\n\npage");
    let proxy = Proxy::start(&[scripted(vec![&*text.leak()].leak())]).await;
    let seen = proxy.get("/").await;
    has(
        &seen,
        &[" 200 ", "\nx-a: b\r", "\nx-folded: c d\r", "\r\n\r\npage"],
    );
    assert_eq!(seen.matches("x-many").count(), 300);
    assert_eq!(
        fetch(&mut proxy.http2().await, request("/")).await,
        " 200 OK\npage"
    );
}

#[tokio::test]
async fn a_request_may_have_many_headers_an_odd_port_or_an_absolute_target() {
    let mut proxy = Proxy::start(&[scripted(&["HTTP/1.1 204 OK\n\n"])]).await;
    has(
        &proxy.raw(&head("GET", "/", &"X-Many: b\n".repeat(900))).await,
        &[" 204 "],
    );
    proxy.set_backend("0", backend("web", task("web"))).await;
    for host in ["plain.test:", "plain.test:99999", "plain.test:undefined"] {
        let seen = proxy.raw(&head("GET", "/", "").replace(PLAIN, host)).await;
        has(&seen, &[&format!("<host: {host}>"), "-port: 80>"]);
    }
    let seen = proxy
        .raw("GET http://plain.test/a HTTP/1.1\nHost: other.test\n\n")
        .await;
    has(&seen, &["GET /a ", "<host: plain.test>"]);
    lacks(&seen, &["other.test"]);
}

#[tokio::test]
async fn a_trailer_cannot_pass_for_a_header() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let headers = "Transfer-Encoding: chunked\nTE: trailers\nTrailer: X-Real-IP\n";
    let seen = proxy
        .raw(&(head("POST", "/", headers) + "0\nX-Real-IP: 192.0.2.1\n\n"))
        .await;
    has(&seen, &["task web"]);
    lacks(&seen, &["<trailer:"]);

    let task = scripted(&["HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n0\nContent-Length: 1\nA: b\n\n"]);
    proxy.set_backend("0", backend("web", task)).await;
    let response = proxy
        .http2()
        .await
        .send_request(request("/").body(full("")).unwrap());
    let body = soon(soon(response).await.unwrap().collect()).await.unwrap();
    assert_eq!(body.trailers().unwrap().keys().collect::<Vec<_>>(), ["a"]);
}

#[tokio::test]
async fn a_repeated_length_reaches_the_client_once() {
    for (lengths, status) in [
        ("4\nContent-Length: 4", 200),
        ("4, 4", 200),
        ("4\nContent-Length: 3", 502),
    ] {
        let text = format!("HTTP/1.1 200 OK\nContent-Length: {lengths}\n\npage");
        let proxy = Proxy::start(&[scripted(vec![&*text.leak()].leak())]).await;
        let mut sender = proxy.http2().await;
        let response = soon(sender.send_request(request("/").body(full("")).unwrap()))
            .await
            .unwrap();
        assert_eq!(response.status(), status);
        let sent = Vec::from_iter(response.headers().get_all("content-length"));
        assert!(status == 502 || sent == ["4"], "{sent:?}");
    }
}
