//! Basic and forwarded logins.

use super::*;
use crate::clients::*;
use crate::proxy::*;
use crate::tasks::{bound, scripted, task};
use futures_util::FutureExt;
use tokio::sync::mpsc;

#[tokio::test]
async fn a_basic_login_admits_only_a_correct_password() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy.trust_loopback().await;
    let routes = |users| json!([{"path": "/"}, {"path": "/a", "rules": {"login": basic(users)}}]);
    proxy.routes(routes(&[("ann", 4), ("bob", 5), ("#eve", 4)])).await;
    let ann = authorization("ann:secret");
    let forged = "X-Forwarded-User: root\nX.Forwarded.User: root\nX-Original-URL: /root\n";
    for _ in 0..2 {
        let seen = proxy
            .get_with("/a", &format!("{ann}{forged}Connection: x-forwarded-user\n"))
            .await;
        has(&seen, &["task web", "<x-forwarded-user: ann>"]);
        lacks(&seen, &["root"]);
    }
    lacks(&proxy.get_with("/", forged).await, &["root"]);
    let wrong = ["ann:secre", "ann:", "ann", "Ann:secret", "#eve:secret", ":secret"].map(authorization);
    let odd = [
        String::new(),
        "Authorization: Basic !\n".into(),
        format!("{ann}{}", authorization("root:")),
    ];
    for headers in wrong.iter().chain(&odd) {
        has(
            &proxy.get_with("/a", headers).await,
            &[" 401 ", "www-authenticate: Basic realm="],
        );
    }
    proxy.routes(routes(&[("bob", 5)])).await;
    has(&proxy.get_with("/a", &ann).await, &[" 401 "]);
    has(
        &proxy.get_with("/a", &authorization("bob:secret")).await,
        &["task web"],
    );
}

#[tokio::test]
async fn guessed_passwords_hold_up_neither_other_clients_nor_other_logins() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy.trust_loopback().await;
    let login = |name| json!({"login": basic(&[(name, 10)])});
    proxy.routes(json!([{"path": "/"}, {"path": "/a", "rules": login("ann")}, {"path": "/b", "rules": login("bob")}])).await;
    let from =
        |host: u8, credentials| format!("X-Forwarded-For: 192.0.2.{host}\n{}", authorization(credentials));
    has(&proxy.get_with("/a", &from(1, "ann:secret")).await, &["task web"]);

    let (sender, mut finished) = mpsc::unbounded_channel();
    for _ in 0..200 {
        let (mut stream, sender) = (
            proxy.begin("GET", "/a", &from(1, "ann:guess")).await,
            sender.clone(),
        );
        tokio::spawn(async move { sender.send(status(&response(&mut stream).await)) });
    }
    while soon(finished.recv()).await != Some(429) {}
    has(&proxy.get("/").await, &["task web"]);
    has(&proxy.get_with("/a", &from(1, "ann:secret")).await, &["task web"]);
    has(&proxy.get_with("/b", &from(1, "bob:secret")).await, &["task web"]);
    // One address in 32 shares the guesser's queue.
    let others = (2..7).map(|host| {
        let (proxy, headers) = (&proxy, from(host, "ann:secret"));
        async move {
            Some(status(&proxy.get_with("/a", &headers).await))
                .filter(|status| *status == 200)
                .ok_or(())
        }
        .boxed_local()
    });
    assert!(futures_util::future::select_ok(others).await.is_ok());
    assert!(finished.sender_strong_count() > 64, "the guesses went first");
}

/// Sends the cookie `user=ann` on, and everybody else to a portal. Reports each request that it gets.
fn login_service() -> (SocketAddr, mpsc::UnboundedReceiver<String>) {
    let (sender, questions) = mpsc::unbounded_channel();
    let address = server(move |request| {
        sender
            .send(format!(
                "{} {} {:?}",
                request.method(),
                request.uri(),
                request.headers()
            ))
            .unwrap();
        let response = match request
            .headers()
            .get("cookie")
            .is_some_and(|cookie| cookie == "user=ann")
        {
            true => Response::builder()
                .status(202)
                .header("remote-user", "ann")
                .header("x-private", "1"),
            false => Response::builder()
                .status(302)
                .header("location", "https://portal.test/")
                .header("set-cookie", "state=1"),
        };
        response.body(full("from the login")).unwrap()
    });
    (address, questions)
}

fn forwarded(port: u16) -> Value {
    let copied = ["Remote-User", "Remote-Groups", "Authorization"];
    json!({"kind": "forward", "service": "login", "port": port, "host": "login.test", "path": "/verify?a", "copy_headers": copied})
}

#[tokio::test]
async fn a_login_service_decides_on_the_request_as_it_was_routed() {
    let (login, mut questions) = login_service();
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy.trust_loopback().await;
    proxy
        .set_backend("login", backend("login", task("not the login's port")))
        .await;
    let rules = json!({"login": forwarded(login.port()), "strip": true});
    proxy
        .routes(json!([{"path": "/"}, {"path": "/a", "rules": rules}]))
        .await;
    let forged = "Remote-User: root\nRemote_User: root\nRemote.Groups: root\nRemote-Groups: root\n";

    let claims =
        "X-Forwarded-Host: root\nX-Forwarded-Uri: /root\nX-Forwarded-Method: root\nX-Original-URL: root\n";
    let refused = proxy.get_with("/a/b", &format!("{forged}{claims}")).await;
    has(
        &refused,
        &[
            " 302 ",
            "location: https://portal.test/",
            "set-cookie: state=1",
            "from the login",
        ],
    );
    lacks(&questions.recv().await.unwrap(), &["root"]);

    let headers = format!(
        "{forged}Cookie: user=ann\nAuthorization: Bearer own\nConnection: remote-user\nContent-Length: 4\n"
    );
    let post = head("POST", "/a/b?c", &headers).replace(PLAIN, "PLAIN.test.:80") + "body";
    let seen = proxy.raw(&post).await;
    has(
        &seen,
        &[
            "task web: POST /b?c ",
            "<remote-user: ann>",
            "<host: PLAIN.test.:80>",
            "b\"body\"",
        ],
    );
    lacks(&seen, &["root", "x-private", "Bearer"]);
    let question = questions.recv().await.unwrap().replace('"', "");
    has(
        &question,
        &[
            "GET /verify?a ",
            "host: login.test",
            "-method: POST",
            "-proto: http,",
            "-host: plain.test,",
        ],
    );
    has(&question, &["-uri: /a/b?c", "-for: 127.0.0.1", "Bearer own"]);
    lacks(&question, &["content-length"]);

    let open = proxy
        .get_with("/", &format!("{forged}Authorization: Bearer own\n"))
        .await;
    has(&open, &["task web", "Bearer own"]);
    lacks(&open, &["root"]);

    proxy
        .routes(json!([{"path": "/", "rules": {"login": forwarded(login.port())}}]))
        .await;
    let head_only = fetch(&mut proxy.http2().await, request("/").method("HEAD")).await;
    assert_eq!(head_only, " 302 Found\n");
    let upgrade = "Connection: upgrade\nUpgrade: websocket\n";
    has(&proxy.get_with("/socket", upgrade).await, &[" 302 "]);
    let mut socket = proxy
        .begin("GET", "/socket", &format!("{upgrade}Cookie: user=ann\n"))
        .await;
    has(&response(&mut socket).await, &[" 101 "]);
    assert_echoes(&mut socket).await;
    assert_eq!(proxy.set_backend("login", None).await.busy.len(), 0);
    has(&proxy.get("/exempt/../a").await, &[" 400 "]);
}

#[tokio::test]
async fn a_failing_login_service_admits_nobody() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy.limits(|limits| limits.hold_ms = 200).await;
    let (_socket, refusing) = bound();
    proxy
        .routes(json!([{"path": "/", "rules": {"login": forwarded(refusing.port())}}]))
        .await;
    has(&proxy.get("/").await, &[" 502 ", "login service"]);
    proxy.set_backend("login", backend("login", refusing)).await;
    for (service, expected) in [
        (refusing, 502),
        (scripted(&[""]), 502),
        (scripted(&["nonsense\n\n"]), 502),
        (scripted(&["HTTP/1.1 200 OK\nContent-Length: 9\n\ncut"]), 502),
        (
            scripted(&["HTTP/1.1 101 Switching\nConnection: upgrade\nUpgrade: websocket\n\n"]),
            502,
        ),
        (scripted(&["HTTP/1.1 500 Error\nContent-Length: 0\n\n"]), 500),
        (scripted(&["HTTP/1.1 304 Not Modified\n\n"]), 304),
    ] {
        proxy
            .routes(json!([{"path": "/", "rules": {"login": forwarded(service.port())}}]))
            .await;
        assert_eq!(status(&proxy.get("/").await), expected);
    }
}

#[tokio::test]
async fn a_missing_login_service_leaves_its_headers_reserved() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let login = json!({"kind": "forward", "copy_headers": ["Remote-User"]});
    let routes = json!([{"path": "/"}, {"path": "/a", "rules": {"login": login}}]);
    proxy.routes(routes).await;
    has(&proxy.get("/a").await, &[" 503 ", "login is unavailable"]);
    let seen = proxy.get_with("/", "Remote-User: root\n").await;
    has(&seen, &["task web"]);
    lacks(&seen, &["root"]);
}

#[tokio::test]
async fn a_renewed_session_reaches_the_visitor_whatever_the_task_responds() {
    let login = scripted(&["HTTP/1.1 204 OK\nSet-Cookie: a=1\nSet-Cookie: b=2\nConnection: close\n\n"]);
    let mut proxy = Proxy::start(&[scripted(&["HTTP/1.1 204 OK\nSet-Cookie: a=own\n\n"])]).await;
    proxy.set_backend("login", backend("login", login)).await;
    proxy
        .routes(json!([{"path": "/", "rules": {"login": forwarded(login.port())}}]))
        .await;
    let renewed = "set-cookie: a=1\r\nset-cookie: b=2\r\n";
    has(
        &proxy.get("/").await,
        &[&format!("{renewed}set-cookie: a=own\r\n")],
    );
    proxy
        .set_backend("0", backend("web", scripted(&["nonsense\n\n"])))
        .await;
    has(&proxy.get("/").await, &[" 502 ", renewed]);
}
