//! `shoal ui` on a laptop whose server loses power.

use super::contexts::POWER_OFF;
use super::servers::{Servers, TIMEOUT};
use serde_json::{Value, json};
use shoal_tests_harness::{binary, eventually, run};
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// A running `shoal ui`, and a page that is signed in through it.
struct Page<'a> {
    servers: &'a Servers,
    ui: Child,
    base: String,
    token: String,
}

impl<'a> Page<'a> {
    fn open(servers: &'a Servers, context: &str) -> Self {
        let mut command = servers.command(binary("shoal"), &format!("-c {context} ui --no-open"));
        let mut page = Page {
            servers,
            ui: command.stdout(Stdio::piped()).spawn().unwrap(),
            base: String::new(),
            token: String::new(),
        };
        let mut link = String::new();
        BufReader::new(page.ui.stdout.as_mut().unwrap())
            .read_line(&mut link)
            .unwrap();
        let (base, code) = link.trim().split_once("#code=").unwrap();
        page.base = base.into();
        let login = page.request("login", &["--json", &json!({"Code": code}).to_string()]);
        page.token = serde_json::from_str::<Value>(&login).unwrap()["Token"]
            .as_str()
            .unwrap()
            .into();
        page
    }

    /// The body of the response; empty if there is none in time.
    fn request(&self, path: &str, options: &[&str]) -> String {
        let mut curl = self
            .servers
            .command("curl", &format!("-s --max-time 10 {}{path}", self.base));
        curl.arg(format!("-HAuthorization: Bearer {}", self.token))
            .args(options);
        String::from_utf8(run(&mut curl).stdout).unwrap()
    }

    fn node(&self) -> Option<String> {
        let info = self.request("api/info", &[]);
        assert!(!info.contains("session has ended"), "{info}");
        Some(
            serde_json::from_str::<Value>(&info).ok()?["Name"]
                .as_str()?
                .into(),
        )
    }
}

impl Drop for Page<'_> {
    fn drop(&mut self) {
        let _ = self.ui.kill();
        let _ = self.ui.wait();
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_open_dashboard_continues_on_the_next_manager_after_a_power_cut() {
    let servers = &Servers::new(3);
    servers.release("release", env!("CARGO_PKG_VERSION"), "");
    servers.shoal("swarm up --from release host1 host2 host3");
    servers.shoal("-c swarm user add ann --role viewer -o ann.tar");
    servers.shoal("context import ann ann.tar");
    eventually("the node admits the user", TIMEOUT, || {
        let info = run(&mut servers.command(binary("shoal"), "-c ann info"));
        info.status.success().then_some(())
    });
    let pages = ["swarm", "ann"].map(|context| Page::open(servers, context));
    assert_eq!(pages.each_ref().map(|page| page.node().unwrap()), ["host1"; 2]);
    // `shoal ui` learns of a session within a second.
    std::thread::sleep(Duration::from_secs(2));

    servers.on(1, POWER_OFF);
    let cut = Instant::now();
    for page in &pages {
        let reloaded = page.request("", &[]);
        assert!(reloaded.starts_with("<!doctype html>"), "{reloaded}");
    }
    for page in &pages {
        assert_ne!(eventually("the page continues", TIMEOUT, || page.node()), "host1");
    }
    println!("both pages continued after {:.1?}", cut.elapsed());
}
