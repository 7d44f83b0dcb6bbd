//! A proxy whose table is outdated, and its visitors' way to another node.

use crate::clients::*;
use crate::proxy::*;
use crate::silence::Link;
use crate::tasks::{application, bound, task, task_on};
use serde_json::{from_value, json};
use shoal_node_ingress_protocol::Request;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const HEALTH: &str = "GET /.shoal/health HTTP/1.0\n\n";
const STRICT_HEALTH: &str = "GET /.shoal/health?strict HTTP/1.0\n\n";
const OTHER: &str = "GET / HTTP/1.1\nHost: other.test\n\n";

impl Proxy {
    async fn detach(&mut self, detached: bool, peers: &[SocketAddr]) {
        self.settings(|settings| settings.peers = peers.into()).await;
        self.update(|update| update.detached = Some(detached)).await;
    }

    async fn add_other_site(&mut self) {
        self.set_host("other.test", host(false, &[("/", "other")])).await;
        self.set_backend("other", backend("other", task("other"))).await;
    }

    async fn is_open(&self) -> bool {
        TcpStream::connect(self.http).await.is_ok() && TcpStream::connect(self.https).await.is_ok()
    }

    /// Returns false if the ports are closed.
    async fn try_visit(&self, path: &str) -> bool {
        let Ok(mut stream) = TcpStream::connect(self.http).await else {
            return false;
        };
        let text = format!("GET {path} HTTP/1.0\r\nHost: {PLAIN}\r\n\r\n");
        stream.write_all(text.as_bytes()).await.is_ok() && stream.read_to_end(&mut Vec::new()).await.is_ok()
    }

    /// Until the task has been reported for several rounds of the survey.
    async fn assert_stays_open(&mut self, path: &str) {
        let mut reported = 0;
        until(async || {
            assert!(self.try_visit(path).await);
            reported += self.call(Request::Status).await.failing.len();
            tokio::time::sleep(Duration::from_millis(200)).await;
            reported == 25
        })
        .await;
    }

    /// For several of its rounds, with a daemon that runs.
    async fn assert_holds(&mut self, requests: u64) {
        self.until_active(requests).await;
        let since = Instant::now();
        while since.elapsed() < Duration::from_secs(4) {
            assert!(self.is_open().await);
            self.call(Request::Status).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(self.counters().await.services["web"].active, requests);
    }
}

#[tokio::test]
async fn a_proxy_that_serves_nothing_closes_its_ports_until_it_does() {
    let peer = Proxy::start(&[task("new")]).await;
    let (socket, gone) = bound();
    let mut proxy = Proxy::start(&[gone]).await;
    proxy.detach(false, &[peer.http]).await;
    let mut get = proxy.begin("GET", "//a?b", "").await;
    let mut post = proxy.begin("POST", "/", "").await;
    let mut sender = proxy.http2().await;
    let second = sender.send_request(request("/").body(full("")).unwrap());
    // As in a stop-first update, of which the peer has seen the end.
    proxy.assert_holds(3).await;

    proxy.detach(true, &[peer.http]).await;
    let moved = [" 307 ", "location: //plain.test//a?b\r", "connection: close"];
    has(&response(&mut get).await, &moved);
    assert!(!proxy.is_open().await);
    has(
        &response(&mut post).await,
        &[" 503 ", "connect again", "connection: close"],
    );
    has(&text(soon(second).await.unwrap()).await, &[" 307 "]);
    until(async || sender.is_closed()).await;
    let log = proxy.child.stdout.as_mut().unwrap();
    has(&read_until(log, "closing the ports").await, &["no task of web"]);

    task_on(socket, "back");
    until(async || proxy.is_open().await).await;
    has(&proxy.get("/").await, &["task back"]);
}

#[tokio::test]
async fn a_current_table_or_a_new_proxy_opens_the_ports() {
    let peer = Proxy::start(&[task("new")]).await;
    let mut proxy = Proxy::start(&[]).await;
    proxy.detach(true, &[peer.http]).await;
    has(&proxy.get("/").await, &[" 307 "]);
    proxy.detach(false, &[peer.http]).await;
    until(async || proxy.is_open().await).await;

    proxy.detach(true, &[peer.http]).await;
    until(async || !proxy.is_open().await).await;
    let next = proxy.upgrade().await;
    until(async || next.is_open().await).await;
    has(&next.raw(HEALTH).await, &[" 200 "]);
}

#[tokio::test]
async fn without_its_daemon_a_proxy_sends_away_only_the_visitors_that_it_cannot_serve() {
    let mut peer = Proxy::start(&[task("new")]).await;
    let (_socket, gone) = bound();
    let mut proxy = Proxy::start(&[gone]).await;
    proxy.add_other_site().await;
    proxy.detach(false, &[peer.http]).await;
    let (mut other, mut balancer) = (open(proxy.http, "").await, open(proxy.http, "").await);
    let health = "GET /.shoal/health HTTP/1.1\nHost: 127.0.0.1\n\n";
    has(&ask(&mut balancer, health).await, &[" 200 "]);
    has(&ask(&mut other, OTHER).await, &["task other"]);
    let visits = async {
        for _ in 0..2 {
            has(&proxy.get("/").await, &[" 307 "]);
            has(&ask(&mut other, OTHER).await, &["task other"]);
            until(async || proxy.is_open().await).await;
            has(&proxy.raw(OTHER).await, &["task other"]);
        }
        until(async || ask(&mut balancer, health).await.contains(" 503 ")).await;
    };
    let peers_daemon = async {
        loop {
            peer.call(Request::Status).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! { () = visits => {}, _ = peers_daemon => {} }
}

#[tokio::test]
async fn a_service_that_is_down_everywhere_closes_no_port() {
    let (dead, (socket, crashed)) = (Link::down(), bound());
    let mut proxy = Proxy::start(&[crashed]).await;
    let peer = Proxy::start(&[crashed]).await;
    let mut held = proxy.begin("GET", "/", "").await;
    for peers in [&[][..], &[peer.http, dead.address]] {
        proxy.detach(true, peers).await;
        proxy.assert_holds(1).await;
        has(&proxy.raw(HEALTH).await, &[" 200 "]);
        has(&proxy.raw(STRICT_HEALTH).await, &[" 200 "]);
    }
    task_on(socket, "late");
    has(&response(&mut held).await, &["task late"]);
}

#[tokio::test]
async fn a_node_that_is_cut_off_or_the_last_one_stays_in_service() {
    let dead = [Link::down(), Link::down(), Link::down()];
    let mut proxy = Proxy::start(&[dead[0].address]).await;
    proxy.add_other_site().await;
    proxy.detach(true, &[dead[1].address, dead[2].address]).await;
    has(&proxy.get("/").await, &[" 307 "]);
    until(async || proxy.is_open().await).await;
    has(&proxy.raw(OTHER).await, &["task other"]);
    has(&proxy.raw(HEALTH).await, &[" 200 "]);
    has(&proxy.raw(STRICT_HEALTH).await, &[" 503 "]);
}

#[tokio::test]
async fn visitors_move_if_only_the_login_service_of_one_route_is_out_of_reach() {
    let start = async |login: SocketAddr| {
        let mut proxy = Proxy::start(&[task("web")]).await;
        proxy.set_backend("login", backend("login", login)).await;
        let login = json!({"kind": "forward", "service": "login", "port": login.port(), "path": "/"});
        let route =
            |path, rules| json!({"path": path, "service": "web", "service_name": "web", "rules": rules});
        let routes = [route("/open", json!({})), route("/a", json!({"login": login}))];
        proxy
            .set_host(PLAIN, from_value(json!({"routes": routes})).unwrap())
            .await;
        proxy
    };
    let (_socket, gone) = bound();
    let (mut proxy, useless) = (start(gone).await, start(gone).await);
    proxy.detach(true, &[useless.http]).await;
    let mut held = proxy.begin("GET", "/a", "").await;
    proxy.assert_holds(1).await;

    let peer = start(task("login")).await;
    proxy.detach(true, &[peer.http]).await;
    has(
        &response(&mut held).await,
        &[" 307 ", "location: //plain.test/a\r"],
    );
    until(async || proxy.is_open().await).await;
    has(&proxy.get("/open").await, &["task web"]);
}

#[tokio::test]
async fn a_node_that_is_cut_off_from_the_database_closes_its_ports_until_its_task_serves() {
    let (dead, (web, is_cut)) = ([Link::down(), Link::down()], application(false));
    let mut proxy = Proxy::start(&[web]).await;
    proxy.detach(true, &[dead[0].address, dead[1].address]).await;
    is_cut.store(true, Relaxed);
    until(async || !proxy.try_visit("/page").await).await;
    is_cut.store(false, Relaxed);
    until(async || proxy.is_open().await).await;
    has(&proxy.get("/page").await, &[" 200 "]);
}

#[tokio::test]
async fn a_request_that_waits_for_a_hung_task_moves_too() {
    let (dead, (socket, hung)) = ([Link::down(), Link::down()], bound());
    let _listener = socket.listen(128).unwrap();
    let mut proxy = Proxy::start(&[hung]).await;
    proxy.add_other_site().await;
    proxy.detach(true, &[dead[0].address, dead[1].address]).await;
    has(&proxy.get("/").await, &[" 307 "]);
    until(async || proxy.is_open().await).await;
    has(&proxy.raw(OTHER).await, &["task other"]);
    has(
        &proxy.raw(&head("POST", "/", "")).await,
        &[" 503 ", "connect again"],
    );
}

#[tokio::test]
async fn a_url_that_never_works_closes_no_port_but_one_that_stops_working_does() {
    let (dead, (web, is_cut)) = ([Link::down(), Link::down()], application(true));
    let mut proxy = Proxy::start(&[web]).await;
    proxy.detach(true, &[dead[0].address, dead[1].address]).await;
    has(&proxy.get("/page").await, &[" 200 "]);
    proxy.assert_stays_open("/bug").await;
    assert!(proxy.call(Request::Status).await.at_fault.is_empty());
    is_cut.store(true, Relaxed);
    until(async || !proxy.try_visit("/page").await).await;
}

#[tokio::test]
async fn an_application_that_fails_on_all_nodes_leaves_the_last_one_open() {
    let (web, is_broken) = application(false);
    is_broken.store(true, Relaxed);
    let (mut first, mut last) = (Proxy::start(&[web]).await, Proxy::start(&[web]).await);
    first.detach(true, &[last.http]).await;
    last.detach(true, &[first.http]).await;
    until(async || !first.try_visit("/page").await).await;
    last.assert_stays_open("/page").await;
    until(async || first.is_open().await).await;
}

#[tokio::test]
async fn a_failure_from_before_the_loss_of_contact_closes_no_port() {
    let (dead, (web, is_broken)) = ([Link::down(), Link::down()], application(false));
    is_broken.store(true, Relaxed);
    let mut proxy = Proxy::start(&[web]).await;
    for detached in [false, false, false, true] {
        proxy.detach(detached, &[dead[0].address, dead[1].address]).await;
        proxy.assert_stays_open("/page").await;
    }
}
