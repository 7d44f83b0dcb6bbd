//! No request gets around a login or an allow-list.

use super::*;
use crate::clients::*;
use crate::proxy::*;
use crate::tasks::{bound, task, task_on};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// A path that some server reads as `names`.
fn spelling(random: &mut ChaCha8Rng, names: &[&str]) -> String {
    let mut rarely = |usual: &str, others: &[&str]| match random.random_ratio(1, 6) {
        true => others.choose(random).unwrap().to_string(),
        false => usual.into(),
    };
    let mut path = rarely(
        "",
        &[
            "//x",
            "/\\x",
            "//x%2Fy@z",
            "/open/..",
            "/open/%2e%2e",
            "/open/..%20",
            "/open/.%09.",
        ],
    );
    for name in names {
        let separators = [
            "//",
            "/./",
            "/\\",
            "/%2F",
            "/%255c",
            "/;a/",
            "/;a%2Fb/",
            "/x/..;/",
            "/%20/",
            "/x/%252e./",
        ];
        path += &rarely("/", &separators);
        for letter in name.chars() {
            let (upper, code) = (letter.to_ascii_uppercase(), letter as u8);
            let mut others = vec![
                upper.to_string(),
                format!("%{code:02x}"),
                format!("%25{:02X}", upper as u8),
            ];
            others.extend((letter == 'i').then(|| "%C4%B1".into()));
            others.extend((letter == 's').then(|| "%C5%BF".into()));
            let other = rarely(
                &letter.to_string(),
                &others.iter().map(|text| &**text).collect::<Vec<_>>(),
            );
            path += &rarely(&letter.to_string(), &[&other]);
        }
        path += &rarely(
            "",
            &[
                ".",
                "..",
                "%20",
                "%2e%20",
                ";a=b",
                "%3Ba",
                "%09",
                "%A0",
                "%EF%BB%BF",
            ],
        );
    }
    path + rarely(
        "",
        &["/", "%00", "%00.png", "%3Fa", "%23", "?/open", "%5C", "%2F"],
    )
    .as_str()
}

#[tokio::test]
async fn no_spelling_of_a_guarded_path_reaches_the_task() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let (login, allow) = (
        json!({"login": basic(&[("ann", 4)])}),
        json!({"allow": ["192.0.2.0/24"]}),
    );
    let beside = json!([
        {"path": "/"},
        {"path": "/open"},
        {"path": "/api", "rules": {"strip": true}},
        {"path": "/admin", "rules": login},
        {"path": "/admin/open"},
        {"path": "/open/stats", "rules": allow},
        {"path": "/status", "exact": true, "rules": allow},
    ]);
    let around = json!([
        {"path": "/", "rules": login},
        {"path": "/open"},
        {"path": "/api", "rules": {"strip": true}},
        {"path": "/open/stats", "rules": allow},
    ]);
    let guarded: [&[&str]; 5] = [
        &["admin"],
        &["admin", "users"],
        &["open", "stats"],
        &["open", "stats", "a"],
        &["status"],
    ];
    let mut random = ChaCha8Rng::seed_from_u64(82);
    let (mut http1, mut http2) = (open(proxy.http, "").await, proxy.http2().await);
    for routes in [beside, around] {
        proxy.routes(routes).await;
        let mut harmless = 0;
        for round in 0..600 {
            let names = guarded.choose(&mut random).unwrap();
            let path =
                ["", "", "/api"].choose(&mut random).unwrap().to_string() + &*spelling(&mut random, names);
            let response = match round % 3 {
                0 => ask(&mut http1, &head("GET", &path, "")).await,
                1 => ask(&mut http1, &head("GET", &format!("http://{PLAIN}{path}"), "")).await,
                _ => fetch(&mut http2, request(&path)).await,
            };
            assert!(matches!(status(&response), 400 | 401 | 403), "{path}: {response}");
            let other = format!("/open{}", spelling(&mut random, &["files"]));
            harmless += usize::from(status(&ask(&mut http1, &head("GET", &other, "")).await) == 200);
        }
        assert!(harmless > 400, "{harmless}");
    }
}

#[tokio::test]
async fn open_paths_beside_a_guard_are_served() {
    let (web, api) = (task("web"), task("api"));
    let mut proxy = Proxy::start(&[web]).await;
    let closed = json!({"allow": []});
    let routes = json!([
        {"path": "/"},
        {"path": "/admin", "rules": closed},
        {"path": "/admin/open"},
        {"path": "/status", "exact": true, "rules": closed},
        {"path": "/same", "rules": {"strip": true}},
        {"path": "/api", "port": api.port(), "rules": {"strip": true}},
    ]);
    proxy.routes(routes).await;
    for path in
        "/administrator /a/admin /admin/open/A%20b /status/a /same/admin/open /api/admin /a...b /?/admin"
            .split(' ')
    {
        assert_eq!(status(&proxy.get(path).await), 200, "{path}");
    }
}

#[tokio::test]
async fn only_a_trusted_proxy_can_name_an_allowed_address() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let redirect = json!({"target": "/", "status": 302});
    let routes = json!([
        {"path": "/", "rules": {"allow": ["192.0.2.0/24", "2001:db8::/32"]}},
        {"path": "/local", "rules": {"allow": ["127.0.0.0/8"]}},
        {"path": "/listed", "rules": {"allow": ["127.0.0.0/8", "127.0.0.1/32"]}},
        {"path": "/moved", "rules": {"allow": [], "redirect": redirect}},
    ]);
    proxy.routes(routes).await;
    let claims = "X-Forwarded-For: 192.0.2.1\nX-Real-IP: 192.0.2.1\nForwarded: for=192.0.2.1\n";
    has(&proxy.get_with("/", claims).await, &[" 403 "]);
    has(&proxy.get("/local").await, &["task web"]);
    has(
        &proxy.get_with("/local", claims).await,
        &[" 403 ", "--trusted-proxy"],
    );
    has(&proxy.get_with("/listed", claims).await, &["task web"]);
    has(&proxy.get("/moved").await, &[" 403 "]);
    proxy.trust_loopback().await;
    for (path, hops, expected) in [
        ("/", "192.0.2.1", 200),
        ("/", "::ffff:192.0.2.1", 200),
        ("/", "2001:db8::1", 200),
        ("/", "192.0.2.1, 198.51.100.1", 403),
        ("/local", "127.0.0.1, 198.51.100.1", 403),
    ] {
        let headers = format!("X-Forwarded-For: {hops}\nConnection: x-forwarded-for\n");
        assert_eq!(status(&proxy.get_with(path, &headers).await), expected, "{hops}");
    }
}

#[tokio::test]
async fn a_held_request_does_not_pass_a_guard_that_came_later() {
    let login = json!({"login": basic(&[("ann", 4)])});
    let other_login = json!({"login": basic(&[("bob", 4)])});
    for (before, after, expected) in [
        (
            json!([{"path": "/"}]),
            json!([{"path": "/", "rules": {"allow": []}}]),
            503,
        ),
        (
            json!([{"path": "/"}]),
            json!([{"path": "/"}, {"path": "/a", "rules": login}]),
            503,
        ),
        (
            json!([{"path": "/"}]),
            json!([{"path": "/"}, {"path": "/a/b", "rules": login}]),
            400,
        ),
        (
            json!([{"path": "/", "rules": login}]),
            json!([{"path": "/", "rules": other_login}]),
            503,
        ),
        (
            json!([{"path": "/a", "rules": {"strip": true}}]),
            json!([{"path": "/a"}]),
            503,
        ),
        (
            json!([{"path": "/", "rules": login}]),
            json!([{"path": "/a", "rules": login}]),
            200,
        ),
        (
            json!([{"path": "/"}]),
            json!([{"path": "/", "rules": {"compress": true}}]),
            200,
        ),
    ] {
        let (socket, address) = bound();
        let mut proxy = Proxy::start(&[address]).await;
        proxy.routes(before).await;
        let mut held = proxy.begin("GET", "/a/B", &authorization("ann:secret")).await;
        proxy.until_active(1).await;
        proxy.routes(after.clone()).await;
        task_on(socket, "web");
        assert_eq!(status(&response(&mut held).await), expected, "{after}");
    }
}

#[tokio::test]
async fn a_departed_route_passes_no_request_to_a_guarded_successor() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy.set_backend("new", backend("new", task("new"))).await;
    proxy.routes(json!([{"path": "/a/b"}])).await;
    proxy
        .routes(json!([{"path": "/a", "service": "new", "rules": {"allow": []}}]))
        .await;
    let response = proxy.get("/a/b").await;
    assert!(matches!(status(&response), 403 | 503), "{response}");
}

#[tokio::test]
async fn a_route_with_an_invalid_rule_admits_nobody() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let redirect =
        |target, status| json!({"redirect": {"target": target, "status": status, "keep_path": true}});
    for rules in [
        json!({"allow": ["127.0.0.0/8", "everybody"]}),
        json!({"login": {"kind": "unavailable"}}),
        json!({"login": {"kind": "of a later release"}}),
        json!({"login": {"kind": "forward", "service": "web", "path": "http://other.test/"}}),
        json!({"login": {"kind": "forward", "service": "web", "path": "/", "host": "a\r\nb: c"}}),
        json!({"login": {"kind": "forward", "service": "web", "path": "/", "copy_headers": ["content-length"]}}),
        json!({"response_headers": {"x-a": "b\r\nx-extra: line"}}),
        json!({"request_headers": {"x-a": "b\nx-extra: line"}}),
        json!({"request_headers": {"x-extra: line\r\nx-a": "b"}}),
        json!({"request_headers": {"Transfer-Encoding": "chunked"}}),
        json!({"request_headers": {"Host": ""}}),
        redirect("https://a.test/\r\nx-extra: line", 302),
        redirect("//a.test", 302),
        redirect("https://a.test?", 302),
        redirect("https://a.test", 200),
    ] {
        proxy
            .routes(json!([{"path": "/"}, {"path": "/a", "rules": rules}]))
            .await;
        let response = proxy.get("/a").await;
        assert_eq!(status(&response), 503, "{rules}");
        lacks(&response, &["x-extra"]);
        assert_eq!(status(&proxy.get("/A").await), 400, "{rules}");
    }
}

#[tokio::test]
async fn an_open_stripped_route_is_no_entrance_to_a_guarded_one() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let routes = json!([
        {"path": "/app", "rules": {"strip": true, "login": basic(&[("ann", 4)])}},
        {"path": "/app/public", "rules": {"strip": true}},
        {"path": "/office", "rules": {"strip": true, "allow": ["127.0.0.0/8"]}},
    ]);
    proxy.routes(routes).await;
    for (path, expected) in [("/app/a", 401), ("/app/public/a", 400), ("/office/a", 200)] {
        assert_eq!(status(&proxy.get(path).await), expected, "{path}");
    }
}
